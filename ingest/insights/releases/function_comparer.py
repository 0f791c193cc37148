"""Compares two selections by the shares of their functions, and memory in use also by process."""

from dataclasses import replace
from typing import Final

from ingest.insights.releases.analysis.comparison import AlignedSides, Comparison, verdict_of
from ingest.insights.releases.analysis.memory import memory_change, responsible_function
from ingest.profiles.processes import process_matchers
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.step_series import StepSeries
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.shared_reads import read_once
from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, Selection
from phlareweb.common.profiles.process_state import RESIDENT

#: Number of steps per side.
_STEPS: Final = 120


class FunctionComparer:
    """Compares selections without regard to calls. Thread-safe."""

    def __init__(self, querier: Querier) -> None:
        self._querier = querier

    def compare(
        self,
        left: Selection,
        right: Selection,
        smallest_change: float,
        by_shares: bool = False,
        run_ratio: float | None = None,
    ) -> QueryResult[Comparison]:
        """Return the functions that changed between two selections, and identify the functions that caused the changes.

        Both selections must have the same tenants. Differences are tested for statistical significance. A change in a
        function's share is ignored if it is below ``smallest_change``. Whole profiles are compared, regardless of
        sample filters. Memory in use is also compared per process, in bytes. With ``by_shares``, only shares count.
        ``run_ratio`` is the factor by which the cost per run changed, if both sides are runs of one script.

        Raises QueryRejectedError and UnavailableError.
        """
        arguments = left, right, by_shares, run_ratio
        aligned = read_once((AlignedSides, self._querier, *arguments), lambda: self._align(*arguments))
        result = QueryResult(aligned.value.compare(smallest_change), aligned.sources, aligned.profiles)
        return result if by_shares else _with_memory_change(self._querier, left, right, result)

    def _align(
        self, left: Selection, right: Selection, by_shares: bool, run_ratio: float | None
    ) -> QueryResult[AlignedSides]:
        querier = self._querier
        before, after = querier.both(lambda: querier.comparison_side(left), lambda: querier.comparison_side(right))
        aligned = AlignedSides(before.value, after.value, by_shares, run_ratio)
        return QueryResult(aligned, together([before.sources, after.sources]), before.profiles + after.profiles)


def largest_process_bytes(querier: Querier, log: QueryLog, sel: Selection) -> int:
    """Return the most resident memory that a process of a selection had, or 0 if that is unknown."""
    processes = log.value(_processes(querier, replace(sel, profile_type=RESIDENT)))
    return round(max((float(process.values.max()) for process in processes), default=0))


def _with_memory_change(
    querier: Querier, left: Selection, right: Selection, compared: QueryResult[Comparison]
) -> QueryResult[Comparison]:
    """Add the per-process change in memory usage to a comparison. That change also determines the verdict.

    A comparison of any other profile type is returned unchanged.
    """
    if not (right.is_gauge and right.profile_type is not None and right.profile_type.sample_unit == "bytes"):
        return compared
    sides = [_processes(querier, sel) for sel in (left, right)]
    sources, comparison = [compared.sources, *(side.sources for side in sides)], compared.value
    if (change := memory_change(sides[0].value, sides[1].value)) is not None:
        before, after = _stacks(querier, left, change.baseline), _stacks(querier, right, change.labels)
        sources += before.sources, after.sources
        function = responsible_function(before.value, change.left_bytes, after.value, change.right_bytes)
        verdict = verdict_of(bool(change.grew), bool(change.shrank))
        comparison = replace(comparison, memory=replace(change, function=function), verdict=verdict, why_unsure="")
    return QueryResult(comparison, together(sources), compared.profiles)


def _processes(querier: Querier, sel: Selection) -> QueryResult[tuple[StepSeries, ...]]:
    start_ms, end_ms = querier.bounds(sel)
    step_ms = (end_ms - start_ms) // _STEPS
    # A point covers the step before its timestamp. The last step ends with the range, and no step begins before the
    # range.
    first_ms = end_ms - (_STEPS - 1) * step_ms
    return querier.process_series(replace(sel, start_ms=first_ms, end_ms=end_ms), max(step_ms, 1))


def _stacks(querier: Querier, sel: Selection, process: Labels) -> QueryResult[StackProfile]:
    return querier.merge_by_name(replace(sel, matchers=(*sel.matchers, *process_matchers([process]))), None)
