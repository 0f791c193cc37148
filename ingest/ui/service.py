"""The service page: charts and endpoints, with tabs for releases, queries, dependencies, memory, deaths and runs."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, NotRequired, TypedDict

import numpy as np
from django.http import HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from ingest.insights.calls.kinds import CallKind
from ingest.insights.service_stats.activity import read_activity
from ingest.insights.service_stats.line_queries import read_heap, read_queries, read_shares
from ingest.insights.service_stats.outside_calls import (
    OutsideWork,
    is_main_work,
    read_baseline_work,
    read_line_shares,
    read_outside_work,
)
from ingest.insights.service_stats.scope import read_handler_calls
from ingest.insights.service_stats.stack_costs import stack_costs
from ingest.insights.service_stats.timelines import CallTimeline, TimeGrid, read_points
from ingest.ui.calls import CallCostTable, cost_table
from ingest.ui.charts import TimeChartContext, shown_time
from ingest.ui.checks import checks_tab
from ingest.ui.dependencies import dependencies_tab
from ingest.ui.endpoint_table import EndpointRow, OutsideRow, QueryRow, endpoint_table, query_rows
from ingest.ui.figures import shown_bytes, shown_duration, shown_share
from ingest.ui.fleet import FleetPage, fleet_page
from ingest.ui.incidents import IncidentNotice, incident_notices
from ingest.ui.line_table import LineTable, LineTableContext
from ingest.ui.memory_extremes import LimitPanel, PeakPanel, limit_panel, peak_panel
from ingest.ui.process_state import (
    DeathList,
    RunningPanel,
    StallNotice,
    deaths_tab,
    recent_deaths,
    running_panel,
    stall_notice,
    worker_panel,
)
from ingest.ui.releases import JudgedRange, releases_tab
from ingest.ui.runs import is_between_runs, runs_tab
from ingest.ui.service_frame import FLAME_GRAPH, REPORT, tab_names
from ingest.ui.service_scope import ServiceScope
from ingest.ui.statuses import status_charts
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.costs import CostKind
from phlareweb.common.profiles.call_types import CALL_DURATION, PROFILER_COST, PROFILER_LOSSES, QUERY_DURATION
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.losses import describe_losses
from phlareweb.common.text.profiler_cost import NOT_INCLUDED, describe_cost
from phlareweb.common.text.service_lines import SHOW_OUTSIDE
from phlareweb.common.text.units import quantity
from phlareweb.common.time_units import NS_PER_MS

#: Memory growth is measured from this fraction of a release's period on, which leaves out its start-up.
_WARM_UP: Final = 0.2
#: The measure that the alert form proposes, by tab.
_ALERTS: Final = {"memory": "memory", "deaths": "deaths", "runs": "failures"}
#: The parameter that opens a tab's run or death, even if the range has none.
_EVENT_PARAMETERS: Final = {"runs": "run", "deaths": "death"}
#: The other tabs ignore the baseline, so they do not offer one.
_COMPARING_TABS: Final = ("overview", "releases", "queries")
#: The other tabs cover all releases, so they offer no choice of one.
_RELEASE_TABS: Final = (*_COMPARING_TABS, "memory")


class OverviewTab(TypedDict, total=False):
    """The context of ``service/overview.html``. It has the table of endpoints, the table of lines, or both."""

    charts: list[TimeChartContext]
    workers: list[tuple[str, str]]
    running: RunningPanel | None
    incidents: list[IncidentNotice]
    stalls: StallNotice | None
    deaths: DeathList | None
    is_script: bool
    has_calls: bool
    has_histogram: bool
    has_queue: bool
    has_outgoing: bool
    has_untimed: bool
    has_memory: bool
    main_type: ProfileType
    profiler_cost: str
    losses: str
    figure_columns: int
    endpoints: list[EndpointRow]
    outside: OutsideRow | None
    judged: JudgedRange | None
    total: str
    unsampled: str  #: the part of the total CPU time that the table of lines does not have
    costs: CallCostTable | None
    table: LineTableContext | None


class QueriesTab(TypedDict):
    """The context of ``service/queries.html``."""

    table: LineTableContext | None
    endpoints: list[QueryRow]


class MemoryTab(TypedDict):
    """The context of ``service/memory.html``."""

    charts: list[TimeChartContext]
    peak: PeakPanel | None
    cgroup: LimitPanel | None
    has_instants: NotRequired[bool]  #: whether the table shows two points in time instead of an average
    table: NotRequired[LineTableContext | None]


@require_safe
def service(request: HttpRequest) -> HttpResponse:
    """Show one service."""
    return fleet_page(request, "service", partial(_build_context, request))


def _build_context(request: HttpRequest, page: FleetPage) -> Mapping[str, object]:
    scope = ServiceScope.of(page)
    if scope is None:
        return {}
    scope = replace(scope, service=read_handler_calls(scope, histograms_of=scope.release))
    types = scope.service.types
    is_script = RUNS in types.every and {group.kind for group in scope.service.calls} == {CallKind.RUN}
    tabs = tab_names(page, scope.service.name, types)
    tab = page.given.get("tab", "")
    if tab not in tabs and _EVENT_PARAMETERS.get(tab) in page.given:
        tabs.append(tab)
    if tab not in tabs:
        tab = "runs" if is_script and is_between_runs(scope) else "overview"
    alert = _ALERTS.get(tab, "duration" if CALL_DURATION in types.every else "cpu")
    return {
        **scope.context(),
        **({} if tab in _COMPARING_TABS else {"baselines": []}),
        **({} if tab in _RELEASE_TABS else {"releases": []}),
        "tab": tab,
        "tabs": [
            *((name, scope.link(tab=name)) for name in tabs),
            (FLAME_GRAPH, scope.explore(scope.whole, scope.service.main_type)),
            (REPORT, page.onward("/report", service=scope.service.name)),
        ],
        "ignores_query": tab == "checks",
        "alert_address": page.link("/alerts", {"new": alert, "service": scope.service.name}),
        **tab_contents(request, is_script)[tab](scope),
    }


def tab_contents(request: HttpRequest, is_script: bool) -> dict[str, Callable[[ServiceScope], Mapping[str, object]]]:
    """Return the function that builds the context of each tab."""
    return {
        "overview": partial(_overview, is_script=is_script),
        "runs": runs_tab,
        "releases": releases_tab,
        "queries": _queries,
        "dependencies": partial(dependencies_tab, request),
        "memory": _memory,
        "deaths": deaths_tab,
        "checks": checks_tab,
    }


def _overview(scope: ServiceScope, is_script: bool) -> OverviewTab:
    """List the endpoints or, for a service whose profiler times no calls, the most expensive lines."""
    reader, kind = scope.page.reader, scope.service.main_type
    stats = CallSummary() if is_script else scope.service.summary(scope.release)
    if "verdicts" in scope.page.given:  # a comparison takes longer than the page, so fleet.js requests it afterwards
        return {**OverviewTab(), **endpoint_table(scope, read_outside_work(scope), may_compare=True)}
    charts, panels = reader.querier.both(
        lambda: [*_charts(scope, is_script), *_memory_chart(scope)], lambda: (running_panel(scope), worker_panel(scope))
    )
    running, workers = panels
    context: OverviewTab = {
        "charts": [*charts, *workers["charts"]],
        "workers": workers["figures"],
        "running": running,
        "incidents": incident_notices(scope.page, scope.service.name),
        "stalls": stall_notice(scope),
        "deaths": recent_deaths(scope),
        "is_script": is_script,
        "has_calls": bool(stats.calls),
        "has_histogram": bool(stats.measured_calls(Measure.FAILURES)),
        "has_queue": any(calls.measured_calls(Measure.QUEUE_TIME) for calls in scope.service.calls.values()),
        "has_outgoing": any(calls.total(Measure.OUTGOING_CALLS) for calls in scope.service.calls.values()),
        "has_untimed": not all(kind.has_latency for kind in scope.service.kinds().values()),
        "has_memory": scope.service.memory is not None,
        "main_type": kind,
        "profiler_cost": _profiler_cost(scope),
        "losses": _losses(scope),
    }
    handlers = {} if is_script else scope.service.handlers(scope.release)
    if any(summary.total(Measure.DURATION) for summary in handlers.values()):
        outside = read_outside_work(scope)
        context["figure_columns"] = 4 + 3 * context["has_histogram"] + context["has_queue"] + context["has_outgoing"]
        return {**context, **endpoint_table(scope, outside), "table": _outside_lines(scope, outside)}
    table = LineTable(scope, scope.now, kind, shown_share, (scope.subject or "Share", scope.baseline_label))
    before = read_shares(reader, scope.before, kind) if scope.before else []
    return {
        **context,
        "total": ""
        if kind.is_gauge
        else quantity(scope.service.cpu_ns or scope.service.activity.total, kind.sample_unit),
        "unsampled": shown_duration(unsampled_ns) if (unsampled_ns := scope.service.script.unsampled.total) else "",
        "costs": None if is_script else cost_table(scope),
        "table": table.of(read_shares(reader, scope.now, kind), before),
    }


def _outside_lines(scope: ServiceScope, outside: OutsideWork | None) -> LineTableContext | None:
    """List the lines of the work outside calls if the user asks for them, or if that is the service's main work."""
    if outside is None:
        return None
    if not (is_main_work(scope, outside) or scope.page.given.get("show") == SHOW_OUTSIDE):
        return None
    titles = scope.subject or "Share", scope.baseline_label
    table = LineTable(scope, outside.selection, scope.service.main_type, shown_share, titles)
    return table.of(read_line_shares(scope, outside), read_line_shares(scope, read_baseline_work(scope)))


