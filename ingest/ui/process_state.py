"""The panels of workers, of running calls and of deaths on the service and endpoint pages."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final, TypedDict

from ingest.insights.process_state.deaths import (
    Death,
    InterruptedCalls,
    read_death_report,
    read_deaths,
    read_last_growth,
    read_last_stack,
)
from ingest.insights.process_state.running import (
    MAX_SNAPSHOTS_READ,
    RunningCalls,
    RunningLine,
    read_running,
    with_lines,
)
from ingest.insights.process_state.stacks import CodeStack
from ingest.insights.process_state.workers import WorkerTime, read_worker_time
from ingest.insights.service_stats.reader import narrowed
from ingest.insights.service_stats.stalls import read_stalls
from ingest.profiles.calls import Handler
from ingest.profiles.processes import process_title
from ingest.ui.charts import TimeChartContext
from ingest.ui.figures import as_datetime, shown_bytes, shown_duration, shown_share
from ingest.ui.linked_events import linked_event
from ingest.ui.service_scope import ServiceScope
from ingest.wiring.metrics import get_duration_history
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.call_types import STALL_TIME
from phlareweb.common.profiles.process_state import DEATHS, RUNNING_CALLS, WORKER_CAPACITY
from phlareweb.common.text.service_lines import stall_sentences
from phlareweb.common.text.units import elapsed

_MAX_HANDLERS, _MAX_LINES, _MAX_THREADS = 10, 5, 20
_MAX_POOLS: Final = 3
#: The stacks of younger calls are a random sample, which the line table shows better, and are not worth a query.
_MIN_LOCATED_SECONDS: Final = 1
_OLD_SECONDS, _SNAPSHOTS_IF_OLD = 10, 3
#: How many deaths the overview lists with their lines, and how many their own tab lists.
_MAX_RECENT_DEATHS, _MAX_DEATHS = 3, 50


class StallNotice(TypedDict):
    """A summary of a service's event-loop stalls, with a link to their cause."""

    amount: str
    cause: str
    effect: str
    address: str


class WorkerPanel(TypedDict):
    """How busy the workers of each pool were."""

    figures: list[tuple[str, str]]  #: titles and shares
    charts: list[TimeChartContext]


class RunningRow(TypedDict):
    """The running calls of one route or task."""

    handler: Handler
    address: str
    calls: int
    stuck: int
    is_stream: bool
    age: str  #: of the oldest
    usual: str
    stack: CodeStack
    lines: list[tuple[RunningLine, str, str]]  #: each with its age and its process
    unlisted: int  #: calls that are at none of these lines


class RunningPanel(TypedDict):
    """The context of ``service/running.html``."""

    calls: int
    stuck: int
    rows: list[RunningRow]
    omitted: int


class DeathRow(TypedDict):
    """One death of a process."""

    at: datetime
    cause: str
    process: str
    release: str
    handler: Handler | None
    handler_address: str
    stack: CodeStack | None
    address: str
    is_chosen: bool


class DeathList(TypedDict):
    """The context of ``service/death_list.html``."""

    count: int
    rows: list[DeathRow]
    has_lines: bool
    address: str  #: of the tab with all deaths, or empty on that tab


class DeathsTab(TypedDict, total=False):
    """The context of ``service/deaths.html``, which is empty if no process died."""

    deaths: DeathList
    death: DeathRow  #: the selected one, which the other keys describe
    running_calls: int
    interrupted: list[tuple[InterruptedCalls, str]]  #: each with its age
    threads: Sequence[tuple[CodeStack, int]]  #: each stack with its number of threads
    thread_count: int
    resident: str
    grown_from: str
    limit: str
    holders: list[tuple[CallSite, str]]


def stall_notice(scope: ServiceScope) -> StallNotice | None:
    """Describe the event-loop stalls of a service, if they are notable, with a link to their cause."""
    if (summary := read_stalls(scope)) is None:
        return None
    text, handler, site = summary.cause
    amount, cause, effect = stall_sentences(summary.stalls, summary.mean_ns, summary.fraction, text)
    line = f"{site.file}:{site.line}" if site else ""
    address = scope.endpoint(handler, line=line) if handler else scope.explore(scope.now, STALL_TIME)
    return {"amount": amount, "cause": cause, "effect": effect, "address": address}


