"""The endpoint page: the durations and failures of one route or task, and the lines in which its time is spent."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, TypedDict

from django.http import HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from ingest.insights.releases.packages import read_version_changes
from ingest.insights.service_stats.baselines import OTHERS
from ingest.insights.service_stats.endpoints import ENDPOINT_MEASURES, baseline_calls, breakdowns, slow_instance
from ingest.insights.service_stats.line_queries import read_breakdown, read_exemplars
from ingest.insights.service_stats.line_table import SourceIndex, own_callers
from ingest.insights.service_stats.own_paths import OwnPaths, handler_rows
from ingest.insights.service_stats.reader import narrowed
from ingest.insights.service_stats.stack_costs import stack_costs
from ingest.insights.service_stats.timelines import CallTimeline, TimeGrid
from ingest.profiles.calls import Handler, handler_of
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.types import Selection
from ingest.ui.charts import HistogramChart, TimeChartContext, histogram_chart
from ingest.ui.figures import call_figures, shown_duration, shown_number, shown_share
from ingest.ui.fleet import FleetPage, fleet_page
from ingest.ui.line_table import LineTable, LineTableContext, excerpt
from ingest.ui.process_state import RunningPanel, StallNotice, running_panel, stall_notice
from ingest.ui.service_scope import ServiceScope
from ingest.ui.statuses import status_charts
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.calls.rows import UNKNOWN
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.costs import CostKind, StackCost
from phlareweb.common.line_costs.rows import LineCosts
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite
from phlareweb.common.profiles.call_types import FAILURES, SAMPLED_WALL, WALL_TIME
from phlareweb.common.profiles.process_state import ENDED_PREFIX, FAILURE_DURATION, RUNS

#: The values of ``show``. Those of exemplar calls are also the values of their label ``outcome``.
_VIEWS: Final = {"": "All calls", "slow": "Slowest 1 %", "failed": "Failed"}
_FIGURES: Final = {"calls": "Calls", "mean": "Mean", "p50": "p50", "p95": "p95", "p99": "p99"} | {
    MEASURE_TABLE[measure].figure: MEASURE_TABLE[measure].title
    for measure in measures_of(MeasureKind.DELAY, MeasureKind.OUTCOME, MeasureKind.COUNT)
}
_MAX_FAILURES: Final = 10
#: A time is coloured if it is this many times the baseline's.
_MIN_SLOWDOWN: Final = 2
#: Few services have these, so they get no dash.
_SHOWN_IF_KNOWN: Final = {MEASURE_TABLE[measure].figure for measure in measures_of(MeasureKind.DELAY)}


class OutlierNotice(TypedDict):
    """The host, pod or region whose calls last longer than the others."""

    label: str
    value: str
    mean: str
    others: str
    address: str


class FailureRow(TypedDict):
    """The calls that failed with one exception at one line."""

    error: str
    site: CallSite
    earlier_position: str  #: always empty; ``service/source.html`` also serves the table of lines
    raised_at: CallSite | None  #: None if that is the line itself
    age: str
    callers: Sequence[CallSite]
    source: list[tuple[int, str]]
    may_have_source: bool
    is_wanted: bool  #: whether the URL names its line
    count: str
    share: str
    is_new: bool


class EndpointLines(TypedDict, total=False):
    """The table of lines in ``endpoint.html``, which is absent if no call was recorded."""

    table: LineTableContext | None
    table_calls: float
    driver_cpu: str
    handlers: list[tuple[CallSite, str]]  #: of requests without a route, each with its share of the duration
    exemplars_address: str


class EndpointContext(EndpointLines, total=False):
    """What ``endpoint.html`` needs besides the service's context. Without timed calls, it ends at ``flame_address``."""

    handler: Handler | None
    running: RunningPanel | None
    flame_address: str
    outlier: OutlierNotice | None
    charts: list[TimeChartContext]
    figures: list[tuple[str, str, str, str | None, str | None]]  #: name, title, value, baseline and slowdown
    stalls: StallNotice | None
    p99: str
    histogram: HistogramChart | None
    uncovered: str  #: the number of calls that the histogram lacks
    is_new: bool
    has_other_boundary: bool
    show: str
    views: list[tuple[str, str, str]]  #: the name, title and URL of each
    failures: list[FailureRow]
    alert_address: str


@require_safe
def endpoint(request: HttpRequest) -> HttpResponse:
    """Show one route or task of a service, beside the previous release."""
    return fleet_page(request, "endpoint", _build_context)


