"""Stops a release that is too old for the database. Uses no models, so it also works before Django is set up."""

import sys

from django.conf import settings

from ingest.adapters.db.startup_queries import rows_at_start
from ingest.storage.files.errors import NewerFormatError
from ingest.storage.files.versions import check_version


def reject_newer_database() -> None:
    """Raise :class:`SystemExit` if the database uses a format that this release cannot read. Called at startup.

    A database that is unavailable or not migrated is not an error, because that may change later.
    """
    try:
        for [oldest] in rows_at_start("SELECT oldest_version FROM ingest_storageformatrecord"):
            check_version("The database", oldest, settings.VERSION)
    except NewerFormatError as error:
        sys.exit(str(error))
