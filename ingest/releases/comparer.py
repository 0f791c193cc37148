"""Compares two selections by function. If calls are counted, also compares each route's or task's cost per call."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final, Protocol

import numpy as np

from ingest.profiles.calls import QUERIES, WHOLE_SERVICE, Handler
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.stacks.columns import Labels
from ingest.querier.observations import INSTANCE_LABELS, first_step_ms, refined_step_ms
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryRejectedError, QueryResult, Selection
from ingest.releases.analysis.comparison import Comparison, ComparisonVerdict
from ingest.releases.analysis.counted import HandlerShares, with_handlers
from ingest.releases.analysis.per_call import CallSide, CallTotals, HandlerChange, handler_changes
from ingest.releases.analysis.permutation_test import F64
from ingest.releases.analysis.query_source import query_source
from ingest.releases.calls.counts import CallCounts, CallSource, CountedCalls

#: Maximum number of handlers whose additional queries are traced to a line. Each takes two queries.
_MOST_TRACED: Final = 3


class Comparer(Protocol):
    """Compares two selections. A plain :class:`Querier` implements this by comparing functions only."""

    def compare(self, left: Selection, right: Selection, smallest_change: float) -> QueryResult[Comparison]:
        """See :meth:`Querier.compare`."""


class PerCallComparer:
    """Compares the cost per call of routes and tasks, in addition to functions. Thread-safe."""

    def __init__(self, querier: Querier, counts: CallCounts) -> None:
        self._querier = querier
        self._counts = counts

    def compare(self, left: Selection, right: Selection, smallest_change: float) -> QueryResult[Comparison]:
        """Return the handlers and functions that changed. Raises QueryRejectedError and UnavailableError."""
        by_function = self._querier.compare(left, right, smallest_change)
        found, cpu = by_function.value, right.profile_type
        if cpu is None or not cpu.is_cpu_time or found.verdict is ComparisonVerdict.UNSURE:
            return by_function
        results: list[QueryResult[Any]] = [by_function]
        try:
            found = self._per_call(found, (left, right), cpu, smallest_change, results)
        except QueryRejectedError as error:
            found = replace(found, why_not_per_call=str(error))
        return QueryResult(found, together([one.sources for one in results]), by_function.profiles)

    def _per_call(
        self,
        found: Comparison,
        selections: Sequence[Selection],
        cpu: ProfileType,
        smallest_change: float,
        results: list[QueryResult[Any]],
    ) -> Comparison:
        """Add the changes per call to ``found``. The result of each query is appended to ``results``."""
        counted = []
        for sel in selections:
            results.append(result := self._counted(sel))
            if result.value.source is CallSource.NONE:
                return replace(found, why_not_per_call=result.value.problem)
            counted.append(result.value)
        changes = changes_per_call(counted[0], counted[1], cpu, smallest_change)
        if changes is None:
            return replace(found, why_not_per_call="No route or task has enough calls on both sides.")
        traced = [self._traced(one, selections, results) for one in changes[:_MOST_TRACED]]
        shares = _handler_shares(counted, cpu)
        return with_handlers(found, (*traced, *changes[_MOST_TRACED:]), shares, smallest_change)

    def _counted(self, sel: Selection) -> QueryResult[CountedCalls]:
        step_ms = first_step_ms(*self._querier.bounds(sel))
        result = self._counts.of(sel, step_ms, also=(QUERIES,))
        filled = np.count_nonzero(sum(one.calls for one in result.value.series))
        if (finer_ms := refined_step_ms(step_ms, int(filled))) < step_ms / 2:
            return self._counts.of(sel, finer_ms, also=(QUERIES,))
        return result

    def _traced(
        self, change: HandlerChange, selections: Sequence[Selection], results: list[QueryResult[Any]]
    ) -> HandlerChange:
        if change.query_sign <= 0:
            return change
        left, right = (
            self._querier.merge_by_location(
                replace(sel, matchers=(*sel.matchers, *change.handler.matchers), profile_type=QUERIES)
            )
            for sel in selections
        )
        results += (left, right)
        return replace(
            change, query_source=query_source(left.value, change.left.calls, right.value, change.right.calls)
        )


def changes_per_call(
    left: CountedCalls, right: CountedCalls, cpu: ProfileType, smallest_change: float
) -> tuple[HandlerChange, ...] | None:
    """Return the handlers whose cost per call changed significantly, or None if there are too few calls to tell."""
    handlers = sorted({one.handler for side in (left, right) for one in side.series if one.handler is not None})
    # Only a profiler that counts calls counts queries. Without any, it sends no profile of them.
    has_queries = left.source is right.source is CallSource.PROFILE
    before, after = (_call_side(side, handlers, cpu, has_queries) for side in (left, right))
    return handler_changes(handlers, before, after, smallest_change)


def _handler_shares(counted: Sequence[CountedCalls], cpu: ProfileType) -> HandlerShares | None:
    totals: dict[Handler | None, F64] = defaultdict(lambda: np.zeros(2))
    for at, side in enumerate(counted):
        for one in side.series:
            totals[one.handler][at] += np.sum(one.values.get(cpu, 0.0))
    if WHOLE_SERVICE in totals:
        return None
    shares = np.array([total for handler, total in totals.items() if handler is not None]) / sum(totals.values())
    return HandlerShares(*shares.T)


def _call_side(counted: CountedCalls, handlers: Sequence[Handler], cpu: ProfileType, has_queries: bool) -> CallSide:
    """Sum all series by step and by instance, using only the steps that have call counts."""
    column = {one: at for at, one in enumerate(handlers)}
    nothing = np.zeros(counted.steps)
    steps = np.zeros((3, counted.steps, len(handlers)))
    instances: dict[Labels, F64] = {}
    whole_ns = 0.0
    for one in counted.series:
        queries = one.values.get(QUERIES, nothing) if has_queries else nothing
        lines = np.array([one.calls, one.values.get(cpu, nothing), queries]) * one.covered
        whole_ns += lines[1].sum()
        if one.handler is not None:
            instance = tuple(pair for pair in one.process if pair[0] in INSTANCE_LABELS)
            steps[:, :, column[one.handler]] += lines
            instances.setdefault(instance, np.zeros((3, len(handlers))))[:, column[one.handler]] += lines.sum(axis=1)
    by_instance = np.reshape(list(instances.values()), (len(instances), 3, len(handlers))).swapaxes(0, 1)
    return CallSide(CallTotals(*steps), CallTotals(*by_instance), whole_ns)
