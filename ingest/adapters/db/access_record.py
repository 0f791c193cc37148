"""Stores in the database the modes that decide who sees what: access control and multi-tenancy.

The invariant: a mode that is on survives every restart, restore and move, until the operator sets its variable to 0.
"""

from django.db import connection

from ingest.models import AccessRecord, BlockRecord, InstallationRecord, MetricBlockRecord

_ROW_ID = 1


def was_access_enabled() -> bool | None:
    """Return whether access control was on at the last start. None if no server has used the database.

    Also works before the database is migrated. Raises DatabaseError.
    """
    tables = connection.introspection.table_names()
    if AccessRecord._meta.db_table in tables:
        is_enabled: bool | None = AccessRecord.objects.values_list("is_enabled", flat=True).first()
        return is_enabled
    # The migration that adds the table concludes the same.
    models = (InstallationRecord, BlockRecord, MetricBlockRecord)
    return False if any(model._meta.db_table in tables and model.objects.exists() for model in models) else None


def record_access(is_enabled: bool) -> None:
    """Store whether access control is on. Raises DatabaseError."""
    AccessRecord.objects.bulk_create(
        [AccessRecord(id=_ROW_ID, is_enabled=is_enabled)],
        update_conflicts=True,  # web processes start at the same time
        update_fields=["is_enabled"],
        unique_fields=["id"],
    )


def record_multitenancy(is_multitenant: bool) -> None:
    """Store whether multi-tenancy is on. Does nothing if no server has used the database. Raises DatabaseError."""
    AccessRecord.objects.update(is_multitenant=is_multitenant)
