"""Computes the cost per call of a service's routes and tasks.

The result is either a table, or the call count by which a flame graph is divided to show values per call.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from ingest.profiles.call_rows import CostVerdict, HandlerCost, PerCall, ReleaseCosts
from ingest.profiles.calls import CALL_DURATION, QUERIES, WHOLE_SERVICE, Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.promql.series import F64
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection, SourceReport
from ingest.releases.analysis.call_changes import CallComparison, HandlerChange, Measure
from ingest.releases.call_comparer import COMPARED_TYPES, CallComparer
from ingest.releases.calls.counts import CallCounts, CallSeries, CallSource, CountedCalls
from ingest.releases.calls.coverage import Mask
from ingest.releases.calls.denominator import Denominator, denominator_of
from ingest.releases.calls.notes import coverage_notes, source_notes, total_of, uncovered_steps
from ingest.releases.calls.steps import PROFILE_MS, SHORT_PERIOD_MS, step_length_ms, with_profiles
from ingest.releases.detection import Release, Releases
from ingest.releases.notification import SMALLEST_CHANGE
from ingest.releases.queries import QueryLog
from ingest.text.units import quantity
from ingest.time_units import MS_PER_SECOND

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

    def __init__(self, querier: Querier, counts: CallCounts, releases: Releases) -> None:
        self._querier = querier
        self._counts = counts
        self._releases = releases

    def table(self, sel: Selection, release_label: str) -> QueryResult[CallTable]:
        """Return the cost-per-call table. ``sel`` must select the CPU time of one service."""
        assert sel.profile_type is not None
        log = QueryLog()
        counted = self._counted(sel, (release_label,) if release_label else (), COMPARED_TYPES, log)
        table = call_table(counted, sel.profile_type, self._period(sel, counted, log))
        if release_label and counted.series:
            sel = replace(sel, start_ms=counted.start_ms, end_ms=counted.end_ms)
            of_process = tuple(one for one in sel.matchers if one.name in (*counted.process_labels, release_label))
            if releases := log.value(self._releases.of(replace(sel, matchers=of_process), release_label)):
                table = self._with_release(table, sel, _with_zero_queries(counted), release_label, releases[-1], log)
        return log.result(table)

    def denominator(self, sel: Selection) -> QueryResult[Denominator]:
        """Return the number of calls to divide a selection's values by."""
        if sel.is_gauge:
            note = "This profile type measures an amount in use, so it cannot be divided by calls."
            return QueryResult(Denominator(None, sel, (note,)), SourceReport(), 0)
        log = QueryLog()
        return log.result(denominator_of(self._counted(sel, (), (), log), sel))

    def _counted(self, sel: Selection, by: Sequence[str], also: Sequence[ProfileType], log: QueryLog) -> CountedCalls:
        """Read the call counts of a selection.

        For CPU time, only the part of the range that has profiles is read, so that the steps are as short as possible.
        Other profile types can have gaps while calls continue, so for them the whole range is read.
        """
        start_ms, end_ms = self._querier.bounds(sel)
        sel = replace(sel, start_ms=start_ms, end_ms=end_ms)
        if sel.profile_type is not None and sel.profile_type.is_cpu_time:
            sel = replace(log.value(with_profiles(self._querier, _of_service(sel))), matchers=sel.matchers)
        return log.value(self._counts.of(sel, step_length_ms(sel, _STEPS, PROFILE_MS), by, also))

    def _period(self, sel: Selection, counted: CountedCalls, log: QueryLog) -> tuple[int, int]:
        """Return the start and the exclusive end of the time in which the counted calls were made."""
        estimate = counted.start_ms, counted.end_ms + 1
        if counted.source is not CallSource.PROFILE or estimate[1] - estimate[0] >= SHORT_PERIOD_MS:
            return estimate
        read = replace(_of_service(sel), start_ms=counted.start_ms, end_ms=counted.end_ms)
        return log.value(self._querier.periods(read, ())).get((), estimate)

    def _with_release(
        self, table: CallTable, sel: Selection, counted: CountedCalls, label: str, release: Release, log: QueryLog
    ) -> CallTable:
        """Add each handler's costs before and after ``release``, with the verdict."""
        assert sel.profile_type is not None
        sides, selections = [], []
        for value in (release.before, release.value):
            series = tuple(one for one in counted.series if label_value(one.process, label) == value)
            filled = np.flatnonzero(sum(one.calls for one in series))
            if not len(filled):
                return replace(table, release=release)
            start_ms, end_ms = int(counted.edges_ms[filled[0]]), int(counted.edges_ms[filled[-1] + 1]) - 1
            matchers = (*sel.matchers, Matcher(label, "=", value))
            sides.append(replace(counted, series=series))
            selections.append(replace(sel, matchers=matchers, start_ms=start_ms, end_ms=end_ms))
        comparer = CallComparer(self._querier, self._counts, log, selections, sides)
        changes, notes = _changes(sides, sel.profile_type, comparer.compare(SMALLEST_CHANGE, finds_causes=False))
        rows = tuple(replace(one, change=changes.get(Handler(*one.key))) for one in table.rows)
        return replace(table, rows=rows, release=release, notes=(*table.notes, *notes))


def _of_service(sel: Selection) -> Selection:
    return replace(sel, matchers=tuple(one for one in sel.matchers if one.name == LABEL_SERVICE_NAME))


