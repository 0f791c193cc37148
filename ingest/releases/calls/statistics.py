"""Reads the totals of calls by service, release, handler and time, for tables and charts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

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
from ingest.profiles.durations import DurationHistogram
from ingest.profiles.labels.labels import label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.stacks.columns import Labels
from ingest.querier.duration_histograms import histograms_of
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryResult, Selection
from ingest.releases.calls.steps import totals_by_type
from ingest.releases.queries import QueryLog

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
    querier: Querier,
    sel: Selection,
    by: Sequence[str] = (),
    by_handler: bool = True,
    step_ms: int = 0,
    skip: Container[ProfileType] = (),
) -> QueryResult[dict[StatsKey, CallStats]]:
    """Return the non-empty totals of a selection. A ``step_ms`` of 0 makes the whole range one step.

    The selection's profile type, if set, is the type of the CPU time. The types in ``skip`` are not read, and their
    totals are 0. Raises QueryRejectedError and UnavailableError.
    """
    log, group_by = QueryLog(), tuple(dict.fromkeys((*by, *HANDLER_LABELS * by_handler)))

    def read(*kinds: ProfileType, by_leaf: bool = False) -> list[Totals]:
        step, wanted = step_ms or sel.end_ms - sel.start_ms + 1, [one for one in kinds if one not in skip]
        found = log.value(totals_by_type(querier, sel, wanted, step, group_by, by_leaf)) if wanted else []
        return [found[wanted.index(one)] if one in wanted else Totals.together(()) for one in kinds]

    columns, buckets = querier.both(
        lambda: read(CALLS, CALL_DURATION, sel.profile_type or CPU_TIME, QUERIES, QUERY_DURATION, FAILURES),
        lambda: read(BUCKET_CALLS, BUCKET_DURATION, by_leaf=True),
    )
    counted = {handler_of(dict(labels)) for labels in columns[0].groups}

    def key_of(labels: Labels) -> tuple[tuple[str, ...], Handler | None]:
        handler = handler_of(dict(labels), counted) if by_handler else None
        return tuple(label_value(labels, name) for name in by), handler

    sums: list[Counter[StatsKey]] = [Counter() for _ in columns]
    for summed, totals in zip(sums, columns, strict=True):
        keys = [key_of(labels) for labels in totals.groups]
        for group, step, total in zip(totals.group.tolist(), totals.step.tolist(), totals.total.tolist(), strict=True):
            values, handler = keys[group]
            summed[StatsKey(values, handler, step)] += total
    histograms = histograms_of(buckets[0], buckets[1], key_of)
    found = {}
    for key in dict.fromkeys(key for summed in sums for key in summed):
        calls, duration_ns, cpu_ns, queries, sql_ns, failures = (summed[key] for summed in sums)
        histogram = histograms.get(((key.values, key.handler), key.step), DurationHistogram())
        found[key] = CallStats(calls, duration_ns, cpu_ns, queries, sql_ns, failures, histogram)
    return log.result(found)
