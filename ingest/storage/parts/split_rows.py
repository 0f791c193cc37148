"""Presents each sample group of some rows as a row of its own, so that every operation can use sample labels."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

import numpy as np

from ingest.profiles.coverage import ranges
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.sample_labels import GROUP_ID_MASK
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import I64, U32, StackProfile, Symbols, empty_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.function_sums import merge_functions
from ingest.storage.parts.grouping import distinct
from ingest.storage.parts.labelled_series import LabelledSeries, possible_label_sets
from ingest.storage.parts.node_sums import NodeSums
from ingest.storage.parts.part import Part, Rows
from ingest.storage.parts.sample_groups import offsets_of
from ingest.storage.parts.sample_kernels import split_groups
from ingest.storage.parts.sample_sums import SampleRun, SpanTotals, merge_samples, totals_of_rows, totals_of_spans

#: Rows are split in batches of about this many groups. A group takes about 150 bytes while it is processed.
BATCH_GROUPS: Final = 1 << 18


def row_batches(rows: Rows) -> Iterator[Rows]:
    """Divide rows into non-empty batches of whole series, with about ``BATCH_GROUPS`` sample groups each."""
    if len(rows) and rows.profile_count <= BATCH_GROUPS:
        yield rows
        return
    first = np.flatnonzero(np.diff(rows.series.astype(np.int64), prepend=-1))
    batch = offsets_of(rows.profiles)[first] // BATCH_GROUPS
    for start, end in pairwise([*first[np.diff(batch, prepend=-1) > 0].tolist(), len(rows)]):
        check_wanted()
        yield rows.take(np.arange(start, end))


class SplitRows:
    """A :class:`~ingest.storage.parts.part.RowSource` whose rows are the sample groups of stored rows."""

    def __init__(self, part: Part, rows: Rows, matchers: Sequence[Matcher]) -> None:
        """Groups whose label set alone fails one of the matchers are omitted."""
        groups = part.sample_groups(rows.row_index)
        is_wanted = possible_label_sets(part, distinct(rows.series)[0], groups.label_set, matchers)
        self.part_id, self.node_count = part.part_id, part.node_count
        self._part, self._stored = part, rows
        columns, pairs = split_groups(groups.offsets, groups.label_set, groups.size, rows.series, is_wanted)
        self._row: I64 = columns[0]
        self._start, self._size, self._series = columns[1:]
        self.series = LabelledSeries(part, *pairs)

    def rows(self, series: I64, with_totals: bool) -> Rows:
        """Return the groups of these series, in the order of the stored rows.

        Totals are computed from the samples. Without ``with_totals`` they are 0.
        """
        assert self._part.label_sets is not None
        is_wanted = np.zeros(len(self.series), np.bool_)
        is_wanted[series] = True
        index = np.flatnonzero(is_wanted[self._series])
        stored, row, of_row = self._stored, self._row[index], self._series[index]
        id_bits = self._part.label_sets.fingerprints()[self.series.label_set] & np.uint64(GROUP_ID_MASK)
        return Rows(
            index,
            of_row.astype(np.uint32),
            stored.time_ns[row],
            stored.id_hi[row],
            stored.id_lo[row] ^ id_bits[of_row],
            self.row_totals(index, EVERY_SAMPLE) if with_totals else np.zeros(len(index), np.int64),
            np.ones(len(index), np.int64),
        )

    def runs(self, row_index: I64, with_spans: bool, with_traces: bool) -> Iterator[SampleRun]:
        """Yield the samples of these groups. Raises StorageError if a group extends beyond its row."""
        of_group = self._row[row_index]
        order, counts = np.argsort(of_group, kind="stable"), np.bincount(of_group)
        stored = np.flatnonzero(counts)
        first, counts = offsets_of(counts)[stored], counts[stored]
        for run in self._part.runs(self._stored.row_index[stored], with_spans, with_traces):
            row, position = ranges(first[run.at], counts[run.at])
            at = order[position]
            groups = row_index[at]
            start, size = self._start[groups], self._size[groups]
            if (start + size > run.count[row]).any():
                raise StorageError("the groups of a row have more samples than the row")
            yield SampleRun(at, run.offset[row] + start, size, run.node, run.value, run.span, run.trace)

    def durations(self, row_index: I64) -> I64:
        return self._part.durations(self._stored.row_index)[self._row[row_index]]

    def symbols(self) -> Symbols:
        return self._part.symbols()

    def symbols_for(self, nodes: I64) -> tuple[Symbols, U32]:
        return self._part.symbols_for(nodes)

    def known_sums(self, row_index: I64, sums: NodeSums) -> I64:
        """Return ``row_index`` unchanged, because precomputed sums cover whole rows."""
        return row_index

    def row_totals(self, row_index: I64, choice: SampleFilter) -> I64:
        return totals_of_rows(self, row_index, choice)

    def span_totals(self, row_index: I64, choice: SampleFilter) -> Iterator[SpanTotals]:
        return totals_of_spans(self, row_index, choice)

    def merge(self, row_index: I64, by_name: bool, choice: SampleFilter = EVERY_SAMPLE) -> StackProfile:
        merged = merge_samples(self, row_index, by_name, choice)
        # A compacted block stores a stack once per service. Merging combines those duplicates.
        return merged if by_name else merge_profiles((merged, empty_stack_profile()))

    def merge_functions(self, row_index: I64, cells: Sequence[I64]) -> tuple[StackProfile, FunctionSums]:
        return merge_functions(self, row_index, cells)
