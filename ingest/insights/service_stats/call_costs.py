"""Computes the cost per call of a service's routes and tasks.

The result is either a table with the changes since the previous release, or the call count by which a flame graph is
divided to show values per call.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from ingest.insights.calls.cost_table import by_handler, by_route, cost_rows, summary_of, with_zeros
from ingest.insights.calls.denominator import Denominator, denominator_of
from ingest.insights.calls.notes import coverage_notes, source_notes, total_cost
from ingest.insights.calls.reader import CallReader
from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.insights.calls.steps import PROFILE_MS, step_length_ms, with_profiles
from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange
from ingest.insights.releases.call_comparer import CallComparer
from ingest.insights.releases.detection import Release, Releases
from ingest.insights.releases.packages import Packages
from ingest.insights.releases.verdicts import SMALLEST_CHANGE
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.reader import ServiceReader
from ingest.insights.service_stats.services import ServiceSummary, common_period, read_services
from ingest.profiles.calls import CALL_LABELS, WHOLE_SERVICE, Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection, SourceReport
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.rows import CostVerdict, HandlerCost, ReleaseCosts, is_rough
from phlareweb.common.text.units import quantity

#: Steps per range.
_STEPS: Final = 60


@dataclass(frozen=True, slots=True)
class CallTable:
    """The costs per call of one service."""

    source: CallSource
    start_ms: int  #: the range with profiles, which may be shorter than the requested one
    end_ms: int
    rows: tuple[HandlerCost, ...] = ()  #: most CPU time first
    cpu_ns: float = 0.0  #: all CPU time of the selection
    outside_ns: float = 0.0  #: CPU time outside any call
    release: Release | None = None  #: the latest release that began in the range
    notes: tuple[str, ...] = ()  #: what the figures leave out, or why there are none


class CallCosts:
    """Computes costs per call. Thread-safe. All methods raise QueryRejectedError and UnavailableError."""

    def __init__(self, querier: Querier, calls: CallReader, releases: Releases) -> None:
        self._querier = querier
        self._calls = calls
        self._releases = releases

    def table(self, sel: Selection, release_label: str, by_method: bool = True) -> QueryResult[CallTable]:
        """Return the cost-per-call table. ``sel`` must select the CPU time of one service.

        Without ``by_method``, each route has one row.
        """
        log, sel = QueryLog(), aligned(sel)
        services, by = self._read_services(sel, release_label, log), (release_label,) if release_label else ()
        counted = with_zeros(self._read_counts(sel, services, by, list(Measure), log))
        if counted.source is CallSource.NONE:
            return log.result(CallTable(counted.source, counted.start_ms, counted.end_ms, notes=(counted.problem,)))
        table = CallTable(
            counted.source,
            counted.start_ms,
            counted.end_ms,
            rows=cost_rows(counted if by_method else by_route(counted), _period(services, counted)),
            cpu_ns=total_cost(counted.series),
            outside_ns=total_cost(line for line in counted.series if line.handler is None),
            notes=(*source_notes(counted), *coverage_notes(counted)),
        )
        if release_label and counted.series:
            sel = replace(sel, start_ms=counted.start_ms, end_ms=counted.end_ms)
            of_process = tuple(
                matcher for matcher in sel.matchers if matcher.name in (*counted.process_labels, release_label)
            )
            if releases := log.value(self._releases.of(replace(sel, matchers=of_process), release_label)):
                table = self._with_release(table, sel, counted, release_label, releases[-1], by_method, log)
        return log.result(table)

    def denominator(self, sel: Selection) -> QueryResult[Denominator]:
        """Return the number of calls to divide a selection's values by."""
        if sel.is_gauge:
            note = "This profile type measures an amount in use, so it cannot be divided by calls."
            return QueryResult(Denominator(None, sel, (note,)), SourceReport(), 0)
        log = QueryLog()
        is_cpu_time = sel.profile_type is not None and sel.profile_type.is_cpu_time
        services = self._read_services(sel, "", log) if is_cpu_time else []
        return log.result(denominator_of(self._read_counts(sel, services, (), (), log), sel))

    def _read_services(self, sel: Selection, release_label: str, log: QueryLog) -> list[ServiceSummary]:
        """Return the services of a selection. Selecting a route does not shorten their periods."""
        reader = ServiceReader(self._querier, release_label, log=log)
        matchers = tuple(matcher for matcher in sel.matchers if matcher.name not in CALL_LABELS)
        whole = aligned(reader.bounded(replace(sel, matchers=matchers, profile_type=None)))
        return read_services(reader, whole, with_memory=False)

    def _read_counts(
        self,
        sel: Selection,
        services: Sequence[ServiceSummary],
        by: Sequence[str],
        measures: Sequence[Measure],
        log: QueryLog,
    ) -> CountedCalls:
        """Read the call counts of a selection.

        For CPU time, only the part of the range with profiles or runs is read, so that the steps are short.
        Other profile types can have gaps while calls continue, so for them the whole range is read.
        """
        start_ms, end_ms = self._querier.bounds(sel)
        sel = replace(sel, start_ms=start_ms, end_ms=end_ms)
        if sel.profile_type is not None and sel.profile_type.is_cpu_time:
            sel = replace(log.value(with_profiles(self._querier, _of_service(sel))), matchers=sel.matchers)
            for service in services:
                sel = service.script.covering(sel)
            sel = replace(sel, end_ms=min(sel.end_ms, end_ms))
        return log.value(self._calls.series(sel, step_length_ms(sel, _STEPS, PROFILE_MS), by, measures))

    def _with_release(
        self,
        table: CallTable,
        sel: Selection,
        counted: CountedCalls,
        label: str,
        release: Release,
        by_method: bool,
        log: QueryLog,
    ) -> CallTable:
        """Add each handler's costs before and after ``release``, with the verdict."""
        sides, selections = [], []
        for value in (release.before, release.value):
            series = tuple(line for line in counted.series if label_value(line.process, label) == value)
            filled = np.flatnonzero(sum(line.totals.calls for line in series))
            if not len(filled):
                return replace(table, release=release)
            start_ms, end_ms = int(counted.edges_ms[filled[0]]), int(counted.edges_ms[filled[-1] + 1]) - 1
            matchers = (*sel.matchers, Matcher(label, "=", value))
            sides.append(replace(counted, series=series))
            selections.append(replace(sel, matchers=matchers, start_ms=start_ms, end_ms=end_ms))
        packages = Packages(self._querier, log, *selections)
        comparer = CallComparer(self._querier, self._calls, log, selections, sides, packages, by_method)
        sides = sides if by_method else list(map(by_route, sides))
        changes, notes = _changes(sides, comparer.compare(SMALLEST_CHANGE, finds_causes=False))
        rows = tuple(replace(row, change=changes.get(Handler(*row.key))) for row in table.rows)
        return replace(table, rows=rows, release=release, notes=(*table.notes, *notes))