def _profiler_cost(scope: ServiceScope) -> str:
    if PROFILER_COST not in scope.service.types.every:
        return ""
    sel = scope.now
    [rows] = scope.page.process_state.rows(sel, [PROFILER_COST], (), step_ms=sel.end_ms - sel.start_ms + 1)
    sentence = describe_cost({row.leaf: row.total for row in rows})
    return f"{sentence} {NOT_INCLUDED}" if sentence else ""


def _losses(scope: ServiceScope) -> str:
    if PROFILER_LOSSES[0] not in scope.service.types.every:
        return ""
    sel, by_cause = scope.now, dict[str, list[int]]()
    columns = scope.page.process_state.rows(sel, PROFILER_LOSSES, (), step_ms=sel.end_ms - sel.start_ms + 1)
    for column, rows in enumerate(columns):
        for row in rows:
            by_cause.setdefault(row.leaf, [0] * len(columns))[column] += row.total
    return describe_losses(by_cause)


def _charts(scope: ServiceScope, is_script: bool) -> Iterator[TimeChartContext]:
    charts, kind = scope.charts(), scope.service.main_type
    stats = CallSummary() if is_script else scope.service.summary("")
    if charts is None or kind.is_gauge:
        return
    # Without histograms, the chart shows the mean duration.
    measures = [Measure.FAILURES if stats.measured_calls(Measure.FAILURES) else Measure.DURATION]
    if stats.measured_calls(Measure.QUEUE_TIME):
        measures.append(Measure.QUEUE_TIME)
    timeline = CallTimeline(scope.page.reader, scope.whole, charts.grid, measures, only_latency=True)
    steps = timeline.steps
    if stats.calls:
        yield charts.rate(timeline)
    if stats.total(Measure.DURATION):
        yield charts.durations(steps)
    if Measure.QUEUE_TIME in measures:
        yield charts.queue_time(steps)
    if stats.measured_calls(Measure.FAILURES):
        yield charts.failures(steps)
        yield from status_charts(scope, scope.whole)
    per_ms = timeline.per_ms(kind)
    if kind.is_cpu_time:
        grid = charts.grid
        unsampled = scope.service.script.unsampled.resampled(np.arange(grid.start_ms, grid.end_ms + 1, grid.step_ms))
        yield charts.chart("CPU cores", {"": ((per_ms + unsampled / grid.step_ms) / NS_PER_MS).tolist()})
    else:
        title = f"{kind.sample_type.capitalize()} per second"
        yield charts.chart(title, {"": [1000 * rate for rate in per_ms]}, kind.sample_unit)


