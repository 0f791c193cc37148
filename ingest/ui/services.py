"""The table of all services on the home page."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import numpy as np

from ingest.insights.calls.measures import Measure
from ingest.insights.findings.thresholds import RELEASE_MINUTES
from ingest.insights.service_stats.services import ServiceSummary, read_services, with_calls
from ingest.insights.service_stats.timelines import TimeGrid
from ingest.time_units import MS_PER_MINUTE
from ingest.ui import sparklines
from ingest.ui.figures import as_datetime, call_figures, shown_bytes, shown_cores, shown_number
from ingest.ui.fleet import FleetPage

#: The figure by which each order sorts, largest first. Equal figures are sorted by name.
_ORDERS: Final[dict[str, Callable[[ServiceSummary], float | None]]] = {
    "name": lambda _: 0,
    "calls": lambda one: one.calls_per_second,
    "p95": lambda one: one.summary(one.current.value).histogram.quantile(0.95),
    "failed": lambda one: one.summary(one.current.value).mean_or_none(Measure.FAILURES),
    "cores": lambda one: None if one.has_stopped else one.cores,
    "memory": lambda one: one.memory,
}
#: A service's further findings are folded away, so that the worst services fit on one screen.
_MAX_OPEN_FINDINGS: Final = 3


def service_table(page: FleetPage, findings: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the context of the table. Unless the user sorts it, services are in the order of their worst findings."""
    services = with_calls(page.reader, page.selection, read_services(page.reader, page.selection), by_handler=False)
    order = page.given.get("sort", "").removesuffix("-growth")  # as in the URLs of version 0.8
    figure = _ORDERS.get(order, _ORDERS["cores"])
    services.sort(key=lambda service: (-(figure(service) or 0), service.name.casefold()))
    by_service: dict[str, list[Mapping[str, Any]]] = {}
    for finding in findings:
        if finding["service"]:
            by_service.setdefault(finding["service"], []).append(finding)
    if order not in _ORDERS:
        ranks = {name: rank for rank, name in enumerate(by_service)}
        services.sort(key=lambda service: ranks.get(service.name, len(ranks)))
        order = "" if any(service.name in ranks for service in services) else "cores"
    rows = [_row(page, service) | _folded(by_service.get(service.name, [])) for service in services]
    return {
        "rows": rows,
        "young": [row for row, service in zip(rows, services, strict=True) if _is_young(service)],
        "has_calls": any(service.summary("").calls for service in services),
        "order": order,
        "size": sparklines.VIEW_BOX,
        "week_address": page.link("/overview", {"from": "now-7d"}),
    }


def _folded(findings: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    return {"findings": findings[:_MAX_OPEN_FINDINGS], "further_findings": findings[_MAX_OPEN_FINDINGS:]}


def service_figures(one: ServiceSummary, release: str) -> dict[str, Any]:
    """Format the figures that the home page and the service page share."""
    rollback = one.current.rollback
    return {
        **call_figures(one.summary(release)),
        "is_failing": bool(one.summary(release).total(Measure.FAILURES)),
        "rate": shown_number(one.calls_per_second),
        "cores": shown_cores(one.cores),
        "memory": shown_bytes(one.memory),
        "is_heap": one.types.heap is not None and one.types.memory == one.types.heap,
        "last_seen": as_datetime(one.end_ms) if one.has_stopped else None,
        "withdrawn": rollback.withdrawn if rollback else "",
        "released": next((as_datetime(at_ms) for at_ms, name in one.deployments if name == release), None),
    }


def _row(page: FleetPage, one: ServiceSummary) -> dict[str, Any]:
    text = f"{one.name} {one.current.value}"
    return {
        **service_figures(one, one.current.value),
        "name": one.name,
        "release": one.current.value,
        "text": text,
        "is_hidden": page.hides(text),
        "address": page.onward("/service", service=one.name),
        "release_address": page.onward("/service", service=one.name, tab="releases"),
        "memory_address": page.onward("/service", service=one.name, tab="memory") if one.memory else "",
        "line": "" if one.cores is None else _cpu_line(one),
    }


def _is_young(one: ServiceSummary) -> bool:
    """Return whether the current release has run too briefly for the findings to cover it."""
    since_ms = one.end_ms - RELEASE_MINUTES * MS_PER_MINUTE
    return not one.current.rollback and any(at > since_ms and name == one.current.value for at, name in one.deployments)


def _cpu_line(one: ServiceSummary) -> str:
    """Draw the CPU time from the steps that were already read, spreading each evenly over its length."""
    grid, steps = TimeGrid.of(one), one.activity.totals
    ends = np.cumsum([total for _, total in steps], dtype=np.float64)
    times, sums = np.ravel([step for step, _ in steps]), np.repeat(np.append(0, ends), 2)[1:-1]
    values = np.diff(np.interp(grid.start_ms + grid.step_ms * np.arange(grid.steps + 1), times, sums))
    return sparklines.line(values.tolist(), values.max(initial=0))
