"""Reads the routes and tasks of a service beside its baseline."""

from dataclasses import replace
from typing import Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.process_state.runs import ScriptRun
from ingest.insights.releases.packages import VersionChanges, read_version_changes
from ingest.insights.service_stats.line_queries import read_breakdown
from ingest.insights.service_stats.outliers import Outlier, read_outlier
from ingest.insights.service_stats.reader import narrowed
from ingest.insights.service_stats.scope import ComparedService
from ingest.insights.service_stats.services import ServiceSummary, with_calls
from ingest.profiles.calls import LABEL_METHOD, Handler
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.call_costs import CallBreakdown
from phlareweb.common.line_costs.costs import StackCost
from phlareweb.common.profiles.call_types import OUTGOING_CALLS

#: An endpoint's other measures come from its stacks.
ENDPOINT_MEASURES: Final = measures_of(MeasureKind.OUTCOME, MeasureKind.COUNT, MeasureKind.DURATION, MeasureKind.DELAY)


def total_durations(service: ServiceSummary, release: str) -> dict[Handler, float | None]:
    """Return the total duration of each handler, largest first. Streams and health checks come last, with None."""
    kinds = service.kinds()
    durations = {
        handler: summary.total(Measure.DURATION) if kinds.get(handler, CallKind.ORDINARY).has_latency else None
        for handler, summary in service.handlers(release).items()
    }
    return dict(sorted(durations.items(), key=lambda item: (item[1] is None, -(item[1] or 0), item[0])))


def baseline_handlers(compared: ComparedService) -> dict[Handler, CallSummary]:
    """Return the calls of each handler in the baseline. The service must have its calls by handler."""
    if compared.before is None:
        return {}
    earlier = compared.service
    if not compared.has_baseline_in_range:
        [earlier] = with_calls(compared.reader, compared.before, [earlier], by_handler=True)
    return earlier.handlers(compared.baseline_release)


def baseline_calls(
    compared: ComparedService, handler: Handler, in_range: CallSummary
) -> tuple[Selection | None, CallSummary]:
    """Return a handler's calls in the baseline, and their selection if there are any.

    ``in_range`` has them if the baseline is a release in the same range.
    """
    if compared.before is None:
        return None, CallSummary()

    def read(sel: Selection) -> CallSummary:
        reader, measures = compared.reader, compared.service.types.available_measures(ENDPOINT_MEASURES)
        return sum(reader.log.value(reader.calls.summaries(sel, measures)).values(), CallSummary())

    sel = narrowed(compared.before, *handler.exact_matchers)
    summary = in_range if compared.has_baseline_in_range else read(sel)
    if handler.method and not summary.calls:  # stored calls may have no method
        sel = narrowed(compared.before, *Handler(handler.label, handler.name).matchers, Matcher(LABEL_METHOD, "=", ""))
        summary = read(sel)
    return sel if summary.calls else None, summary


def breakdowns(
    compared: ComparedService, sel: Selection, summary: CallSummary, before: Selection | None, earlier: CallSummary
) -> tuple[CallBreakdown, CallBreakdown]:
    """Split the mean duration of a handler's calls, and of those in the baseline."""
    reader = compared.reader
    return reader.querier.both(
        lambda: read_breakdown(reader, sel, summary),
        lambda: read_breakdown(reader, before, earlier) if before else CallBreakdown(0, []),
    )


def run_costs(compared: ComparedService, run: ScriptRun) -> list[StackCost]:
    """Split the duration of a script's run."""
    has_outgoing = OUTGOING_CALLS in compared.service.types.every
    return read_breakdown(compared.reader, run.selection(compared.whole), run.summary, has_outgoing).costs


def run_changes(compared: ComparedService, run: ScriptRun, baseline: ScriptRun | None) -> VersionChanges:
    """Return whether the profiler makes the lines of two runs incomparable. Runs blame no upgrade of a package."""
    if baseline is None:
        return VersionChanges()
    reader = compared.reader
    left, right = (replace(side.selection(compared.whole), start_ms=side.start_ms) for side in (baseline, run))
    return read_version_changes(reader.querier, reader.log, left, right)._replace(upgrades=())


def slow_instance(compared: ComparedService, sel: Selection) -> Outlier | None:
    """Return the host, pod or region whose calls of a handler last longer than the others, if there is one."""
    reader, service = compared.reader, compared.service
    ran = replace(sel, start_ms=max(sel.start_ms, service.start_ms), end_ms=min(sel.end_ms, service.end_ms))
    return reader.log.value(read_outlier(reader.querier, ran))