def _memory_chart(scope: ServiceScope) -> Iterator[TimeChartContext]:
    charts, types = scope.charts(), scope.service.types
    if charts and types.memory:
        values = read_points(scope.page.reader, scope.whole, types.memory, charts.grid)
        yield charts.chart("Heap in use" if types.memory == types.heap else "Memory", {"": values}, "bytes")


def _queries(scope: ServiceScope) -> QueriesTab:
    durations, counts = read_queries(scope.page.reader, scope.now)
    table = LineTable(scope, scope.now, QUERY_DURATION, shown_duration, ("SQL time", ""))
    return {"table": table.of([*durations, *counts]), "endpoints": query_rows(scope)}


def _memory(scope: ServiceScope) -> MemoryTab:
    """Show the lines that hold memory at the end of the release's period, beside an early point of that period."""
    reader, service, grid = scope.page.reader, scope.service, TimeGrid.of(scope.service)
    context: MemoryTab = {
        "charts": list(_memory_chart(scope)),
        "peak": peak_panel(scope),
        "cgroup": limit_panel(scope),
    }
    heap = service.types.heap
    activity = heap and read_activity(reader, replace(scope.now, profile_type=heap), [service.name])
    if not (heap and activity):
        return context
    steps = [step for step, _ in activity[service.name].totals]
    # Only between the first and the last step is the release certain to have run.
    is_running = service.memory is not None and scope.release == service.current.value
    first_ms, last_ms = steps[0][1], scope.now.end_ms if is_running else steps[-1][0]
    if first_ms < last_ms and (now := read_heap(reader, scope.now, heap, last_ms)):
        early_ms = first_ms + round(_WARM_UP * (last_ms - first_ms))
        titles = shown_time(grid, last_ms), shown_time(grid, early_ms)
        before = read_heap(reader, scope.now, heap, early_ms)
        context["has_instants"] = True
    else:
        titles, now, before = ("Average", ""), stack_costs(reader.stacks(scope.now, heap), CostKind.OTHER), []
    return {**context, "table": LineTable(scope, scope.now, heap, shown_bytes, titles).of(now, before)}
