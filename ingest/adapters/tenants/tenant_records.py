"""Stores tenants' settings and the history of their changes in the database.

Always change settings through :func:`save_tenant` or :func:`delete_tenant`, which write the row and its history in one
transaction. Processes poll the history, so they do not notice changes made in any other way.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from django.db import transaction
from django.db.models import Count, Max
from django.db.models.functions import Coalesce, Now

from ingest.access.types import AccessAction
from ingest.adapters.db.database import renew
from ingest.adapters.db.orm_audit import record_access
from ingest.models import Tenant, TenantChange, limit_value
from ingest.operations.types import Actor
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN, LIMIT_TABLE, format_limit
from ring.core.shard_sizes import SizeChange, in_order

SHARD_SIZE = "ingestion_tenant_shard_size"
#: Delay before writers use a new shard size. It is long enough for every reader to learn the new size first.
PROPAGATION = timedelta(seconds=30)

#: The values of a tenant without overrides.
_NOTHING: dict[str, int | str | None] = dict.fromkeys(info.column for info in LIMIT_TABLE)


@dataclass(frozen=True, slots=True)
class SettingsRevision:
    """The version of the settings.

    The id of the latest history entry is not enough to identify a version, because transactions can commit out of
    order.
    """

    changes: int
    last: int
    now_ms: int = field(compare=False)  #: by the database's clock


@dataclass(frozen=True, slots=True)
class TenantRecords:
    """The settings of all tenants."""

    limits: Mapping[str, Mapping[str, int | str]]  #: tenant -> field of Limits -> value, except shard sizes
    sizes: Mapping[str, tuple[SizeChange, ...]]  #: tenant -> shard size history; "" is the default


def revision() -> SettingsRevision:
    """Return the current revision, using one query. Raises django.db.DatabaseError."""
    renew()
    found = TenantChange.objects.aggregate(changes=Count("id"), last=Max("id"), now=Coalesce(Max(Now()), Now()))
    return SettingsRevision(found["changes"], found["last"] or 0, _ms(found["now"]))


def load() -> TenantRecords:
    """Return all settings. Raises django.db.DatabaseError."""
    limits: dict[str, dict[str, int | str]] = {}
    for tenant in Tenant.objects.all():
        limits[tenant.name] = {name: value for name, value in tenant.own_limits().items() if name != SHARD_SIZE}
    sizes: dict[str, list[SizeChange]] = {}
    changes = TenantChange.objects.filter(setting=SHARD_SIZE).order_by("id")
    for tenant_name, effective_at, size in changes.values_list("tenant", "effective_at", "value"):
        sizes.setdefault(tenant_name, []).append(SizeChange(_ms(effective_at), size))
    return TenantRecords(limits, {name: in_order(changes) for name, changes in sizes.items()})


def values_of(tenant: Tenant) -> dict[str, int | str | None]:
    """Return a row's settings by column. Durations are in nanoseconds, and None means the default."""
    return {info.column: limit_value(getattr(tenant, info.column)) for info in LIMIT_TABLE}


def save_tenant(tenant: Tenant, changed_by: str, source: str = "") -> None:
    """Create or update a tenant's row and record the changes. ``source`` is the client's address.

    Raises django.db.DatabaseError.
    """
    with transaction.atomic():
        before = Tenant.objects.select_for_update().filter(pk=tenant.pk).first()
        tenant.save()
        had = values_of(before) if before is not None else _NOTHING
        _record(tenant.name, had, values_of(tenant), changed_by, source)


def delete_tenant(tenant: Tenant, changed_by: str, source: str = "") -> None:
    """Delete a tenant's row, which resets its settings to the defaults. Raises django.db.DatabaseError."""
    with transaction.atomic():
        _record(tenant.name, values_of(tenant), _NOTHING, changed_by, source)
        tenant.delete()


def record_default_size(size: int, changed_by: str) -> None:
    """Record the default shard size if it has changed since it was last recorded. Raises django.db.DatabaseError."""
    with transaction.atomic():
        noted = TenantChange.objects.filter(tenant="", setting=SHARD_SIZE).order_by("-id").first()
        # If none is recorded, the size is 0; see ring.core.shard_sizes.size_at.
        _record("", {SHARD_SIZE: noted.value if noted is not None else 0}, {SHARD_SIZE: size}, changed_by)


def _record(
    tenant: str,
    before: Mapping[str, int | str | None],
    after: Mapping[str, int | str | None],
    changed_by: str,
    source: str = "",
) -> None:
    for column, value in after.items():
        if before[column] != value:
            delay = PROPAGATION if column == SHARD_SIZE else timedelta(0)
            TenantChange.objects.create(
                tenant=tenant,
                setting=column,
                value=None if isinstance(value, str) else value,
                text=value if isinstance(value, str) else None,
                changed_at=Now(),
                effective_at=Now() + delay,
                changed_by=changed_by[:255],
            )
            if tenant:
                detail = f"{column}: {_format_value(column, before[column])} -> {_format_value(column, value)}"
                record_access(Actor(changed_by, source), AccessAction.CHANGE_SETTING, tenant, detail)


def _format_value(column: str, value: int | str | None) -> str:
    return "default" if value is None else format_limit(BY_COLUMN[column], value)


def _ms(when: Any) -> int:
    return round(when.timestamp() * 1000)