def worker_panel(scope: ServiceScope) -> WorkerPanel:
    """Return how busy the busiest pools were, as figures and charts. Empty if the number of workers is unknown."""
    if WORKER_CAPACITY not in scope.service.types.every or (charts := scope.charts()) is None:
        return {"figures": [], "charts": []}
    grid = charts.grid
    charted = replace(scope.whole, start_ms=grid.start_ms)
    pools = read_worker_time(scope.page.process_state, charted, grid.step_ms, by_handler=False)
    # The axis may begin with the baseline.
    totals = {
        pool: WorkerTime.total(step for time_ms, step in steps.items() if time_ms >= scope.whole.start_ms)
        for pool, steps in pools.items()
    }
    panel: WorkerPanel = {"figures": [], "charts": []}
    for pool in sorted(pools, key=lambda pool: (not pool.is_web, -totals[pool].utilization))[:_MAX_POOLS]:
        title = "Workers busy" if len(pools) == 1 else f"Workers busy, {pool.name}"
        values = {(time_ms - grid.start_ms) // grid.step_ms: step.utilization for time_ms, step in pools[pool].items()}
        panel["figures"].append((title, shown_share(totals[pool].utilization if totals[pool].capacity_ns else None)))
        panel["charts"].append(charts.chart(title, {"": [values.get(step) for step in range(grid.steps)]}, "share"))
    return panel


def running_panel(scope: ServiceScope, handler: Handler | None = None) -> RunningPanel | None:
    """Return the calls of all releases that are running at the end of the range, or None if none is reported."""
    if RUNNING_CALLS not in scope.service.types.every or scope.service.has_stopped:
        return None
    reader, sel = scope.page.process_state, narrowed(scope.whole, *(handler.exact_matchers if handler else ()))
    running = read_running(reader, get_duration_history(), sel)
    # Each snapshot takes a query, and a healthy service's page should stay quick.
    old = [calls for calls in running if calls.oldest.age_seconds >= _OLD_SECONDS and not calls.oldest.is_stream]
    snapshots = MAX_SNAPSHOTS_READ if any(calls.stuck for calls in old) else _SNAPSHOTS_IF_OLD if old else 1
    listed = with_lines(reader, sel, running[:_MAX_HANDLERS], _MIN_LOCATED_SECONDS, snapshots)
    return {
        "calls": sum(calls.calls for calls in running),
        "stuck": sum(calls.stuck for calls in running),
        "rows": [_running_row(scope, calls) for calls in listed],
        "omitted": len(running) - len(listed),
    }


def _running_row(scope: ServiceScope, calls: RunningCalls) -> RunningRow:
    lines = calls.lines[:_MAX_LINES]
    return {
        "handler": calls.handler,
        "address": scope.endpoint(calls.handler),
        "calls": calls.calls,
        "stuck": calls.stuck,
        "is_stream": calls.oldest.is_stream,
        "age": _format_call_age(calls.oldest.age_seconds),
        "usual": shown_duration(calls.limit.usual_ns) if calls.stuck and calls.limit.usual_ns else "",
        "stack": lines[0].stack if lines else CodeStack(),
        "lines": [(line, _format_call_age(line.age_seconds), process_title(line.process)) for line in lines],
        "unlisted": calls.calls - sum(line.calls for line in lines),
    }


def _format_call_age(seconds: int) -> str:
    return elapsed(seconds) if seconds else "< 1 s"


def recent_deaths(scope: ServiceScope) -> DeathList | None:
    """Return the latest deaths in the range, or None if there are none."""
    reader, sel = scope.page.process_state, scope.whole
    deaths = read_deaths(reader, sel) if DEATHS in scope.service.types.every else []
    rows = [_death_row(scope, death, read_last_stack(reader, sel, death)) for death in deaths[:_MAX_RECENT_DEATHS]]
    return (
        {"count": len(deaths), "rows": rows, "has_lines": True, "address": scope.link(tab="deaths")} if rows else None
    )


def deaths_tab(scope: ServiceScope) -> DeathsTab:
    """List the deaths, and show all that is known about the one in the URL, or else about the latest."""
    deaths = read_deaths(scope.page.process_state, scope.whole)
    if (chosen := linked_event(scope, "death", deaths, read_deaths) or next(iter(deaths), None)) is None:
        return {}
    report = read_death_report(scope.page.process_state, scope.whole, chosen)
    growth = read_last_growth(scope.page.process_state, scope.whole, chosen)
    rows: list[DeathRow] = [
        {**_death_row(scope, death), "is_chosen": death is chosen} for death in deaths[:_MAX_DEATHS]
    ]
    return {
        "deaths": {"count": len(deaths), "rows": rows, "has_lines": False, "address": ""},
        "death": _death_row(scope, chosen, report.stack),
        "running_calls": report.running_calls,
        "interrupted": [(calls, shown_duration(calls.age_ns)) for calls in report.calls[:_MAX_THREADS]],
        "threads": report.threads[:_MAX_THREADS],
        "thread_count": sum(count for _, count in report.threads),
        "resident": shown_bytes(report.memory.resident),
        "grown_from": shown_bytes(growth[0]) if growth else "",
        "limit": shown_bytes(report.memory.limit) if report.memory.limit else "",
        "holders": [(site, shown_bytes(size)) for site, size in report.memory.lines],
    }


def _death_row(scope: ServiceScope, death: Death, stack: CodeStack | None = None) -> DeathRow:
    return {
        "at": as_datetime(death.time_ms),
        "cause": f"{death.cause}, {stack.exception}" if stack and stack.exception else death.cause,
        "process": process_title(death.process),
        "release": dict(death.process).get(scope.page.reader.release_label, ""),
        "handler": death.handler,
        "handler_address": scope.endpoint(death.handler, show="failed") if death.handler else "",
        "stack": stack,
        "address": scope.link(tab="deaths", death=death.id),
        "is_chosen": False,
    }
