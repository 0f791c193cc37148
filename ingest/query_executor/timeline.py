"""Aggregates rows over time by label group and cell. The largest value of each cell is its exemplar.

A cell is a time step, or one value bucket of a step. Rows are added part by part, and only one entry per group and cell
is retained, so memory is proportional to the result rather than to the data.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from ingest.profiles.sample_filter import ExemplarKind
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.query_executor.messages import (
    HEATMAP_BUCKETS,
    ExemplarsReply,
    PointsReply,
    ReadRequest,
    i64_bytes,
    u64_bytes,
)
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.parts.group_sums import GroupSums
from ingest.storage.parts.grouping import distinct, sum_by
from ingest.storage.parts.part import Rows, RowSource
from ingest.storage.parts.series_table import Series, group_series
from phlareweb.common.time_units import NS_PER_MS


@dataclass(frozen=True, slots=True)
class Observations:
    """Values to count, in columns of equal length."""

    group: I64  #: index of the label group
    cell: I64
    value: I64
    count: I64  #: the number of profiles or spans in ``value``
    series: I64  #: index into the part's series; in a timeline, into its labels of exemplars
    time_ns: I64
    id_hi: U64
    id_lo: U64
    span: U64  #: 0 = none
    trace: U64  #: uint64[n, 2], zeros = none

    def take(self, index: I64) -> Observations:
        """Return the entries at these indexes."""
        columns = (getattr(self, name)[index] for name in Observations.__slots__)
        return Observations(*columns)


class Timeline:
    """Accumulates observations by label group and cell. Not thread-safe."""

    def __init__(
        self, group_by: tuple[str, ...], check: Callable[[Collection[Labels]], None] = lambda _groups: None
    ) -> None:
        """Create an empty timeline that is grouped by the labels in ``group_by``.

        Exemplars carry the remaining labels. ``check`` is called with all groups after each batch, and may raise.
        """
        self._check = check
        self._group_by = group_by
        self._groups: dict[Labels, int] = {}
        self._others: list[Labels] = []
        self._counted: list[I64] = [np.zeros(0, np.int64)] * 4  # group, cell, total, count
        self._best: Observations | None = None

    def numbers(self, table: Series, series: I64) -> I64:
        """Return the index of each series' group."""
        groups, of_series = group_series(table, series, self._group_by)
        return self._numbered(groups)[of_series]

    def add(self, seen: Observations) -> None:
        """Count the observations of one part."""
        self._add(sum_by((seen.group, seen.cell), seen.value, seen.count))

    def add_sums(self, sums: GroupSums) -> int:
        """Add the sums of one part, and return their number of profiles."""
        self._add((self._numbered(sums.groups)[sums.group], sums.step, sums.total, sums.profiles))
        return int(sums.profiles.sum())

    def _numbered(self, groups: Sequence[Labels]) -> I64:
        numbers = np.array([self._groups.setdefault(labels, len(self._groups)) for labels in groups], np.int64)
        self._check(self._groups)
        return numbers

    def _add(self, added: Sequence[I64]) -> None:
        group, cell, total, count = map(np.concatenate, zip(self._counted, added, strict=True))
        self._counted = sum_by((group, cell), total, count)

    def suggest(self, table: Series, seen: Observations) -> None:
        """Offer observations of series in ``table`` as exemplars. Only the largest in each cell is retained."""
        if not len(seen.group):
            return
        best = largest(seen)  # first, so that labels are built per cell rather than per series
        series, of_cell = distinct(best.series)
        others = [
            tuple(pair for pair in labels if pair[0] not in self._group_by)
            for labels in map(table.labels, series.tolist())
        ]
        best = replace(best, series=len(self._others) + of_cell)
        self._others += others
        self._best = best if self._best is None else largest(_joined(self._best, best))

    def points(self) -> list[PointsReply]:
        """Return the points of each non-empty group, sorted by labels."""
        group, cell, total, count = self._counted
        numbers = np.arange(len(self._groups) + 1)
        bounds = np.searchsorted(group, numbers)
        best_bounds = bounds if self._best is None else np.searchsorted(self._best.group, numbers)
        replies = []
        for labels, number in sorted(self._groups.items()):
            check_wanted()
            at = slice(int(bounds[number]), int(bounds[number + 1]))
            if at.stop > at.start:
                exemplars = self._exemplars(int(best_bounds[number]), int(best_bounds[number + 1]))
                replies.append(
                    PointsReply(
                        list(labels), i64_bytes(cell[at]), i64_bytes(total[at]), i64_bytes(count[at]), exemplars
                    )
                )
        return replies

    def _exemplars(self, first: int, end: int) -> ExemplarsReply | None:
        """Encode the exemplars at indexes ``first`` up to ``end``, or return None if there are no exemplars."""
        if self._best is None:
            return None
        mine = self._best.take(np.arange(first, end))
        used, series = np.unique(mine.series, return_inverse=True)
        return ExemplarsReply(
            [list(self._others[number]) for number in used.tolist()],
            i64_bytes(mine.cell),
            i64_bytes(mine.value),
            i64_bytes(series.astype(np.int64)),
            i64_bytes(mine.time_ns),
            u64_bytes(mine.id_hi),
            u64_bytes(mine.id_lo),
            u64_bytes(mine.span),
            u64_bytes(mine.trace[:, 0]),
            u64_bytes(mine.trace[:, 1]),
        )