def _build_context(page: FleetPage) -> Mapping[str, object]:
    handler, scope = handler_of(page.given), ServiceScope.of(page, with_memory=False)
    if scope is None:
        return {"handler": handler}
    return {**scope.context(), **(_read_endpoint(scope, handler) if handler else {"handler": None})}


def _read_endpoint(scope: ServiceScope, handler: Handler) -> EndpointContext:
    page = scope.page
    context: EndpointContext = {"handler": handler}
    sel = narrowed(scope.now, *handler.exact_matchers)
    all_releases = narrowed(scope.whole, *handler.exact_matchers)
    measures = scope.service.types.available_measures(ENDPOINT_MEASURES)
    has_runs = RUNS in scope.service.types.every
    timeline, context["running"] = page.reader.querier.both(
        lambda: CallTimeline(page.reader, all_releases, TimeGrid.of(scope.service), measures, has_runs=has_runs),
        lambda: running_panel(scope, handler),
    )
    stats = timeline.summary(scope.release)
    context["flame_address"] = scope.explore(
        sel, WALL_TIME if stats.total(Measure.DURATION) else scope.service.main_type
    )
    if not (stats.calls and stats.total(Measure.DURATION)):
        return context
    baseline, context["outlier"] = page.reader.querier.both(
        lambda: baseline_calls(scope, handler, timeline.summary(scope.baseline)), lambda: _outlier(scope, handler, sel)
    )
    before, earlier = baseline
    show = page.given["show"] if page.given.get("show") in _VIEWS else ""
    figures, earlier_figures = call_figures(stats), call_figures(earlier) if before else {}
    slowdowns = _slowdowns(stats, earlier)
    if charts := scope.charts():
        if charts.grid != TimeGrid.of(scope.service):
            timeline = CallTimeline(page.reader, all_releases, charts.grid, measures)
        second = charts.failures(timeline.steps) if stats.total(Measure.FAILURES) else charts.rate(timeline)
        context["charts"] = [charts.durations(timeline.steps), second, *status_charts(scope, all_releases)]
        if stats.measured_calls(Measure.QUEUE_TIME):
            context["charts"].append(charts.queue_time(timeline.steps))
    alert = {"new": "failures" if show == "failed" else "duration", "service": scope.service.name, **handler.labels}
    return {
        **context,
        "figures": [
            (name, title, figures[name], earlier_figures.get(name), slowdowns.get(name))
            for name, title in _FIGURES.items()
            if name not in _SHOWN_IF_KNOWN or figures[name] != UNKNOWN
        ],
        "stalls": stall_notice(scope),
        "p99": figures["p99"],
        "histogram": histogram_chart(stats.histogram, earlier.histogram) if stats.histogram.calls else None,
        "uncovered": shown_number(stats.calls - stats.histogram.calls) if stats.calls > stats.histogram.calls else "",
        "is_new": bool(scope.baseline and not before),
        "has_other_boundary": bool(before and stats.histogram.calls and not earlier.histogram.calls),
        "show": show,
        "views": [(name, title, scope.endpoint(handler, show=name)) for name, title in _VIEWS.items()],
        "failures": _failures(page, sel, before, stats, earlier) if stats.total(Measure.FAILURES) else [],
        "alert_address": page.link("/alerts", alert),
        **(_exemplar_table(scope, sel, show, stats) if show else _table(scope, handler, sel, before, stats, earlier)),
    }


def _slowdowns(now: CallSummary, before: CallSummary) -> dict[str, str]:
    """Return the factor of each time that has multiplied. p99 is left out, because a single call can set it."""
    times = {"p50": (now.median_ns, before.median_ns), "p95": (now.p95_ns, before.p95_ns)}
    for measure in measures_of(MeasureKind.DURATION, MeasureKind.DELAY):
        times[MEASURE_TABLE[measure].figure] = now.mean_or_none(measure), before.mean_or_none(measure)
    factors = {name: now_ns / before_ns for name, (now_ns, before_ns) in times.items() if now_ns and before_ns}
    return {name: shown_number(round(factor, 1)) for name, factor in factors.items() if factor >= _MIN_SLOWDOWN}


def _outlier(scope: ServiceScope, handler: Handler, sel: Selection) -> OutlierNotice | None:
    """Describe the host, pod or region whose calls last longer than the others, if there is one."""
    if (outlier := slow_instance(scope, sel)) is None:
        return None
    query = selector_text((*scope.page.selection.matchers, Matcher(outlier.label, "=", outlier.value)))
    return {
        "label": outlier.label,
        "value": outlier.value,
        "mean": shown_duration(outlier.mean_ns),
        "others": shown_duration(outlier.others_ns),
        "address": scope.endpoint(handler, query=query, baseline=OTHERS),
    }


