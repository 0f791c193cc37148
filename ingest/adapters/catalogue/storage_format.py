"""The storage formats that an installation uses, and the oldest release that may therefore open its database.

A format is enabled only when an upgrade is finished, because earlier releases still run during the upgrade.
"""

from __future__ import annotations

from typing import Final

from django.conf import settings
from django.db import DatabaseError, connection

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.models import StorageFormatRecord, Tenant
from ingest.models.tenants import limit_value
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.time_units import NS_PER_DAY, NS_PER_MINUTE

#: Sample labels are stored as label sets.
_LABEL_SETS: Final = "label_sets"
#: Ingesters guard their directories; see :mod:`ingest.ingester.ingester_lock`.
_DIRECTORY_GUARD: Final = "directory_guard"
#: The oldest release that may run once a format is enabled.
_OLDEST_VERSIONS: Final = {_LABEL_SETS: "0.9.0", _DIRECTORY_GUARD: "0.9.0"}
#: Time for all distributors to learn of a format. They poll twice as often.
_NOTICE_NS: Final = NS_PER_MINUTE
#: The lead that is assumed if timestamps are not limited. It covers a sender in the wrong time zone.
_UNLIMITED_LEAD_NS: Final = NS_PER_DAY


def label_sets_from_ns() -> int | None:
    """Return the earliest timestamp of profiles with label sets, or None during an upgrade. Raises DatabaseError."""
    return StorageFormatRecord.objects.filter(name=_LABEL_SETS).values_list("from_ns", flat=True).first()


def is_upgrade_finished() -> bool:
    """Return whether all formats of this release are enabled. Raises DatabaseError."""
    return StorageFormatRecord.objects.filter(name__in=_OLDEST_VERSIONS).count() == len(_OLDEST_VERSIONS)


def is_guard_enabled() -> bool:
    """Return whether ingesters guard their directories. False if the database is unavailable."""
    try:
        return StorageFormatRecord.objects.filter(name=_DIRECTORY_GUARD).exists()
    except DatabaseError:
        return False
    finally:
        connection.close()


def finish_upgrade(has_profiles: bool) -> None:
    """Enable the formats that are not enabled yet. Raises DatabaseError.

    A profile's identity depends on its format. So a format applies only to timestamps that no distributor has accepted
    in the earlier format, and a retry is still recognised as a duplicate.
    """
    from_ns = min(database_now_ns() + _NOTICE_NS + _max_lead_ns(), 2**63 - 1) if has_profiles else 0
    for name, oldest in _OLDEST_VERSIONS.items():
        StorageFormatRecord.objects.get_or_create(name=name, defaults={"from_ns": from_ns, "oldest_version": oldest})


def _max_lead_ns() -> int:
    """Return how far in the future the timestamp of any tenant's profile may be."""
    overrides = Tenant.objects.exclude(reject_newer_than=None).values_list("reject_newer_than", flat=True)
    limits_ns = [
        DEFAULT_LIMITS.reject_newer_than_ns,
        settings.LIMITS.reject_newer_than_ns,
        *map(limit_value, overrides),
    ]
    return max(int(limit_ns or _UNLIMITED_LEAD_NS) for limit_ns in limits_ns)