def steps_of(time_ns: I64, origin_ns: int, step_ns: int) -> I64:
    """Return the step number of each timestamp. Timestamps must be at least 1 ms after ``origin_ns - step_ns``.

    By convention, point t covers (t - step, t] in whole milliseconds, including all of millisecond t. The difference
    between two timestamps may need all 64 bits, so it is computed unsigned.
    """
    before = np.uint64((origin_ns - step_ns) % 2**64)
    distance = (time_ns - time_ns % NS_PER_MS).view(np.uint64) - before
    return ((distance - np.uint64(1)) // np.uint64(step_ns)).astype(np.int64)


def largest(seen: Observations) -> Observations:
    """Return the largest observation for each group and cell, sorted by group and then by cell.

    If several observations have the same value, the earliest is chosen.
    """
    order = np.lexsort((seen.span, seen.id_lo, seen.id_hi, seen.time_ns, -seen.value, seen.cell, seen.group))
    group, cell = seen.group[order], seen.cell[order]
    first = np.ones(len(order), np.bool_)
    first[1:] = (group[1:] != group[:-1]) | (cell[1:] != cell[:-1])
    return seen.take(order[first])


def _joined(first: Observations, second: Observations) -> Observations:
    columns = (
        np.concatenate((getattr(first, name), getattr(second, name))) for name in Observations.__slots__
    )  # fmt: skip
    return Observations(*columns)


def add_points(request: ReadRequest, part: RowSource, rows: Rows, timeline: Timeline) -> int:
    """Add each row's total to its step, and return the number of rows counted."""
    counted = 0
    for seen in _observation_batches(request, part, rows, ExemplarKind.INDIVIDUAL, timeline):
        timeline.add(seen)
        counted += int(seen.count.sum())
        if request.exemplars is ExemplarKind.INDIVIDUAL:
            timeline.suggest(part.series, seen)
    if request.exemplars is ExemplarKind.SPAN:
        for seen in _observation_batches(request, part, rows, ExemplarKind.SPAN, timeline):
            timeline.suggest(part.series, seen)
    return counted


def add_to_heatmap(request: ReadRequest, part: RowSource, rows: Rows, timeline: Timeline) -> int:
    """Count each row, or each of its spans, in its step and value bucket. Return the number of rows."""
    floors = np.array(request.floors, np.int64)
    for seen in _observation_batches(request, part, rows, request.counted, timeline):
        # Rows that arrived after the bounds were computed may be out of range: clamp them to the outer buckets.
        bucket = np.searchsorted(floors, seen.value, side="right") - 1
        cell = seen.cell * HEATMAP_BUCKETS + np.clip(bucket, 0, HEATMAP_BUCKETS - 1)
        in_bucket = replace(seen, cell=cell)
        timeline.add(in_bucket)
        if request.exemplars is not ExemplarKind.NONE:
            timeline.suggest(part.series, in_bucket)
    return len(rows)


def values_of(request: ReadRequest, part: RowSource, rows: Rows) -> tuple[int, int] | None:
    """Return the smallest and the largest value in a heatmap of these rows, or None if it would have no values."""
    nowhere = Timeline(())
    low, high = [], []
    for seen in _observation_batches(request, part, rows, request.counted, nowhere):
        if len(seen.value):
            low.append(int(seen.value.min()))
            high.append(int(seen.value.max()))
    return (min(low), max(high)) if low else None


def _observation_batches(
    request: ReadRequest, part: RowSource, rows: Rows, kind: ExemplarKind, timeline: Timeline
) -> Iterator[Observations]:
    """Yield batches of observations, with one entry per row or span that has a value."""
    series, of_row = distinct(rows.series)
    group = timeline.numbers(part.series, series)
    step = steps_of(rows.time_ns, request.origin_ns, request.step_ns)
    for at, value, span, trace in _values(request, part, rows, kind):
        yield Observations(
            group=group[of_row[at]],
            cell=step[at],
            value=value,
            count=rows.profiles[at],
            series=series[of_row[at]],
            time_ns=rows.time_ns[at],
            id_hi=rows.id_hi[at],
            id_lo=rows.id_lo[at],
            span=span,
            trace=trace,
        )


def _values(
    request: ReadRequest, part: RowSource, rows: Rows, kind: ExemplarKind
) -> Iterator[tuple[I64, I64, U64, U64]]:
    """Yield batches of (row index, value, span, trace) columns."""
    if kind is ExemplarKind.SPAN:
        for spans in part.span_totals(rows.row_index, request.choice):
            yield spans.row, spans.value, spans.span, spans.trace
        return
    total = rows.total
    if request.choice.picks_samples:
        total = part.row_totals(rows.row_index, request.choice)
    at = np.flatnonzero(total).astype(np.int64)
    yield at, total[at], np.zeros(len(at), np.uint64), np.zeros((len(at), 2), np.uint64)
