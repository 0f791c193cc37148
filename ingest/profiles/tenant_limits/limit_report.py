"""Describes the limits of one tenant for the API, the CLI and the web pages."""

from collections.abc import Mapping
from dataclasses import dataclass

from ingest.profiles.limits import Limits
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE, LimitInfo, LimitKind, format_limit
from phlareweb.common.time_units import NS_PER_SECOND

_UNITS = {
    LimitKind.COUNT: "count",
    LimitKind.BYTES: "bytes",
    LimitKind.DURATION: "seconds",
    LimitKind.TEXT: "text",
}


@dataclass(frozen=True, slots=True)
class LimitRow:
    """One limit of one tenant. Values are in ``unit``; durations in seconds."""

    name: str
    group: str
    meaning: str
    unit: str
    default: float | str
    own: float | str | None  #: the tenant's override; None if it uses the default
    in_force: float | str
    shown: str  #: the effective value, formatted for display
    used: float | None  #: current usage, if it is tracked and available


def limit_rows(
    defaults: Limits, own: Mapping[str, int | str], in_force: Limits, used: Mapping[str, int]
) -> tuple[LimitRow, ...]:
    """Return one row per limit, in display order.

    ``own`` has the tenant's overrides, and ``used`` its current usage. Both are keyed by ``Limits`` field name.
    """
    return tuple(
        LimitRow(
            name=info.column,
            group=info.group,
            meaning=info.meaning,
            unit=_UNITS[info.kind],
            default=in_unit(info, info.value_in(defaults)),
            own=in_unit(info, own[info.name]) if info.name in own else None,
            in_force=in_unit(info, info.value_in(in_force)),
            shown=format_limit(info, info.value_in(in_force)),
            used=used.get(info.name),
        )
        for info in LIMIT_TABLE
    )


def in_unit(info: LimitInfo, value: int | str) -> float | str:
    """Convert a ``Limits`` field value to its reported unit: durations become seconds."""
    if isinstance(value, int) and info.kind is LimitKind.DURATION:
        return value / NS_PER_SECOND
    return value
