"""The time from which sample labels are stored as label sets. Processes of version 0.8 cannot read that format."""

from __future__ import annotations

from typing import Final

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.models import StorageFormatRecord
from ingest.profiles.limits import DEFAULT_LIMITS

_LABEL_SETS: Final = "label_sets"


def label_sets_from_ns() -> int | None:
    """Return the earliest timestamp of profiles in the format, or None during an upgrade. Raises DatabaseError."""
    return StorageFormatRecord.objects.filter(name=_LABEL_SETS).values_list("from_ns", flat=True).first()


def enable_label_sets(has_profiles: bool) -> None:
    """Set the time, unless it is already set. Raises DatabaseError.

    It is later than the timestamps of the stored profiles, so that their retries are still recognised as duplicates.
    """
    from_ns = database_now_ns() + DEFAULT_LIMITS.reject_newer_than_ns if has_profiles else 0
    StorageFormatRecord.objects.get_or_create(name=_LABEL_SETS, defaults={"from_ns": from_ns})
