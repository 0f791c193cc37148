"""Protects the folders that the settings name. They may have existed before, or hold files of a laxer umask."""

from django.conf import settings

from ingest.storage.files.private_folders import close_folder


def close_data_folders() -> None:
    """Deny other users access to the data directory and to a local bucket."""
    close_folder(settings.DATA_DIR)
    if settings.BUCKET_IS_LOCAL:
        close_folder(settings.BUCKET_DIR)
