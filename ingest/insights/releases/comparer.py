"""Gives the verdict on a release. Pages, reports, notifications, MCP and ``phlare compare`` all get it from here."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final, Protocol

import numpy as np

from ingest.insights.calls.reader import CallReader
from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.insights.calls.steps import step_length_ms, with_profiles
from ingest.insights.releases.analysis.call_changes import CallComparison
from ingest.insights.releases.analysis.comparison import UNDECIDED, Comparison, ComparisonVerdict
from ingest.insights.releases.analysis.counted import with_calls, with_doubt
from ingest.insights.releases.analysis.profilers import MOVED_WAITS
from ingest.insights.releases.analysis.script_runs import run_ratio
from ingest.insights.releases.analysis.thresholds import CLEAR_FACTOR, MIN_UNDECIDED_BYTES
from ingest.insights.releases.call_comparer import CallComparer, runs_by_script
from ingest.insights.releases.crashes import with_crashes
from ingest.insights.releases.function_comparer import FunctionComparer, largest_process_bytes
from ingest.insights.releases.packages import Packages, with_upgrades
from ingest.querier.observations import STEPS, refined_step_ms
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.shared_reads import read_once
from ingest.querier.types import QueryRejectedError, QueryResult, Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_types import BACKLOG_WALL, SAMPLED_WALL, THREAD_STATES, WALL_TIME
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.time_units import MS_PER_SECOND

#: Profiles that are closer in time than this count as one observation.
_MIN_STEP_MS: Final = 5 * MS_PER_SECOND
#: Read around the CPU profiles, because an upload with calls has no CPU profile if no sample fell into it.
_MARGIN_MS: Final = 60 * MS_PER_SECOND
#: Steps of the timeline that finds when a gauge has a value.
_SEARCH_STEPS: Final = 1000
_ONE_SIDED: Final = "Only one side has call counts, so its routes and tasks were not compared."
_NO_MEMORY: Final = "Memory was not compared, because its query exceeds a limit."
_WALL_TYPES: Final = (WALL_TIME, SAMPLED_WALL, BACKLOG_WALL, THREAD_STATES)


class Comparer(Protocol):
    """Compares two selections. A :class:`FunctionComparer` implements this by comparing functions only."""

    def compare(self, left: Selection, right: Selection, smallest_change: float) -> QueryResult[Comparison]:
        """See :meth:`FunctionComparer.compare`."""


class PerCallComparer:
    """Compares routes and tasks, in addition to functions.

    Thread-safe. All methods raise QueryRejectedError and UnavailableError.
    """

    def __init__(self, querier: Querier, calls: CallReader) -> None:
        self._querier = querier
        self._calls = calls
        self._functions = FunctionComparer(querier)

    def compare(self, left: Selection, right: Selection, smallest_change: float) -> QueryResult[Comparison]:
        """Return the handlers and functions that changed."""
        if right.profile_type is None:
            return self._functions.compare(left, right, smallest_change)
        log, is_cpu_time = QueryLog(), right.profile_type.is_cpu_time
        sides = [self._narrowed(sel, log) if is_cpu_time else sel for sel in (left, right)]
        by_function = self._functions.compare(sides[0], sides[1], smallest_change)
        if not is_cpu_time and by_function.value.verdict is ComparisonVerdict.UNSURE:
            narrowed = [self._narrowed(sel, log) for sel in sides]
            if narrowed != sides:
                retried = self._functions.compare(narrowed[0], narrowed[1], smallest_change)
                by_function = by_function if retried.value.verdict is ComparisonVerdict.UNSURE else retried
        if is_cpu_time and (ratio := self._run_ratio(by_function.value, sides, log)) is not None:
            by_function = self._functions.compare(sides[0], sides[1], smallest_change, run_ratio=ratio)
        comparison, packages = log.value(by_function), Packages(self._querier, log, left, right)
        if is_cpu_time:
            comparison = self._with_calls(comparison, sides, log, smallest_change, packages)
            comparison = self._with_memory(comparison, sides, log)
        elif right.profile_type in _WALL_TYPES and comparison.findings and packages.profilers.have_moved_waits:
            comparison = _with_moved_waits(comparison)
        comparison = with_upgrades(self._querier, log, comparison, sides[1], packages.upgrades)
        comparison = with_crashes(self._querier, self._calls, log, comparison, left, right)
        return replace(log.result(comparison), profiles=by_function.profiles)

    def compare_calls(self, left: Selection, right: Selection, smallest_change: float) -> QueryResult[CallComparison]:
        """Return the same handlers as :meth:`compare`, without comparing functions. Both sides select CPU time."""
        log = QueryLog()
        sides = [self._narrowed(sel, log) for sel in (left, right)]
        calls = self._call_comparer(sides, log, Packages(self._querier, log, left, right))
        if isinstance(calls, CallComparison):
            return log.result(calls)
        return log.result(calls.compare(smallest_change))

    def _with_calls(
        self,
        comparison: Comparison,
        sides: Sequence[Selection],
        log: QueryLog,
        smallest_change: float,
        packages: Packages,
    ) -> Comparison:
        try:
            if isinstance(calls := self._call_comparer(sides, log, packages), CallComparison):
                return _without_calls(comparison, calls.problem, calls.why_unsure)
            return with_calls(comparison, calls.compare(smallest_change), calls, smallest_change)
        except QueryRejectedError as error:
            return _without_calls(comparison, str(error), f"The calls were not compared: {error}")

    def _with_memory(self, comparison: Comparison, sides: Sequence[Selection], log: QueryLog) -> Comparison:
        """Keep a comparison of CPU time from passing a release whose processes have multiplied in size.

        A decrease says nothing: the baseline's processes may only be older.
        """
        if comparison.handlers is None or not comparison.is_final:  # other profilers send no resident memory
            return comparison
        try:
            before, after = (largest_process_bytes(self._querier, log, sel) for sel in sides)
        except QueryRejectedError:  # more processes than a query may return
            return replace(comparison, limits=(*comparison.limits, _NO_MEMORY))
        if not before or after < max(CLEAR_FACTOR * before, before + MIN_UNDECIDED_BYTES):
            return comparison
        return with_doubt(replace(comparison, undecided_memory=(before, after)), comparison.why_unsure or UNDECIDED)

    def _run_ratio(self, comparison: Comparison, sides: Sequence[Selection], log: QueryLog) -> float | None:
        """Return :func:`run_ratio`. Runs are read only if a function changed."""
        if not any(finding.is_certain for finding in comparison.findings):
            return None
        try:
            runs = [runs_by_script(self._querier, log, sel) for sel in sides]
        except QueryRejectedError:  # the comparison of functions is valid without runs
            return None
        return run_ratio(runs, (comparison.left.total, comparison.right.total))

    def _narrowed(self, sel: Selection, log: QueryLog) -> Selection:
        """Narrow a range to the time around its profiles, so that a short run in a long range has several steps."""
        start_ms, end_ms = self._querier.bounds(sel)
        filled = self._covered(sel, log) if sel.is_gauge else log.value(with_profiles(self._querier, sel))
        margin_ms = max(_MARGIN_MS, (STEPS * _MIN_STEP_MS - (filled.end_ms - filled.start_ms)) // 2)
        last_ms = min(end_ms, filled.end_ms + margin_ms)
        if last_ms < end_ms:  # a script's run is counted at its end, which may be long after its last CPU sample
            later = replace(sel, profile_type=RUNS, start_ms=last_ms, end_ms=end_ms)
            last_ms += int(log.value(self._querier.totals(later, 1, ())).step.max(initial=0))
        return replace(sel, start_ms=max(start_ms, filled.start_ms - margin_ms), end_ms=last_ms)

    def _covered(self, sel: Selection, log: QueryLog) -> Selection:
        """Narrow a gauge's range to the time in which it has a value, which leaves its averages unchanged.

        That time may begin before the first profile in the range, and ends long after the last one if they are sparse.
        """
        start_ms, end_ms = self._querier.bounds(sel)
        step_ms = max(1, (end_ms - start_ms) // _SEARCH_STEPS)
        lines = log.value(self._querier.select_series(sel, step_ms, (), None, True))
        if not lines:
            return replace(sel, start_ms=start_ms, end_ms=end_ms)
        # A point covers the step before its timestamp. The step after the last point may be covered in part.
        times_ms = lines[0].timestamps_ms
        covered = replace(
            sel, start_ms=max(start_ms, times_ms[0] - step_ms), end_ms=min(end_ms, times_ms[-1] + step_ms)
        )
        is_coarse = step_ms > _MIN_STEP_MS and covered.end_ms - covered.start_ms < STEPS * step_ms
        return self._covered(covered, log) if is_coarse else covered

    def _call_comparer(
        self, sides: Sequence[Selection], log: QueryLog, packages: Packages
    ) -> CallComparer | CallComparison:
        """Read the calls of both sides. If a side has none, return an empty comparison with the reason."""
        counted = self._querier.both(*(partial(self._count_calls, sel, log) for sel in sides))
        if (without := next((side for side in counted if side.source is CallSource.NONE), None)) is not None:
            is_one_sided = any(side.source is not CallSource.NONE for side in counted)
            return CallComparison(None, problem=without.problem, why_unsure=_ONE_SIDED if is_one_sided else "")
        return CallComparer(self._querier, self._calls, log, sides, counted, packages)

    def _count_calls(self, sel: Selection, log: QueryLog) -> CountedCalls:
        step_ms = step_length_ms(sel, STEPS, 1)
        counted = log.value(self._series(sel, step_ms))
        filled = int(np.count_nonzero(sum(line.totals.calls for line in counted.series)))
        if 2 * filled < counted.steps and (finer_ms := refined_step_ms(step_ms, filled)) < step_ms / 2:
            return log.value(self._series(sel, finer_ms))
        return counted

    def _series(self, sel: Selection, step_ms: int) -> QueryResult[CountedCalls]:
        """The check for releases compares the same sides twice, with different smallest changes."""
        return read_once((self, sel, step_ms), lambda: self._calls.series(sel, step_ms, measures=list(Measure)))


def _without_calls(comparison: Comparison, problem: str, why_unsure: str) -> Comparison:
    """Say why calls were not compared. If there are calls, equal shares of functions do not make the sides equal."""
    comparison = replace(comparison, why_not_per_call=problem)
    return with_doubt(comparison, why_unsure) if comparison.verdict is ComparisonVerdict.EQUAL else comparison


def _with_moved_waits(comparison: Comparison) -> Comparison:
    """Withdraw a verdict on the shares of wall time, which the profiler's upgrade alone can change."""
    if comparison.verdict in (ComparisonVerdict.EQUAL, ComparisonVerdict.UNSURE):
        return comparison
    findings = tuple(replace(finding, is_certain=False, is_cause=False) for finding in comparison.findings)
    return replace(comparison, verdict=ComparisonVerdict.UNSURE, findings=findings, moved=(), why_unsure=MOVED_WAITS)
