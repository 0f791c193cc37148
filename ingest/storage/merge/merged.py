"""Presents the content of a compaction output to the block writer. Rows are in memory; samples are read on demand."""

from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.lib.recfunctions import repack_fields
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U64, Labels, Symbols
from ingest.storage.block.row_groups import RowGroupSamples
from ingest.storage.head.head_kernels import gather_rows
from ingest.storage.merge.rows import Rows, runs
from ingest.storage.merge.sources import AllSeries, Source
from ingest.storage.merge.stacks import Stacks
from ingest.storage.parts.content import PickedSamples
from ingest.storage.parts.sample_groups import SampleGroups

#: Size of the row group cache: enough for one row group per series of a service, from a few blocks.
_CACHE_BYTES: Final = 48 * 1024 * 1024


class MergedContent:
    """Presents selected rows of the source blocks as one :class:`~ingest.storage.parts.content.Content`.

    It copies the columns that it needs and holds no reference to ``rows``.
    """

    def __init__(self, sources: Sequence[Source], every: AllSeries, rows: Rows, stacks: Stacks) -> None:
        present, row_series = np.unique(rows["series"], return_inverse=True)
        self.series: tuple[Labels, ...] = tuple(every.labels[number] for number in present.tolist())
        self.fingerprints: U64 = every.fingerprints[present]
        self.symbols: Symbols = stacks.symbols.symbols
        self.label_sets = stacks.label_sets
        self.row_series: I64 = row_series.astype(np.int64)
        self.sample_counts: I64 = stacks.sample_counts
        self.time_ns: I64 = np.ascontiguousarray(rows["time_ns"])
        self.id_hi: U64 = np.ascontiguousarray(rows["id_hi"])
        self.id_lo: U64 = np.ascontiguousarray(rows["id_lo"])
        self.duration_ns: I64 = np.ascontiguousarray(rows["duration_ns"])
        self.period: I64 = np.ascontiguousarray(rows["period"])
        self.total: I64 = np.ascontiguousarray(rows["total"])
        self._services = every.service
        self._every_series = present
        self._places: Rows = repack_fields(rows[["source", "group", "place"]])
        self._stacks = stacks
        self._samples = _RecentSamples(sources, stacks)

    def has_spans(self) -> bool:
        """Return whether any sample has a span."""
        return self._stacks.has_spans

    def has_traces(self) -> bool:
        """Return whether any sample has a trace."""
        return self._stacks.has_traces

    def used_nodes(self) -> NDArray[np.bool_]:
        """Return a mask with one true entry per node. Every node is used, because the symbols were built for exactly
        these rows.
        """
        return np.ones(self.symbols.node_count, np.bool_)

    def samples_at(self, rows: I64) -> PickedSamples:
        """Return the samples of these rows, concatenated in row order."""
        count = self.sample_counts[rows]
        offsets = np.concatenate((np.zeros(1, np.int64), np.cumsum(count)))
        samples = int(offsets[-1])
        node, value = np.empty(samples, np.uint32), np.empty(samples, np.int64)
        span = np.empty(samples if self.has_spans() else 0, np.uint64)
        trace = np.empty((samples if self.has_traces() else 0, 2), np.uint64)
        order = np.argsort(rows)  # row numbers are sorted by source and row group
        picked = self._places[rows[order]]
        pieces = []
        for source, group, part in runs(picked):
            (found, groups), at = self._samples.of(source, group), order[part]
            if self.label_sets is not None:
                pieces.append((at, groups.take(picked["place"][part])))
            first = found.offsets[picked["place"][part]]
            gather_rows(
                found.node, found.value, found.span, found.trace, first, count[at], offsets[at], node, value, span,
                trace,
            )  # fmt: skip
        self._stacks.symbols.place(self._services[self._every_series[self.row_series[rows]]], offsets, node)
        joined = SampleGroups.interleaved(pieces) if pieces else None
        return PickedSamples(np.arange(len(rows), dtype=np.int64), offsets, node, value, span, trace, joined)


class _RecentSamples:
    """An LRU cache of the samples in the source blocks' row groups. Node numbers are converted to those of the merged
    symbols.
    """

    def __init__(self, sources: Sequence[Source], stacks: Stacks) -> None:
        self._sources = sources
        self._stacks = stacks
        self._cache: OrderedDict[tuple[int, int], tuple[RowGroupSamples, SampleGroups]] = OrderedDict()
        self._cached_bytes = 0

    def of(self, source: int, group: int) -> tuple[RowGroupSamples, SampleGroups]:
        """Return the samples of a row group, and their groups.

        Nodes and label sets are renumbered only for the rows of the output block, and are invalid in other rows.
        """
        known = self._cache.get((source, group))
        if known is not None:
            self._cache.move_to_end((source, group))
            return known
        read = self._sources[source].groups.samples(group, self._stacks.has_spans, self._stacks.has_traces)
        groups = self._sources[source].groups.sample_groups(group, read)
        if source in self._stacks.label_set_maps:
            groups = replace(groups, label_set=self._stacks.label_set_maps[source].convert(groups.label_set))
        samples = replace(read, node=self._stacks.node_maps[source].convert(read.node))
        self._cache[source, group] = samples, groups
        self._cached_bytes += _bytes_of(samples, groups)
        while self._cached_bytes > _CACHE_BYTES and len(self._cache) > 1:
            self._cached_bytes -= _bytes_of(*self._cache.popitem(last=False)[1])
        return samples, groups


def _bytes_of(samples: RowGroupSamples, groups: SampleGroups) -> int:
    return groups.memory_bytes + samples.memory_bytes