def call_table(counted: CountedCalls, cpu: ProfileType, period: tuple[int, int]) -> CallTable:
    """Build the cost-per-call table by summing the series of each handler. Rates are averages over ``period``."""
    table = CallTable(counted.source, counted.start_ms, counted.end_ms)
    if counted.source is CallSource.NONE:
        return replace(table, notes=(counted.problem,))
    counted = _with_zero_queries(counted)
    by_handler = _by_handler(counted.series)
    lengths_ms = np.diff([period[0], *counted.edges_ms[1:-1].clip(*period), period[1]])
    is_whole = ~uncovered_steps(counted.series, cpu, counted.steps)
    rows = []
    for handler, series in by_handler.items():
        if handler is None:
            continue
        # A process that counts no calls may have run any handler, even in a step in which that one was not sampled.
        calls, seconds = sum(one.calls[is_whole].sum() for one in series), lengths_ms[is_whole].sum() / MS_PER_SECOND
        per_second = float(calls / seconds) if seconds else None
        rows.append(
            HandlerCost(
                handler.label,
                handler.name,
                per_second,
                _per_call(series, cpu),
                total_of(series, cpu),
                None,
                handler.method,
                handler.variant,
            )
        )
    return replace(
        table,
        rows=tuple(sorted(rows, key=lambda row: (-row.cpu_ns, -row.per_call.calls, row.label, row.name))),
        cpu_ns=total_of(counted.series, cpu),
        outside_ns=total_of(by_handler.get(None, ()), cpu),
        notes=(*source_notes(counted), *coverage_notes(counted, cpu)),
    )


def _with_zero_queries(counted: CountedCalls) -> CountedCalls:
    """Fill in zeros for processes that sent no database query counts, provided that another process sent such counts.

    A profiler that reports call durations also counts queries, but it sends no query profile if the count is zero.
    """
    if not any(QUERIES in one.values for one in counted.series):
        return counted
    none = {QUERIES: np.zeros(counted.steps)}
    series = (
        replace(one, values={**none, **one.values}) if CALL_DURATION in one.values else one for one in counted.series
    )
    return replace(counted, series=tuple(series))


def _per_call(series: Sequence[CallSeries], cpu: ProfileType) -> PerCall:
    covered = np.array([one.covered for one in series])
    calls = _covered_sums([one.calls for one in series], covered)

    def mean(profile_type: ProfileType, *also_sent: ProfileType) -> float | None:
        types = {profile_type, *also_sent}
        sending = [at for at, one in enumerate(series) if one.values.keys() >= types]
        if not (count := calls[sending].sum()):
            return None
        return float(_covered_sums([series[at].values[profile_type] for at in sending], covered[sending]).sum() / count)

    duration_ns, busy_ns = mean(CALL_DURATION, cpu), mean(cpu, CALL_DURATION)
    # CPU time exceeds wall time if a call uses several threads, or by sampling error.
    wait_ns = None if duration_ns is None or busy_ns is None else max(0.0, duration_ns - busy_ns)
    return PerCall(float(calls.sum()), mean(cpu), wait_ns, mean(QUERIES))


def _covered_sums(lines: Sequence[F64], covered: Mask) -> F64:
    """Return the sum of each line over its covered steps."""
    sums: F64 = np.sum(lines, axis=1, where=covered) if lines else np.zeros(0)
    return sums


def _changes(
    sides: Sequence[CountedCalls], cpu: ProfileType, compared: CallComparison
) -> tuple[dict[Handler, ReleaseCosts], tuple[str, ...]]:
    """Return each handler's cost per call on both sides, and any notes for the user.

    Only handlers that were called in both releases are included. A note is added if the handlers without a significant
    change of their own changed significantly as a group.
    """
    left, right = sides
    significant = {one.handler: one for one in compared.changes or ()}
    skipped = {one.handler for one in compared.not_compared}
    earlier, found = _by_handler(left.series), {}
    for handler, series in _by_handler(right.series).items():
        before, after = _per_call(earlier.get(handler, ()), cpu), _per_call(series, cpu)
        if handler is not None and before.calls and after.calls:
            change = significant.pop(handler, None)
            is_rough = change is None and (handler in skipped or (before.is_rough and after.is_rough))
            found[handler] = ReleaseCosts(before, after, CostVerdict.TOO_FEW_SAMPLES if is_rough else _verdict(change))
    common = significant.get(WHOLE_SERVICE)
    if common is None or Measure.CPU not in common.sizes:
        return found, ()
    means = (quantity(round(one.cpu_ns), cpu.sample_unit) for one in (common.left, common.right))
    note = (
        "Some routes and tasks did not change significantly one by one. Combined, they are {}: from {} to {} per call."
    )
    return found, (note.format(_verdict(common), *means),)


def _verdict(change: HandlerChange | None) -> CostVerdict:
    if change is None:
        return CostVerdict.NOT_SIGNIFICANT
    return CostVerdict.SLOWER if change.is_worse else CostVerdict.FASTER


def _by_handler(series: Iterable[CallSeries]) -> dict[Handler | None, list[CallSeries]]:
    found: dict[Handler | None, list[CallSeries]] = {}
    for one in series:
        found.setdefault(one.handler, []).append(one)
    return found
