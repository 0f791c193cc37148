"""Gives the verdict on a release. Pages, reports, notifications, MCP and ``phlare compare`` all get it from here."""

from collections.abc import Sequence
from dataclasses import replace
from threading import get_ident
from typing import Final, Protocol

from ingest.insights.calls.reader import CallReader
from ingest.insights.releases.analysis.call_changes import CallComparison
from ingest.insights.releases.analysis.comparison import UNDECIDED, Comparison, ComparisonVerdict
from ingest.insights.releases.analysis.counted import with_calls, with_doubt
from ingest.insights.releases.analysis.profilers import MOVED_WAITS
from ingest.insights.releases.analysis.script_runs import run_ratio
from ingest.insights.releases.analysis.thresholds import CLEAR_FACTOR, MIN_UNDECIDED_BYTES
from ingest.insights.releases.call_comparer import runs_by_script
from ingest.insights.releases.crashes import with_crashes
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.insights.releases.packages import with_upgrades
from ingest.insights.releases.pair_reader import PairReader
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.shared_reads import read_once
from ingest.querier.types import QueryRejectedError, QueryResult, Selection
from phlareweb.common.profiles.call_types import BACKLOG_WALL, SAMPLED_WALL, THREAD_STATES, WALL_TIME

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
        pair, is_cpu_time = self._pair(left, right), right.profile_type.is_cpu_time
        log, packages, sides = pair.log, pair.packages, pair.narrowed if is_cpu_time else [left, right]
        by_function = self._functions.compare(sides[0], sides[1], smallest_change)
        if not is_cpu_time and by_function.value.verdict is ComparisonVerdict.UNSURE and pair.narrowed != sides:
            retried = self._functions.compare(pair.narrowed[0], pair.narrowed[1], smallest_change)
            by_function = by_function if retried.value.verdict is ComparisonVerdict.UNSURE else retried
        if is_cpu_time and (ratio := self._run_ratio(by_function.value, sides, log)) is not None:
            by_function = self._functions.compare(sides[0], sides[1], smallest_change, run_ratio=ratio)
        comparison = log.value(by_function)
        if is_cpu_time:
            comparison = _with_memory(_with_calls(comparison, pair, smallest_change), pair)
        elif right.profile_type in _WALL_TYPES and comparison.findings and packages.profilers.have_moved_waits:
            comparison = _with_moved_waits(comparison)
        comparison = with_upgrades(self._querier, log, comparison, sides[1], packages.upgrades)
        comparison = with_crashes(self._querier, self._calls, log, comparison, left, right)
        return replace(log.result(comparison), profiles=by_function.profiles)

    def compare_calls(self, left: Selection, right: Selection, smallest_change: float) -> QueryResult[CallComparison]:
        """Return the same handlers as :meth:`compare`, without comparing functions. Both sides select CPU time."""
        pair = self._pair(left, right)
        calls = pair.call_comparer
        return pair.log.result(calls if isinstance(calls, CallComparison) else calls.compare(smallest_change))

    def _pair(self, left: Selection, right: Selection) -> PairReader:
        """Return a reader that only this thread uses, for as long as reads are shared."""
        key = PairReader, self._querier, left, right, get_ident()  # each caller may have a comparer of its own
        return read_once(key, lambda: PairReader(self._querier, self._calls, left, right))

    def _run_ratio(self, comparison: Comparison, sides: Sequence[Selection], log: QueryLog) -> float | None:
        """Return :func:`run_ratio`. Runs are read only if a function changed."""
        if not any(finding.is_certain for finding in comparison.findings):
            return None
        try:
            runs = [runs_by_script(self._querier, log, sel) for sel in sides]
        except QueryRejectedError:  # the comparison of functions is valid without runs
            return None
        return run_ratio(runs, (comparison.left.total, comparison.right.total))


def _with_calls(comparison: Comparison, pair: PairReader, smallest_change: float) -> Comparison:
    try:
        if isinstance(calls := pair.call_comparer, CallComparison):
            return _without_calls(comparison, calls.problem, calls.why_unsure)
        return with_calls(comparison, calls.compare(smallest_change), calls, smallest_change)
    except QueryRejectedError as error:
        return _without_calls(comparison, str(error), f"The calls were not compared: {error}")


def _with_memory(comparison: Comparison, pair: PairReader) -> Comparison:
    """Keep a comparison of CPU time from passing a release whose processes have multiplied in size.

    A decrease says nothing: the baseline's processes may only be older.
    """
    if comparison.handlers is None or not comparison.is_final:  # other profilers send no resident memory
        return comparison
    try:
        before, after = pair.process_bytes
    except QueryRejectedError:  # more processes than a query may return
        return replace(comparison, limits=(*comparison.limits, _NO_MEMORY))
    if not before or after < max(CLEAR_FACTOR * before, before + MIN_UNDECIDED_BYTES):
        return comparison
    return with_doubt(replace(comparison, undecided_memory=(before, after)), comparison.why_unsure or UNDECIDED)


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
