"""The table of all services on the home page."""

import math
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Final, TypedDict

import numpy as np
from numpy.typing import NDArray

from ingest.insights.findings.thresholds import RELEASE_MINUTES
from ingest.insights.service_stats.pulse import RECENT_MINUTES, Pulse, Trends, read_averages, read_recent, read_trends
from ingest.insights.service_stats.services import ServiceSummary, read_services
from ingest.ui import sparklines
from ingest.ui.figures import as_datetime, call_figures, shown_age, shown_bytes, shown_cores, shown_duration, shown_rate
from ingest.ui.fleet import FleetPage
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.time_units import MS_PER_MINUTE

#: The table of a larger tenant has only its first rows, unless the user asks for all.
MAX_ROWS: Final = 30
#: The top of a sparkline of failures is at least this share, so that one failure in a thousand looks small.
_MIN_FAILURE_SCALE: Final = 0.1
#: The figure by which each order sorts, largest first. Equal figures are sorted by name.
_ORDERS: Final[dict[str, Callable[[ServiceSummary, Pulse], float | None]]] = {
    "name": lambda *_: 0,
    "calls": lambda _, pulse: pulse.calls_per_second,
    "p95": lambda _, pulse: pulse.calls.p95_ns,
    "failed": lambda _, pulse: pulse.calls.mean_or_none(Measure.FAILURES),
    "cores": lambda service, pulse: None if service.has_stopped else pulse.cores,
    "memory": lambda _, pulse: pulse.memory,
}


class ServiceFigures(TypedDict):
    """The figures that the home page and the service page share."""

    figures: dict[str, str]  #: see :func:`call_figures`
    is_failing: bool
    rate: str
    cores: str
    memory: str
    is_heap: bool
    last_seen: datetime | None  #: None while the service runs
    withdrawn: str  #: the release that was rolled back, if any
    released: datetime | None


class ServiceRow(ServiceFigures):
    """One row of the table of services."""

    age: str  #: of the last upload, if uploads have stopped
    wall_threads: str
    name: str
    release: str
    text: str  #: what the filter searches
    is_hidden: bool
    address: str
    #: In place of the rates, if the service ran only briefly.
    brief_calls: int
    brief_cpu: str
    memory_address: str
    trends: dict[str, str]  #: SVG paths by column


class ServiceTable(TypedDict):
    """The table of services in ``home.html``."""

    rows: list[ServiceRow]
    service_count: int
    is_limited: bool  #: whether ``rows`` has only the first services that match the filter, instead of all
    match_count: int
    young: list[tuple[str, str]]  #: the title and URL of each release that has no verdict yet
    has_calls: bool
    has_stale_rows: bool
    has_wall_time: bool
    recent_minutes: int | None  #: None if the figures cover the whole range
    order: str
    size: str  #: the view box of the sparklines
    week_address: str


