"""The Services page: the CPU and memory usage of each service, with small charts."""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from ingest.api.rest.serializers import RangeQuery
from ingest.profiles.calls import CALLS
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.overview import Amount, ServiceUsage, overview
from ingest.querier.types import Selection
from ingest.text.units import quantity
from ingest.ui import sparklines
from ingest.ui.fleet import FleetPage, fleet_page, shown_cores, shown_share
from ingest.wiring import processes

RANGES: Final = {
    "now-30m": "Last 30 minutes", "now-1h": "Last hour", "now-6h": "Last 6 hours", "now-24h": "Last 24 hours",
    "now-7d": "Last 7 days",
}  # fmt: skip
#: The title and sort key of each order. Growth is absolute, so that tiny services do not rank first.
_ORDERS: Final[dict[str, tuple[str, Callable[[ServiceUsage], Any]]]] = {
    "cores": ("Most cores", lambda one: -(one.cores.now or 0)),
    "cores-growth": ("Growth of cores", lambda one: -one.cores.rise),
    "memory": ("Most memory", lambda one: -(one.memory.now or 0)),
    "memory-growth": ("Growth of memory", lambda one: -one.memory.rise),
    "name": ("Name", lambda one: one.name.casefold()),
}
#: Number of services highlighted above the table.
_FIRST: Final = 3


@require_safe
def services(request: HttpRequest) -> HttpResponse:
    """Show the resource usage of each service."""
    return fleet_page(request, "overview", RANGES, {"from": "now-1h"}, _filled)


def _filled(page: FleetPage) -> dict[str, Any]:
    query = page.read(RangeQuery)
    label = processes.get_limits(page.tenants[0]).release_label
    usage = page.value(overview(processes.get_querier(), page.tenants, query["from"], query["until"], label))
    found, cores = usage.services, usage.cores
    counting = _counting(page, query["from"], query["until"])
    _, key = _ORDERS.get(page.given.get("sort", ""), _ORDERS["cores"])
    risen = sorted((one for one in found if one.reasons(cores)), key=lambda one: -one.cores.rise)
    return {
        "cores": shown_cores(cores),
        "memory": "" if usage.memory is None else quantity(round(usage.memory), "bytes"),
        "since": datetime.fromtimestamp(usage.cores_from_ms / 1000, UTC),
        "until": datetime.fromtimestamp(query["until"] / 1000, UTC),
        "has_memory": any(one.memory.now is not None for one in found),
        "orders": {name: title for name, (title, _) in _ORDERS.items()},
        "first": [
            (one.name, _comparison(page, one, query["from"], query["until"], label), "; it ".join(one.reasons(cores)))
            for one in risen[:_FIRST]
        ],
        "rows": [_row(page, one, cores, counting) for one in sorted(found, key=key)],
        "libraries": page.link("/libraries", {}),
        "size": f"0 0 {sparklines.WIDTH} {sparklines.HEIGHT}",
    }


def _counting(page: FleetPage, from_ms: int, until_ms: int) -> Container[str] | None:
    """Return the services that have call counts.

    Returns None if counter metrics are configured, because any service could then have counts.
    """
    if processes.get_limits(page.tenants[0]).call_metrics:
        return None
    counts = Selection(page.tenants, (), CALLS, from_ms, until_ms)
    return processes.get_querier().label_values(counts, LABEL_SERVICE_NAME).value


def _row(page: FleetPage, one: ServiceUsage, cores_of_all: float, counting: Container[str] | None) -> dict[str, Any]:
    times = {name: page.given.get(name) for name in ("from", "until")}

    def explore(type_id: str) -> str:
        return page.link("/explore", {"query": _selector(one), "type": type_id, **times})

    text = f"{one.name} {one.release}"
    row: dict[str, Any] = {
        "name": one.name,
        "text": text,
        "is_hidden": page.hides(text),
        "address": explore(one.cpu_type or one.memory_type),
        "release": one.release,
        "is_new": bool(one.previous_release),
    }
    if one.rollback is not None:
        row["withdrawn"] = one.rollback.withdrawn
        row["rolled_back_at"] = datetime.fromtimestamp(one.rollback.at_ms / 1000, UTC)
    if one.cores.now is not None:
        row["cores"] = _amount(one.cores, one.cores_by_step, shown_cores(one.cores.now))
        row["share"] = shown_share(one.cores.now, cores_of_all)
        if counting is None or one.name in counting:
            row["calls_address"] = page.link("/calls", {"query": _selector(one), **times})
    if one.memory.now is not None:
        row["memory"] = _amount(one.memory, one.memory_by_step, quantity(round(one.memory.now), "bytes"))
        row["memory_address"] = explore(one.memory_type)
    return row


def _amount(amount: Amount, steps: Sequence[float | None], shown: str) -> dict[str, Any]:
    if amount.before:
        percent = round(100 * amount.rise / amount.before)
        change = f"{percent:+} %".replace("-", "\N{MINUS SIGN}") if percent else "0 %"
    else:
        change = "no baseline" if amount.before is None else "from 0"
    line = sparklines.line(steps, max((one for one in steps if one is not None), default=0))
    return {"now": shown, "change": change, "has_risen": amount.has_risen, "line": line}


def _selector(one: ServiceUsage, *more: Matcher) -> str:
    return selector_text((Matcher(LABEL_SERVICE_NAME, "=", one.name), *more))


def _comparison(page: FleetPage, one: ServiceUsage, from_ms: int, until_ms: int, label: str) -> str:
    """Return the URL of a diff between a service's older and newer release.

    If there are no two releases to compare, the diff compares the range with the preceding period.
    """
    before_ms = 2 * from_ms - until_ms
    older, newer = (one.release, one.rollback.withdrawn) if one.rollback else (one.previous_release, one.release)
    if older:
        left, right = (_selector(one, Matcher(label, "=", name)) for name in (older, newer))
        sides = {"left": (left, before_ms, until_ms), "right": (right, before_ms, until_ms)}
    else:
        sides = {"left": (_selector(one), before_ms, from_ms), "right": (_selector(one), from_ms, until_ms)}
    parameters = {
        f"{side}_{name}": value
        for side, values in sides.items()
        for name, value in zip(("query", "from", "until"), values, strict=True)
    }
    has_more_cores = one.cores.has_risen and one.cpu_type
    type_id = one.cpu_type if has_more_cores else one.memory_type
    return page.link("/diff", {"type": type_id, **parameters, "from": before_ms, "until": until_ms})
