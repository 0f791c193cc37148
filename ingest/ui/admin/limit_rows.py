"""Formats a tenant's limits for the admin: default, override, effective value, usage and history."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from django.conf import settings

from ingest.models import Tenant, TenantChange
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE, LimitInfo, LimitKind, format_limit
from ingest.ui.admin.time_fields import local_time
from phlareweb.common.text.units import quantity

#: Maximum number of changes shown on a tenant's page. The settings history lists all of them.
MAX_CHANGES = 20


@dataclass(frozen=True, slots=True)
class FormattedLimit:
    """One limit of one tenant, formatted."""

    name: str
    title: str
    default: str
    default_source: str  #: the environment variable that set the default; empty for a built-in default
    override: str  #: the override; empty if the tenant uses the default
    effective: str
    effect: str  #: when and by whom the limit was last changed, or when a pending change takes effect
    used: str  #: current usage; empty if it is not tracked or not known


@dataclass(frozen=True, slots=True)
class FormattedChange:
    """One change of one setting, formatted."""

    at: str
    title: str
    value: str
    effective: str
    by: str


def shown_limits(tenant: Tenant, now: datetime, effective: Limits, used: Mapping[str, int]) -> list[FormattedLimit]:
    """Format every limit. ``used`` maps ``Limits`` field names to usage. Raises ``django.db.DatabaseError``."""
    own, latest = tenant.own_limits(), _latest_changes(tenant.name)
    rows: list[FormattedLimit] = []
    for info in LIMIT_TABLE:
        default, value = info.value_in(settings.LIMITS), info.value_in(effective)
        is_pending = info.name in own and own[info.name] != value
        rows.append(
            FormattedLimit(
                name=info.column,
                title=info.title,
                default=_format_value(info, default),
                default_source=_variable(info) if default != info.value_in(DEFAULT_LIMITS) else "",
                override=_format_value(info, own[info.name]) if info.name in own else "",
                effective=_format_value(info, value),
                effect=_effect(latest.get(info.column), now, is_pending),
                used=_usage_of(info, value, used),
            )
        )
    return rows


def shown_changes(tenant: str) -> list[FormattedChange]:
    """Return the latest changes to a tenant's settings, newest first. Raises ``django.db.DatabaseError``."""
    infos = {info.column: info for info in LIMIT_TABLE}
    return [
        FormattedChange(
            at=local_time(change.changed_at),
            title=infos[change.setting].title if change.setting in infos else change.setting,
            value=change_value(change),
            effective=local_time(change.effective_at) if change.effective_at > change.changed_at else "immediately",
            by=change.changed_by,
        )
        for change in TenantChange.objects.filter(tenant=tenant)[:MAX_CHANGES]
    ]


def change_value(change: TenantChange) -> str:
    """Return the new value of a setting, formatted."""
    value = change.value if change.text is None else change.text
    info = next((info for info in LIMIT_TABLE if info.column == change.setting), None)
    if value is None:
        return "default"
    return str(value) if info is None else _format_value(info, value)


def used_share(used: int, limit: int) -> str:
    """Format the usage of a limit as an absolute value and a percentage."""
    share = used / limit
    return f"{used} of {limit} ({'under 1%' if 0 < share < 0.01 else format(share, '.0%')})"


def _latest_changes(tenant: str) -> dict[str, TenantChange]:
    latest: dict[str, TenantChange] = {}
    for change in TenantChange.objects.filter(tenant=tenant).order_by("id").iterator():
        latest[change.setting] = change
    return latest


def _effect(change: TenantChange | None, now: datetime, is_pending: bool) -> str:
    if change is None:
        return ""
    if change.effective_at > now:
        return f"effective {local_time(change.effective_at)}, changed by {change.changed_by}"
    if is_pending:
        return f"effective within seconds, changed by {change.changed_by}"
    return f"{local_time(change.effective_at)} by {change.changed_by}"


def _usage_of(info: LimitInfo, limit: int | str, used: Mapping[str, int]) -> str:
    taken = used.get(info.name)
    if taken is None or not isinstance(limit, int) or not limit:
        return ""
    if info.kind is LimitKind.BYTES:
        return f"{quantity(taken, 'bytes')} of {format_limit(info, limit)} ({taken / limit:.0%})"
    return used_share(taken, limit)


def _format_value(info: LimitInfo, value: int | str) -> str:
    if isinstance(value, str) and "\n" in value.strip():
        return f"{len(value.strip().splitlines())} lines"
    return format_limit(info, value) or "none"


def _variable(info: LimitInfo) -> str:
    return f"PHLARE_LIMIT_{info.column.upper()}"
