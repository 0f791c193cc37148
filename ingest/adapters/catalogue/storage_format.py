"""The storage formats that an installation uses, and the oldest release that may therefore open its database.

A format is enabled only when an upgrade is finished, because the preceding release still runs during the upgrade.
"""

from typing import Final

from ingest.models import StorageFormatRecord

#: For each format, the oldest release that may run once it is enabled.
_OLDEST_VERSIONS: Final = {"label_sets": "0.9.0"}


def is_upgrade_finished() -> bool:
    """Return whether all formats of this release are enabled. Raises DatabaseError."""
    return StorageFormatRecord.objects.filter(name__in=_OLDEST_VERSIONS).count() == len(_OLDEST_VERSIONS)


def finish_upgrade() -> None:
    """Enable the formats that are not enabled yet. Raises DatabaseError."""
    for name, oldest in _OLDEST_VERSIONS.items():
        StorageFormatRecord.objects.get_or_create(name=name, defaults={"from_ns": 0, "oldest_version": oldest})
