"""Reads the totals of calls by service, release, handler and time, for tables and charts."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple, TypeVar

from ingest.profiles.calls import (
    BUCKET_CALLS,
    BUCKET_DURATION,
    CALL_DURATION,
    CALL_LABELS,
    CALLS,
    CPU_TIME,
    FAILURES,
    QUERIES,
    QUERY_DURATION,
    Handler,
    handler_of,
)
from ingest.profiles.durations import DurationBucket, DurationHistogram, bucket_bound_ns
from ingest.profiles.labels.labels import label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.stacks.columns import Labels
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryResult, Selection
from ingest.releases.queries import QueryLog

K = TypeVar("K")

#: The labels to group by in order to tell handlers apart.
HANDLER_LABELS: Final = tuple(sorted(CALL_LABELS))


class StatsKey(NamedTuple):
    """Identifies one entry of :func:`read_call_stats`."""

    values: tuple[str, ...]  #: of the labels ``by``
    handler: Handler | None  #: None for the work outside calls, or for everything if not grouped by handler
    step: int


@dataclass(frozen=True, slots=True)
class CallStats:
    """The totals of some calls."""

    calls: int = 0
    duration_ns: int = 0
    cpu_ns: int = 0
    queries: int = 0
    sql_ns: int = 0
    failures: int = 0
    #: Has only the calls of profilers that send durations. The same profilers count failures.
    histogram: DurationHistogram = field(default_factory=DurationHistogram)

    def __add__(self, other: CallStats) -> CallStats:
        return CallStats(
            self.calls + other.calls,
            self.duration_ns + other.duration_ns,
            self.cpu_ns + other.cpu_ns,
            self.queries + other.queries,
            self.sql_ns + other.sql_ns,
            self.failures + other.failures,
            self.histogram + other.histogram,
        )

    @property
    def failure_rate(self) -> float | None:
        """The fraction of the calls that failed, or None if the profiler does not count failures."""
        calls = self.histogram.calls
        return min(1.0, self.failures / calls) if calls else None


def read_call_stats(
    querier: Querier, sel: Selection, by: Sequence[str] = (), by_handler: bool = True, step_ms: int = 0
) -> QueryResult[dict[StatsKey, CallStats]]:
    """Return the non-empty totals of a selection. A ``step_ms`` of 0 makes the whole range one step.

    The selection's profile type, if set, is the type of the CPU time. Raises QueryRejectedError and UnavailableError.
    """
    log, group_by = QueryLog(), tuple(dict.fromkeys((*by, *HANDLER_LABELS * by_handler)))

    def read(kind: ProfileType, by_leaf: bool = False) -> Totals:
        step = step_ms or sel.end_ms - sel.start_ms + 1
        return log.value(querier.totals(replace(sel, profile_type=kind), step, group_by, by_leaf))

    kinds = CALLS, CALL_DURATION, sel.profile_type or CPU_TIME, QUERIES, QUERY_DURATION, FAILURES
    columns = [read(kind) for kind in kinds]
    counted = {handler_of(dict(labels)) for labels in columns[0].groups}

    def key_of(labels: Labels) -> tuple[tuple[str, ...], Handler | None]:
        handler = handler_of(dict(labels), counted) if by_handler else None
        return tuple(label_value(labels, name) for name in by), handler

    sums: list[Counter[StatsKey]] = [Counter() for _ in columns]
    for summed, totals in zip(sums, columns, strict=True):
        keys = [key_of(labels) for labels in totals.groups]
        for group, step, total in zip(totals.group.tolist(), totals.step.tolist(), totals.total.tolist(), strict=True):
            summed[StatsKey(*keys[group], step)] += total
    histograms = histograms_of(read(BUCKET_CALLS, by_leaf=True), read(BUCKET_DURATION, by_leaf=True), key_of)
    found = {}
    for key in dict.fromkeys(key for summed in sums for key in summed):
        calls, duration_ns, cpu_ns, queries, sql_ns, failures = (summed[key] for summed in sums)
        histogram = histograms.get(((key.values, key.handler), key.step), DurationHistogram())
        found[key] = CallStats(calls, duration_ns, cpu_ns, queries, sql_ns, failures, histogram)
    return log.result(found)


def histograms_of(calls: Totals, sums: Totals, key_of: Callable[[Labels], K]) -> dict[tuple[K, int], DurationHistogram]:
    """Return the histogram of each key and step, given the totals by leaf of both sample types of the buckets."""
    cells: dict[tuple[K, int], dict[int, list[int]]] = defaultdict(lambda: defaultdict(lambda: [0, 0]))
    for column, totals in enumerate((calls, sums)):
        keys, bounds = [key_of(labels) for labels in totals.groups], [bucket_bound_ns(leaf) for leaf in totals.leaves]
        rows = (one.tolist() for one in (totals.group, totals.step, totals.leaf, totals.total))
        for group, step, leaf, total in zip(*rows, strict=True):
            if (bound := bounds[leaf]) is not None:
                cells[keys[group], step][bound][column] += total
    return {
        key: DurationHistogram({bound: DurationBucket(*one) for bound, one in buckets.items() if one[0]})
        for key, buckets in cells.items()
    }
