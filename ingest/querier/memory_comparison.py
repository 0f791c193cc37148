"""Extends a comparison of memory profiles with each process's change in memory usage."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, Protocol

from ingest.profiles.processes import process_matchers
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.step_series import StepSeries
from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, Selection
from ingest.releases.analysis.comparison import Comparison, verdict_of
from ingest.releases.analysis.memory import memory_change, responsible_function

#: Number of steps per side.
_STEPS: Final = 120


class _Queries(Protocol):
    def bounds(self, sel: Selection) -> tuple[int, int]: ...

    def process_series(self, sel: Selection, step_ms: int) -> QueryResult[tuple[StepSeries, ...]]: ...

    def merge_by_name(self, sel: Selection, max_nodes: int | None) -> QueryResult[StackProfile]: ...


def with_memory_change(
    querier: _Queries, left: Selection, right: Selection, compared: QueryResult[Comparison]
) -> QueryResult[Comparison]:
    """Add the per-process change in memory usage to a comparison. That change also determines the verdict.

    A comparison of any other profile type is returned unchanged. Raises QueryRejectedError and UnavailableError.
    """
    if not (right.is_gauge and right.profile_type is not None and right.profile_type.sample_unit == "bytes"):
        return compared
    sides = [_processes(querier, sel) for sel in (left, right)]
    sources, found = [compared.sources, *(side.sources for side in sides)], compared.value
    if (change := memory_change(sides[0].value, sides[1].value)) is not None:
        before, after = _stacks(querier, left, change.baseline), _stacks(querier, right, change.labels)
        sources += before.sources, after.sources
        function = responsible_function(before.value, change.left_bytes, after.value, change.right_bytes)
        verdict = verdict_of(bool(change.grew), bool(change.shrank))
        found = replace(found, memory=replace(change, function=function), verdict=verdict, why_unsure="")
    return QueryResult(found, together(sources), compared.profiles)


def _processes(querier: _Queries, sel: Selection) -> QueryResult[tuple[StepSeries, ...]]:
    start_ms, end_ms = querier.bounds(sel)
    step_ms = (end_ms - start_ms) // _STEPS
    # A point covers the step before its timestamp. The last step ends with the range, and no step begins before the
    # range.
    first_ms = end_ms - (_STEPS - 1) * step_ms
    return querier.process_series(replace(sel, start_ms=first_ms, end_ms=end_ms), max(step_ms, 1))


def _stacks(querier: _Queries, sel: Selection, process: Labels) -> QueryResult[StackProfile]:
    return querier.merge_by_name(replace(sel, matchers=(*sel.matchers, *process_matchers([process]))), None)
