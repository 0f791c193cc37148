"""Contribution of a part's rows to a level, see :mod:`ingest.storage.parts.levels`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.reading.messages import (
    LevelReply,
    PartSelection,
    ReadRequest,
    f64_bytes,
    i64_bytes,
    i64_column,
    u64_column,
)
from ingest.reading.timeline import steps_of
from ingest.storage.parts.levels import F64, Spans, Standing, classes, joined, standing_of
from ingest.storage.parts.part import Part, Rows

_NS_PER_MS = 1_000_000
#: Steps of series that are worked out at once: some 64 bytes each.
_CELLS = 1 << 20


@dataclass(frozen=True, slots=True)
class StandingRows:
    """Rows of a part, with how long they stand."""

    rows: Rows
    series: I64  #: int64[S], the series of the part that have rows
    of_row: I64  #: int64[R], which of these each row is of
    found: Standing

    def only(self, at: I64) -> StandingRows:
        """Return the rows at these positions: each stands as long as among all, and its series is there only then."""
        rows, of_row = self.rows.take(at), self.of_row[at]
        end_ns = rows.time_ns + np.maximum(np.rint(self.found.profile_ns[of_row]).astype(np.int64), 1)
        return StandingRows(rows, self.series, of_row, Standing(self.found.profile_ns, of_row, rows.time_ns, end_ns))

    def classes(self) -> Iterator[tuple[I64, float]]:
        """Yield positions of rows, all of them in a few groups, and how long those of each stand."""
        total = np.zeros(len(self.found.profile_ns), np.int64)
        np.add.at(total, self.of_row, self.rows.total)
        for mine, stands_ns in classes(self.found.profile_ns, total):
            if len(at := np.flatnonzero(mine[self.of_row]).astype(np.int64)):
                yield at, stands_ns


def standing_rows(request: ReadRequest, part: Part, rows: Rows) -> StandingRows:
    """Return the time that each requested row of a part stands for; there is one row at least."""
    [selection] = [one for one in request.parts if one.part_id == part.part_id]
    spans = Spans.from_bytes(request.present or b"").within(request.start_ns, request.end_ns)
    series, of_row = np.unique(rows.series.astype(np.int64), return_inverse=True)
    told = _told(selection, part.series.fingerprints()[series])
    return StandingRows(rows, series, of_row, standing_of(part, series, of_row, rows.time_ns, *told, spans))


def _told(selection: PartSelection, fingerprint: U64) -> tuple[I64, NDArray[np.bool_]]:
    """Return the distance between profiles of each series, and whether others have some of them."""
    named = np.concatenate((u64_column(selection.whole), u64_column(selection.row_fingerprint)))
    interval_ns = np.concatenate((i64_column(selection.interval), i64_column(selection.row_interval)))
    order = np.argsort(named, kind="stable")
    place = order[np.searchsorted(named, fingerprint, sorter=order)]
    return interval_ns[place], place >= len(u64_column(selection.whole))


class LevelTimeline:
    """Amounts of groups of series over time, summed part by part."""

    def __init__(self, request: ReadRequest) -> None:
        self._request = request
        self._groups: dict[Labels, int] = {}
        nothing = np.zeros(0, np.int64)
        self._held: tuple[I64, I64, F64] = (nothing, nothing, np.zeros(0))  # group, step, what is held times how long
        self._there: tuple[I64, I64, I64] = (nothing, nothing, nothing)  # group, start, end

    def add(self, part: Part, rows: Rows) -> None:
        """Add rows of a part, one at least."""
        request = self._request
        stood = standing_rows(request, part, rows)
        group = np.array([self._number(part.series.labels(one)) for one in stood.series.tolist()], np.int64)
        total = part.row_totals(rows.row_index, request.choice) if request.choice.picks_samples else rows.total
        found = stood.found
        first, last, step = (
            steps_of(moments, request.origin_ns, request.step_ns)
            for moments in (found.start_ns, found.end_ns - 1, rows.time_ns)
        )
        length_ns = found.end_ns - found.start_ns
        lead_ns = found.start_ns - (request.origin_ns + (first - 1) * request.step_ns + _NS_PER_MS)
        ends = np.cumsum(last - first + 1)
        for runs in _slices(ends):
            run, cell = _cells(first[runs], last[runs])
            run += runs.start
            since_ns = (cell - first[run]) * request.step_ns - lead_ns[run]
            there_ns = np.minimum(since_ns + request.step_ns, length_ns[run]) - np.maximum(since_ns, 0)
            held = _means(stood.of_row, step, total, found.series[run], cell) * there_ns
            more = group[found.series[run]], cell, held
            self._held = _summed(*(np.concatenate(pair) for pair in zip(self._held, more, strict=True)))
        more = group[found.series], found.start_ns, found.end_ns
        self._there = joined(*(np.concatenate(pair) for pair in zip(self._there, more, strict=True)))

    def replies(self) -> list[LevelReply]:
        """Return the level of each group, by its labels."""
        numbers = np.arange(len(self._groups) + 1)
        held, there = np.searchsorted(self._held[0], numbers), np.searchsorted(self._there[0], numbers)
        return [
            LevelReply(
                list(labels),
                i64_bytes(self._held[1][held[number] : held[number + 1]]),
                f64_bytes(self._held[2][held[number] : held[number + 1]]),
                Spans(*(one[there[number] : there[number + 1]] for one in self._there[1:])).to_bytes(),
            )
            for labels, number in sorted(self._groups.items())
        ]

    def _number(self, labels: Labels) -> int:
        group = tuple(pair for pair in labels if pair[0] in self._request.labels)
        return self._groups.setdefault(group, len(self._groups))


def _slices(ends: I64) -> Iterator[slice]:
    """Divide stretches so that those of a slice have few steps together; ``ends`` adds theirs up."""
    first = 0
    while first < len(ends):
        before = int(ends[first - 1]) if first else 0
        end = max(first + 1, int(np.searchsorted(ends, before + _CELLS, side="right")))
        yield slice(first, end)
        first = end


def _cells(first: I64, last: I64) -> tuple[I64, I64]:
    """Return an entry for each step that a stretch touches: the number of the stretch, and that of the step."""
    count = last - first + 1
    run = np.repeat(np.arange(len(first)), count)
    return run, np.arange(len(run)) - np.repeat(np.cumsum(count) - count - first, count)


def _means(of_row: I64, step: I64, total: I64, series: I64, cell: I64) -> F64:
    """Return the mean of the rows of each series and step; without any, what the last one before it held, or the first.

    Rows are ordered by series and time.
    """
    width = int(max(step.max(), cell.max())) + 1
    places = [np.searchsorted(of_row * width + step, series * width + cell, side=side) for side in ("left", "right")]
    first, end = places
    sums = np.concatenate((np.zeros(1, np.int64), np.cumsum(total)))
    before = np.maximum(first - 1, 0)
    stands = np.where(of_row[before] == series, before, np.minimum(first, len(total) - 1))
    count = end - first
    return np.where(count > 0, (sums[end] - sums[first]) / np.maximum(count, 1), total[stands])


def _summed(group: I64, cell: I64, held: F64) -> tuple[I64, I64, F64]:
    """Sum what has the same group and cell; ordered by them."""
    order = np.lexsort((cell, group))
    group, cell = group[order], cell[order]
    first = np.flatnonzero(np.concatenate(([True], (group[1:] != group[:-1]) | (cell[1:] != cell[:-1]))))
    return group[first], cell[first], np.add.reduceat(held[order], first)