def _period(services: Sequence[ServiceSummary], counted: CountedCalls) -> tuple[int, int]:
    """Return the time in which the counted calls were made. A metric is read for exactly the counted steps."""
    if counted.source is CallSource.PROFILE and services:
        return common_period(services)
    return counted.start_ms, counted.end_ms + 1


def _of_service(sel: Selection) -> Selection:
    return replace(sel, matchers=tuple(matcher for matcher in sel.matchers if matcher.name == LABEL_SERVICE_NAME))


def _changes(
    sides: Sequence[CountedCalls], compared: CallComparison
) -> tuple[dict[Handler, ReleaseCosts], tuple[str, ...]]:
    """Return each handler's cost per call on both sides, and any notes for the user.

    Only handlers that were called in both releases are included. A note is added if the handlers without a significant
    change of their own changed significantly as a group.
    """
    left, right = sides
    significant = {change.handler: change for change in compared.changes or ()}
    skipped = {handler for handler, *_ in (*compared.not_compared, *compared.undecided)}
    earlier, costs = by_handler(left.series), {}
    for handler, series in by_handler(right.series).items():
        before, after = summary_of(earlier.get(handler, ())), summary_of(series)
        if handler is not None and before.calls and after.calls:
            change = significant.pop(handler, None)
            is_uncertain = change is None and (handler in skipped or (is_rough(before) and is_rough(after)))
            verdict = CostVerdict.TOO_FEW_SAMPLES if is_uncertain else _verdict(change)
            grown = tuple(measure for measure, sign in change.signs.items() if sign > 0) if change else ()
            costs[handler] = ReleaseCosts(before, after, verdict, grown)
    common = significant.get(WHOLE_SERVICE)
    if common is None or Measure.CPU not in common.sizes:
        return costs, ()
    means = (quantity(round(side.mean(Measure.CPU)), "nanoseconds") for side in (common.left, common.right))
    note = (
        "Some routes and tasks did not change significantly one by one. Combined, they are {}: from {} to {} per call."
    )
    return costs, (note.format(_verdict(common), *means),)


def _verdict(change: HandlerChange | None) -> CostVerdict:
    if change is None:
        return CostVerdict.NOT_SIGNIFICANT
    return CostVerdict.SLOWER if change.is_worse else CostVerdict.FASTER
