"""Integrates the rows of a head or block over time.

A gauge profile is weighted by its *hold*, the interval for which its values are valid. Other profiles are weighted by
their duration. See :mod:`ingest.profiles.gauges` for the definition, and :mod:`ingest.querier.time_weights` for the
corresponding code in the querier.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.coverage import Coverage, ranges, union_by_key
from ingest.profiles.gauges import (
    NEIGHBOURS,
    distinct_timestamps,
    duration_ends,
    has_merged_senders,
    validity_ends,
    with_unmarked_samples,
)
from ingest.profiles.stacks.columns import I64, Labels
from ingest.query_executor.messages import (
    IntegralReply,
    PartSelection,
    ReadRequest,
    TimestampsReply,
    TimeWeighting,
    f64_bytes,
    i64_bytes,
    i64_column,
    u64_bytes,
    u64_column,
)
from ingest.query_executor.series_limit import check_series
from ingest.query_executor.timeline import steps_of
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.parts.grouping import group_rows
from ingest.storage.parts.part import Rows, RowSource
from ingest.storage.parts.series_table import group_rows_by
from ingest.storage.parts.weighting import have_sessions, processes
from phlareweb.common.time_units import NS_PER_MS

#: Maximum number of (row, step) pairs that are computed at once. Each pair takes about 64 bytes.
_MAX_CELLS: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class TimedRows:
    """Rows of a part, each with the time interval that it covers within the queried range. No interval is empty."""

    rows: Rows
    start_ns: I64
    end_ns: I64  #: exclusive
    unit_ns: I64  #: the time that has a weight of 1: a nanosecond for a gauge, the duration for a sum
    has_merged_senders: bool = False  #: see :func:`ingest.profiles.gauges.has_merged_senders`

    @property
    def weights(self) -> NDArray[np.float64]:
        """The time weight of each row for the queried range as a whole."""
        return (self.end_ns - self.start_ns) / self.unit_ns

    def take(self, index: I64) -> TimedRows:
        """Return the rows at these ascending indexes."""
        intervals = self.start_ns[index], self.end_ns[index], self.unit_ns[index]
        return TimedRows(self.rows.take(index), *intervals, self.has_merged_senders)


def timed_rows(
    request: ReadRequest, weighting: TimeWeighting, selection: PartSelection, part: RowSource, rows: Rows
) -> TimedRows:
    """Return the ``rows`` that cover some of the request's time range, with the interval that each row covers.

    ``selection`` provides the timestamps of neighbouring profiles in other parts.
    """
    process = processes(part, rows.series)
    if weighting.is_gauge:
        process = with_unmarked_samples(process, rows.time_ns, rows.series.astype(np.int64), part.series.labels)
    duration_ns = part.durations(rows.row_index)
    neighbour_ns = i64_column(selection.neighbour_time_ns)
    with_neighbours = (
        np.concatenate((process, u64_column(selection.neighbour_process))),
        np.concatenate((rows.time_ns, neighbour_ns)),
        np.concatenate((duration_ns, np.zeros(len(neighbour_ns), np.int64))),
    )
    start_ns, unit_ns = rows.time_ns, np.ones(len(rows), np.int64)
    if weighting.is_gauge:
        has_session = np.concatenate((have_sessions(part, rows.series), np.zeros(len(neighbour_ns), np.bool_)))
        end_ns = validity_ends(*with_neighbours, has_session, weighting.now_ns)[: len(rows)]
    else:
        end_ns = duration_ends(*with_neighbours, weighting.now_ns)[: len(rows)]
        # A step includes its last millisecond, but a profile that starts in that millisecond has not accumulated any
        # value yet.
        delay_ns = np.where(duration_ns > 0, np.minimum(NS_PER_MS, 2**63 - 1 - np.maximum(end_ns, 0)), 0)
        start_ns, end_ns, unit_ns = start_ns + delay_ns, end_ns + delay_ns, np.maximum(duration_ns, 1)
    start_ns, end_ns = np.maximum(start_ns, request.start_ns), np.minimum(end_ns, request.end_ns)
    in_range = np.flatnonzero(start_ns < end_ns)
    is_merged = weighting.is_gauge and has_merged_senders(
        process[in_range], rows.time_ns[in_range], duration_ns[in_range]
    )
    return TimedRows(rows, start_ns, end_ns, unit_ns, is_merged).take(in_range)


def timestamps_of(selection: PartSelection, part: RowSource, rows: Rows) -> TimestampsReply:
    """Return the first two and the last two timestamps of each process in ``rows``.

    If a process's profiles in this part alternate in time with its profiles in another part, all of its timestamps are
    returned.
    """
    process, time_ns, _ = distinct_timestamps(processes(part, rows.series), rows.time_ns)
    is_inner = np.zeros(len(process), np.bool_)
    is_inner[NEIGHBOURS:-NEIGHBOURS] = process[: -2 * NEIGHBOURS] == process[2 * NEIGHBOURS :]
    is_wanted = ~is_inner | np.isin(process, u64_column(selection.interleaved))
    return TimestampsReply(u64_bytes(process[is_wanted]), i64_bytes(time_ns[is_wanted]))


class IntegralTimeline:
    """Accumulates the time integrals of a timeline, by label group and step, one part at a time. Not thread-safe."""

    def __init__(self, request: ReadRequest) -> None:
        self._request = request
        self._groups: dict[Labels, int] = {}
        nothing = np.zeros(0, np.int64)
        self._integrals: tuple[I64, I64, NDArray[np.float64]] = (nothing, nothing, np.zeros(0))  # group, step, value
        self._covered: tuple[I64, I64, I64] = (nothing, nothing, nothing)  # group, start, end

    def add(self, part: RowSource, timed: TimedRows, total: I64) -> None:
        """Add rows of a part, given the total of each row.

        A row whose total is 0 adds no value, but its interval still counts as covered by a profile.
        """
        request = self._request
        groups, of_row = group_rows_by(part.series, timed.rows.series, request.labels)
        group = np.array([self._groups.setdefault(key, len(self._groups)) for key in groups], np.int64)[of_row]
        check_series(request, self._groups)
        first = steps_of(timed.start_ns, request.origin_ns, request.step_ns)
        count = steps_of(timed.end_ns - 1, request.origin_ns, request.step_ns) - first + 1
        count[total == 0] = 0
        length_ns = timed.end_ns - timed.start_ns
        lead_ns = timed.start_ns - (request.origin_ns + (first - 1) * request.step_ns + NS_PER_MS)
        for batch in _batches(count):
            row, step = ranges(first[batch], count[batch])
            row += batch.start
            since_ns = (step - first[row]) * request.step_ns - lead_ns[row]
            overlap_ns = np.minimum(since_ns + request.step_ns, length_ns[row]) - np.maximum(since_ns, 0)
            more = group[row], step, total[row] * (overlap_ns / timed.unit_ns[row])
            columns: list[Any] = [np.concatenate(pair) for pair in zip(self._integrals, more, strict=True)]
            self._integrals = _summed(*columns)
        covered = group, timed.start_ns, timed.end_ns
        self._covered = union_by_key(*map(np.concatenate, zip(self._covered, covered, strict=True)))

    def replies(self) -> list[IntegralReply]:
        """Return the integrals of each group, ordered by its labels."""
        (group, step, value), (covered_group, start_ns, end_ns) = self._integrals, self._covered
        numbers = np.arange(len(self._groups) + 1)
        steps, covered = np.searchsorted(group, numbers), np.searchsorted(covered_group, numbers)
        replies = []
        for labels, number in sorted(self._groups.items()):
            check_wanted()
            own, intervals = slice(*steps[number : number + 2]), slice(*covered[number : number + 2])
            coverage = Coverage(start_ns[intervals], end_ns[intervals]).to_bytes()
            replies.append(IntegralReply(list(labels), i64_bytes(step[own]), f64_bytes(value[own]), coverage))
        return replies


def _batches(count: I64) -> Iterator[slice]:
    """Divide rows into batches. The rows of each batch together span about ``_MAX_CELLS`` steps.

    ``count`` has the number of steps that each row spans.
    """
    ends = np.cumsum(count)
    first = 0
    while first < len(ends):
        before = int(ends[first - 1]) if first else 0
        end = max(first + 1, int(np.searchsorted(ends, before + _MAX_CELLS, side="right")))
        yield slice(first, end)
        first = end


def _summed(group: I64, step: I64, value: NDArray[np.float64]) -> tuple[I64, I64, NDArray[np.float64]]:
    """Sum the values with the same group and step. The result is ordered by group, then by step."""
    member, cell = group_rows((group, step - step.min(initial=0)), len(group))
    return group[member], step[member], np.bincount(cell, value, len(member)).astype(np.float64, copy=False)
