"""An immutable snapshot of a head, for readers."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import numpy as np

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import I64, U32, StackProfile, Symbols
from ingest.profiles.stacks.projection import subtree
from ingest.storage.head.columns import Chunk
from ingest.storage.head.content import HeadContent, by_chunk, sample_groups
from ingest.storage.head.head_kernels import (
    COUNT,
    DURATION,
    GROUPS,
    ID_HI,
    ID_LO,
    OFFSET,
    SERIES,
    TIME,
    TOTAL,
)
from ingest.storage.parts.function_sums import merge_functions
from ingest.storage.parts.grouping import distinct, group_rows
from ingest.storage.parts.node_sums import NodeSums
from ingest.storage.parts.part import Rows, SeriesDigest, SeriesMatch, empty_rows, ordered_rows, series_digests
from ingest.storage.parts.sample_groups import SampleGroups
from ingest.storage.parts.sample_sums import SampleRun, SpanTotals, merge_samples, totals_of_rows, totals_of_spans
from ingest.storage.parts.series_table import SeriesTable


@dataclass(frozen=True, slots=True)
class HeadView:
    """A snapshot of a head's rows, which later appends do not affect. Implements :class:`Part`."""

    part_id: str
    tenant: str
    owner: str
    min_time_ns: int  #: 0 without rows
    max_time_ns: int  #: inclusive; -1 without rows
    series: SeriesTable
    symbol_columns: Symbols
    table: I64  #: int64[COLUMNS, R], one matrix row per column
    chunks: tuple[Chunk, ...]
    label_sets: SeriesTable | None
    groups: U32  #: see :class:`~ingest.storage.head.columns.HeadColumns`
    recent_matches: dict[tuple[Matcher, ...], SeriesMatch] = field(default_factory=dict)

    @property
    def is_compacted(self) -> bool:
        return False

    @property
    def has_label_sets(self) -> bool:
        return self.label_sets is not None

    @property
    def sample_count(self) -> int:
        """Total number of samples in all rows."""
        return int(self.table[COUNT].sum())

    @property
    def size_bytes(self) -> int:
        """Size of the rows, samples and symbols, including unused capacity."""
        symbols: int = sum(getattr(self.symbol_columns, name).nbytes for name in Symbols.__slots__)
        return int(self.table.nbytes) + symbols + sum(chunk.memory_bytes for chunk in self.chunks)

    @property
    def row_count(self) -> int:
        return len(self.table[SERIES])

    def select_series(self, matchers: Sequence[Matcher]) -> I64:
        """Return the ascending indexes of the series that match all matchers and have at least one row.

        A head can contain a series without rows, if a profile declares a sample type but has no values for it. Such
        series are omitted, so that a head gives the same result as its block, which does not store them.
        """
        with_rows = np.zeros(len(self.series), np.bool_)
        with_rows[self.table[SERIES]] = True
        selected = self.series.select(matchers)
        return selected[with_rows[selected]]

    def rows(self, series: I64, start_ns: int, end_ns: int) -> Rows:
        """Return the rows of these series with ``start_ns <= time < end_ns``, ordered by (series, time, id)."""
        if self.row_count == 0 or len(series) == 0 or start_ns > self.max_time_ns or end_ns <= self.min_time_ns:
            return empty_rows()
        wanted = np.zeros(len(self.series), np.bool_)
        wanted[series] = True
        mask = wanted[self.table[SERIES]]
        if start_ns > self.min_time_ns:
            mask &= self.table[TIME] >= start_ns
        if end_ns <= self.max_time_ns:
            mask &= self.table[TIME] < end_ns
        index = np.flatnonzero(mask).astype(np.int64)
        ids = self.table.view(np.uint64)
        unordered = Rows(
            row_index=index,
            series=self.table[SERIES, index].astype(np.uint32),
            time_ns=self.table[TIME, index],
            id_hi=ids[ID_HI, index],
            id_lo=ids[ID_LO, index],
            total=self.table[TOTAL, index],
            profiles=np.maximum(self.table[GROUPS, index], 1),
        )
        return ordered_rows(unordered)

    def sample_groups(self, row_index: I64) -> SampleGroups:
        return sample_groups(self.table, self.groups, row_index)

    def series_label_sets(self, series: I64) -> tuple[I64, I64]:
        """Return the sorted (series, label set) pairs that occur in these series."""
        rows = np.flatnonzero(np.isin(self.table[SERIES], series))
        groups = self.sample_groups(rows)
        sender = np.repeat(self.table[SERIES, rows], groups.counts)
        member = group_rows((sender, groups.label_set), len(sender))[0]
        return sender[member], groups.label_set[member].astype(np.int64)

    def durations(self, row_index: I64) -> I64:
        """Return the duration of each of these rows."""
        found: I64 = self.table[DURATION, row_index]
        return found

    def merge(self, row_index: I64, by_name: bool, choice: SampleFilter = EVERY_SAMPLE) -> StackProfile:
        """Sum these rows' values per stack. See :meth:`ingest.storage.parts.part.Part.merge`."""
        return merge_samples(self, row_index, by_name, choice)

    def merge_functions(self, row_index: I64, cells: Sequence[I64]) -> tuple[StackProfile, FunctionSums]:
        """Sum these rows' values per function. See :meth:`ingest.storage.parts.part.Part.merge_functions`."""
        return merge_functions(self, row_index, cells)

    def row_totals(self, row_index: I64, choice: SampleFilter) -> I64:
        """Sum the values of each row. See :meth:`ingest.storage.parts.part.Part.row_totals`."""
        return totals_of_rows(self, row_index, choice)

    def span_totals(self, row_index: I64, choice: SampleFilter) -> Iterator[SpanTotals]:
        """Sum the values of each span. See :meth:`ingest.storage.parts.part.Part.span_totals`."""
        return totals_of_spans(self, row_index, choice)

    def digests(self, series: I64) -> SeriesDigest:
        """Return a digest of each series' rows. See :func:`ingest.storage.parts.part.series_digests`."""
        return series_digests(self.rows(series, self.min_time_ns, self.max_time_ns + 1))

    @property
    def node_count(self) -> int:
        """Number of stack nodes: an exclusive upper bound for the node numbers in samples."""
        return self.symbol_columns.node_count

    def symbols(self) -> Symbols:
        """Return the symbols that the samples' node numbers refer to."""
        return self.symbol_columns

    def symbols_for(self, nodes: I64) -> tuple[Symbols, U32]:
        """See :meth:`ingest.storage.parts.sample_sums.SampleSource.symbols_for`."""
        return subtree(self.symbol_columns, nodes)

    def known_sums(self, row_index: I64, sums: NodeSums) -> I64:
        """Return ``row_index`` unchanged: a head has no precomputed sums, so the samples of all these rows must be
        read.
        """
        return row_index

    def runs(self, row_index: I64, with_spans: bool, with_traces: bool) -> Iterator[SampleRun]:
        """Yield the samples of these rows, as one ``SampleRun`` per chunk."""
        for number, at in by_chunk(self.table, row_index):
            chunk, picked = self.chunks[number], row_index[at]
            yield SampleRun(
                at, self.table[OFFSET, picked], self.table[COUNT, picked], chunk.node, chunk.value, chunk.span,
                chunk.trace,
            )  # fmt: skip

    def content(self) -> HeadContent:
        """Return the whole content, with rows in append order. Series without rows are omitted."""
        with_rows, row_series = distinct(self.table[SERIES])
        return HeadContent(
            series=tuple(map(self.series.labels, with_rows.tolist())),
            fingerprints=self.series.fingerprints()[with_rows],
            symbols=self.symbol_columns,
            row_series=row_series,
            table=self.table,
            chunks=self.chunks,
            label_sets=self.label_sets,
            groups=self.groups,
        )
