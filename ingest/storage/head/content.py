"""Presents a head's content to the block writer.

Row metadata is read without copying. Samples are copied for only a few rows at a time, because copying all samples at
once would double the head's memory use.
"""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.coverage import ranges
from ingest.profiles.stacks.columns import I64, U32, U64, Labels, Symbols
from ingest.storage.head.columns import Chunk
from ingest.storage.head.head_kernels import (
    CHUNK,
    COUNT,
    DURATION,
    FIRST_GROUP,
    GROUPS,
    ID_HI,
    ID_LO,
    OFFSET,
    PERIOD,
    TIME,
    TOTAL,
    gather_rows,
)
from ingest.storage.parts.content import PickedSamples
from ingest.storage.parts.sample_groups import SampleGroups, offsets_of
from ingest.storage.parts.series_table import SeriesTable


@dataclass(frozen=True, slots=True)
class HeadContent:
    """The :class:`~ingest.storage.parts.content.Content` of a head snapshot. R is the number of rows."""

    series: tuple[Labels, ...]
    fingerprints: U64
    symbols: Symbols
    row_series: I64  #: int64[R]
    table: I64  #: int64[COLUMNS, R]
    chunks: tuple[Chunk, ...]
    label_sets: SeriesTable | None
    groups: U32  #: see :class:`~ingest.storage.head.columns.HeadColumns`

    @property
    def time_ns(self) -> I64:
        """The timestamp of each row in Unix nanoseconds, as an int64 array."""
        return self._column(TIME)

    @property
    def id_hi(self) -> U64:
        """The high 64 bits of each row's profile id, as a uint64 array."""
        return self._column(ID_HI).view(np.uint64)

    @property
    def id_lo(self) -> U64:
        """The low 64 bits of each row's profile id, as a uint64 array."""
        return self._column(ID_LO).view(np.uint64)

    @property
    def duration_ns(self) -> I64:
        """The duration of each row's profile in nanoseconds, as an int64 array."""
        return self._column(DURATION)

    @property
    def period(self) -> I64:
        """The sampling period of each row's profile, as an int64 array."""
        return self._column(PERIOD)

    @property
    def total(self) -> I64:
        """The sum of each row's sample values, as an int64 array."""
        return self._column(TOTAL)

    @property
    def sample_counts(self) -> I64:
        """The number of samples in each row, as an int64 array."""
        return self._column(COUNT)

    def has_spans(self) -> bool:
        """Return whether any sample has a span."""
        return any(bool(chunk.span.any()) for chunk in self.chunks)

    def has_traces(self) -> bool:
        """Return whether any sample has a trace."""
        return any(bool(chunk.trace.any()) for chunk in self.chunks)

    def used_nodes(self) -> NDArray[np.bool_]:
        """Return bool[nodes]: whether any sample refers to each node."""
        used = np.zeros(self.symbols.node_count, np.bool_)
        for number, rows in by_chunk(self.table, np.arange(self.table.shape[1], dtype=np.int64)):
            # Rows fill a chunk contiguously from the start, so the last row marks the end of the used range.
            last = rows[-1]
            used[self.chunks[number].node[: self.table[OFFSET, last] + self.table[COUNT, last]]] = True
        return used

    def samples_at(self, rows: I64) -> PickedSamples:
        """Return a copy of the samples of these rows, concatenated in row order."""
        count = self.table[COUNT, rows]
        offsets = np.concatenate((np.zeros(1, np.int64), np.cumsum(count)))
        samples = int(offsets[-1])
        node, value = np.empty(samples, np.uint32), np.empty(samples, np.int64)
        span = np.empty(samples if any(len(chunk.span) for chunk in self.chunks) else 0, np.uint64)
        trace = np.empty((samples if any(len(chunk.trace) for chunk in self.chunks) else 0, 2), np.uint64)
        for number, at in by_chunk(self.table, rows):
            chunk = self.chunks[number]
            gather_rows(
                chunk.node, chunk.value, chunk.span, chunk.trace, self.table[OFFSET, rows[at]], count[at], offsets[at],
                node, value, span, trace,
            )  # fmt: skip
        groups = None if self.label_sets is None else sample_groups(self.table, self.groups, rows)
        return PickedSamples(np.arange(len(rows), dtype=np.int64), offsets, node, value, span, trace, groups)

    def _column(self, number: int) -> I64:
        column: I64 = self.table[number]
        return column


def sample_groups(table: I64, groups: U32, rows: I64) -> SampleGroups:
    """Return the sample groups of these rows. A row without sample labels has one group with the empty set."""
    counts = np.maximum(table[GROUPS, rows], 1)
    at = ranges(table[FIRST_GROUP, rows], counts)[1]
    found = SampleGroups(offsets_of(counts), groups[0, at], groups[1, at])
    plain = np.flatnonzero(table[GROUPS, rows] == 0)
    found.label_set[found.offsets[plain]], found.size[found.offsets[plain]] = 0, table[COUNT, rows[plain]]
    return found


def by_chunk(table: I64, rows: I64) -> list[tuple[int, I64]]:
    """Group rows by the chunk that contains their samples. Return (chunk number, ascending positions in ``rows``)."""
    if len(rows) == 0:
        return []
    of_row = table[CHUNK, rows]
    order = np.argsort(of_row, kind="stable")
    of_row = of_row[order]
    starts = np.flatnonzero(np.concatenate(([True], of_row[1:] != of_row[:-1])))
    return list(zip(of_row[starts].tolist(), np.split(order, starts[1:]), strict=True))