def _table(
    scope: ServiceScope,
    handler: Handler,
    sel: Selection,
    before: Selection | None,
    stats: CallSummary,
    earlier: CallSummary,
) -> EndpointLines:
    reader = scope.page.reader
    sides, changes = reader.querier.both(
        lambda: breakdowns(scope, sel, stats, before, earlier),
        lambda: read_version_changes(reader.querier, reader.log, before, sel),
    )
    now, old = sides
    titles = scope.subject or "Per call", scope.baseline_label
    table = LineTable(scope, sel, WALL_TIME, shown_duration, titles, is_per_call=True, changes=changes)
    driver_cpu = shown_duration(now.driver_cpu_ns) if now.driver_cpu_ns else ""
    handlers = [row.now for row in handler_rows(OwnPaths(now.costs))] if handler.is_mixture else []
    return {
        "table": table.of(now.costs, old.costs),
        "table_calls": now.calls,
        "driver_cpu": driver_cpu,
        "handlers": [(one.site, "~" * one.has_few_samples + shown_share(one.total, 1)) for one in handlers],
    }


def _exemplar_table(scope: ServiceScope, sel: Selection, outcome: str, stats: CallSummary) -> EndpointLines:
    """Show the slowest or the failed calls beside all calls of the same release."""
    least_ns = stats.histogram.quantile(0.99) or 0 if outcome == "slow" else 0
    exemplars = narrowed(sel, Matcher("outcome", "=", outcome))
    most_calls = math.ceil(stats.histogram.calls / 100) if outcome == "slow" else None
    reader = scope.page.reader
    recorded, every = reader.querier.both(
        lambda: read_exemplars(reader, exemplars, least_ns, most_calls), lambda: read_breakdown(reader, sel, stats)
    )
    if not recorded.calls:
        return {}
    titles = _VIEWS[outcome], _VIEWS[""]
    table = LineTable(scope, exemplars, SAMPLED_WALL, shown_duration, titles, is_per_call=True, has_counts=False)
    return {
        "table": table.of(recorded.costs, every.costs),
        "table_calls": recorded.calls,
        "exemplars_address": scope.explore(exemplars, SAMPLED_WALL, chart="spans"),
    }


def _failures(
    page: FleetPage, sel: Selection, before: Selection | None, stats: CallSummary, earlier: CallSummary
) -> list[FailureRow]:
    """List the most frequent failures by exception and line. The line in the URL comes first."""
    costs = stack_costs(page.reader.stacks(sel, FAILURES), CostKind.OTHER)
    old = (
        stack_costs(page.reader.stacks(before, FAILURES), CostKind.OTHER)
        if before and earlier.total(Measure.FAILURES)
        else []
    )
    known = {(failure.leaf.function, failure.line.function) for failure in old}
    counts: Counter[StackCost] = Counter()
    first: dict[object, StackCost] = {}
    for failure in costs:
        counts[first.setdefault((failure.leaf, failure.line), failure)] += round(failure.value)
    ended_ns: Counter[object] = Counter()
    if any(cost.leaf.function.startswith(ENDED_PREFIX) for cost in costs):
        for cost in stack_costs(page.reader.stacks(sel, FAILURE_DURATION), CostKind.OTHER):
            ended_ns[cost.leaf, cost.line] += round(cost.value) * cost.leaf.function.startswith(ENDED_PREFIX)
    rows: list[FailureRow] = []
    sources = SourceIndex(costs)
    for failure, count in counts.most_common(_MAX_FAILURES):
        raised_at = next(iter(failure.stack()[1:]), NO_SITE)
        line = LineCosts(raised_at if failure.line == NO_SITE else failure.line, [failure], sources)
        rows.append(
            {
                "error": failure.leaf.function,
                "site": line.site,
                "earlier_position": "",
                "raised_at": None if raised_at == line.site else raised_at,
                "age": shown_duration(age_ns / count) if (age_ns := ended_ns[failure.leaf, failure.line]) else "",
                "callers": own_callers(line),
                "source": excerpt(line),
                "may_have_source": line.site.file.endswith(".py"),
                "is_wanted": line.is_at(page.given.get("line", "")),
                "count": shown_number(count),
                "share": shown_share(count, stats.histogram.calls),
                "is_new": earlier.mean_or_none(Measure.FAILURES) is not None
                and (failure.leaf.function, failure.line.function) not in known,
            }
        )
    return sorted(rows, key=lambda row: not row["is_wanted"])