def service_table(page: FleetPage, troubled: Sequence[str]) -> ServiceTable:
    """Return the context of the table. Unless the user sorts it, the ``troubled`` services come first, in order."""
    reader, sel, is_live = page.reader, page.selection, page.given.get("until", "now") == "now"
    services, read_pulses = read_services(reader, sel), read_recent if is_live else read_averages
    is_limited = len(services) > MAX_ROWS and "all" not in page.given
    # Which trends a limited table needs is known only once it is sorted.
    pulses, trends = reader.querier.both(
        lambda: read_pulses(reader, sel, services),
        lambda: {} if is_limited else read_trends(reader, sel, services, services),
    )
    order = page.given.get("sort", "")
    figure = _ORDERS.get(order, _ORDERS["cores"])
    services.sort(key=lambda service: (-(figure(service, pulses[service.name]) or 0), service.name.casefold()))
    if order not in _ORDERS:
        ranks = {name: rank for rank, name in enumerate(dict.fromkeys(filter(None, troubled)))}
        services.sort(key=lambda service: ranks.get(service.name, len(ranks)))
        order = "" if any(service.name in ranks for service in services) else "cores"
    matching = [service for service in services if not page.hides(_name_and_release(service))]
    listed = matching[:MAX_ROWS] if is_limited else services
    if is_limited:
        trends = read_trends(reader, sel, services, listed)
    return {
        "rows": [_row(page, service, pulses[service.name], trends[service.name]) for service in listed],
        "service_count": len(services),
        "is_limited": is_limited,
        "match_count": len(matching),
        "young": [
            (_name_and_release(service), page.onward("/service", service=service.name, tab="releases"))
            for service in services
            if _is_young(service)
        ],
        "has_calls": any(CALLS in service.types.every for service in services),
        "has_stale_rows": any(pulse.last_upload_ms for pulse in pulses.values()),
        "has_wall_time": any(pulse.wall_threads is not None for pulse in pulses.values()),
        "recent_minutes": RECENT_MINUTES if is_live else None,
        "order": order,
        "size": sparklines.VIEW_BOX,
        "week_address": page.link("/overview", {"from": "now-7d"}),
    }


def service_figures(service: ServiceSummary, release: str, pulse: Pulse | None = None) -> ServiceFigures:
    """Format the figures that the home page and the service page share. By default, they cover the whole range."""
    pulse = pulse or Pulse.of_range(service, release)
    rollback = service.current.rollback
    return {
        "figures": call_figures(pulse.calls),
        "is_failing": bool(pulse.calls.total(Measure.FAILURES)),
        "rate": shown_rate(pulse.calls_per_second),
        "cores": shown_cores(pulse.cores),
        "memory": shown_bytes(pulse.memory),
        "is_heap": service.types.heap is not None and service.types.memory == service.types.heap,
        "last_seen": as_datetime(service.end_ms) if service.has_stopped else None,
        "withdrawn": rollback.withdrawn if rollback else "",
        "released": next((as_datetime(at_ms) for at_ms, name in service.deployments if name == release), None),
    }


def _row(page: FleetPage, service: ServiceSummary, pulse: Pulse, trends: Trends) -> ServiceRow:
    text = _name_and_release(service)
    figures, age = service_figures(service, service.current.value, pulse), ""
    if pulse.last_upload_ms is not None:
        figures["last_seen"] = as_datetime(pulse.last_upload_ms)
        age = shown_age(page.selection.end_ms - pulse.last_upload_ms)
    return {
        **figures,
        "age": age,
        "brief_calls": round(pulse.brief_calls),
        "brief_cpu": shown_duration(pulse.brief_cpu_ns) if pulse.brief_cpu_ns else "",
        "wall_threads": "" if pulse.wall_threads is None else shown_cores(pulse.wall_threads),
        "name": service.name,
        "release": service.current.value,
        "text": text,
        "is_hidden": page.hides(text),
        "address": page.onward("/service", service=service.name),
        "memory_address": page.onward("/service", service=service.name, tab="memory") if pulse.memory else "",
        "trends": {
            "calls": _sparkline(trends.calls),
            "duration": _sparkline(trends.mean_duration),
            "failures": _sparkline(trends.failure_ratio, _MIN_FAILURE_SCALE),
            "cpu": _sparkline(trends.cpu),
        },
    }


def _name_and_release(service: ServiceSummary) -> str:
    return f"{service.name} {service.current.value}"


def _is_young(service: ServiceSummary) -> bool:
    """Return whether the current release has run too briefly for the findings to cover it."""
    since_ms, current = service.end_ms - RELEASE_MINUTES * MS_PER_MINUTE, service.current
    return not current.rollback and any(at > since_ms and name == current.value for at, name in service.deployments)


def _sparkline(values: NDArray[np.float64], min_top: float = 0.0) -> str:
    top = float(np.nanmax(values, initial=min_top))
    return sparklines.line([None if math.isnan(value) else value for value in values.tolist()], top) if top else ""
