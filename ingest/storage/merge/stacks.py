"""Finds the stacks that the rows of a compaction's output block use, and merges their symbols from all
source blocks.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32, U64, Symbols
from ingest.profiles.stacks.projection import subset
from ingest.profiles.stacks.symbols import SymbolStore
from ingest.storage.block import schema
from ingest.storage.block.symbol_tables import decoded_bytes
from ingest.storage.merge.bounds import Bounds
from ingest.storage.merge.errors import CompactionTooLargeError
from ingest.storage.merge.rows import Rows, runs
from ingest.storage.merge.service_kernels import used_nodes
from ingest.storage.merge.service_symbols import ServiceSymbols, by_service
from ingest.storage.merge.sources import AllSeries, Source, positions
from ingest.storage.parts.grouping import distinct, union
from ingest.storage.parts.series_table import Series, SeriesIndex

_LOW32 = np.uint64(0xFFFFFFFF)


@dataclass(frozen=True, slots=True)
class NodeMap:
    """Maps the node numbers of one source block to node numbers in the merged symbols.

    ``old`` lists the source block's used nodes in ascending order, and ``new`` lists their new numbers.
    """

    old: U32
    new: U32

    def convert(self, numbers: U32) -> U32:
        """Return the new numbers. Those that are not in ``old`` become 0."""
        table = np.zeros(int(max(numbers.max(initial=0), self.old.max(initial=0))) + 1, np.uint32)
        table[self.old] = self.new
        return table[numbers]


@dataclass(frozen=True, slots=True)
class Stacks:
    """The merged stacks and symbols for one output block of a compaction."""

    symbols: ServiceSymbols
    node_maps: dict[int, NodeMap]  #: keyed by source number
    label_sets: Series | None  #: None if no source has label sets
    label_set_maps: dict[int, NodeMap]  #: like ``node_maps``, for the numbers of label sets
    sample_counts: I64  #: int64[rows]
    has_spans: bool
    has_traces: bool


@dataclass(frozen=True, slots=True)
class _Seen:
    """The stacks that occur in the selected rows of one source block."""

    keys: U64  #: ``service << 32 | node``, sorted and unique
    label_sets: U32  #: sorted and unique
    sample_counts: I64
    has_spans: bool
    has_traces: bool


def stacks_of(sources: Sequence[Source], series: AllSeries, rows: Rows, bounds: Bounds) -> Stacks:
    """Collect the stacks that the samples of ``rows`` use.

    Raises CompactionTooLargeError if the output block must be split.
    """
    service = series.service[rows["series"]]
    store = SymbolStore()
    node_maps: dict[int, NodeMap] = {}
    label_sets = _MergedLabelSets()
    seen: list[_Seen] = []
    shared_keys: U64 = np.zeros(0, np.uint64)
    mapped = 0
    for number in union(rows["source"]).tolist():
        first, end = np.searchsorted(rows["source"], [number, number + 1]).tolist()
        seen.append(_scan(sources[number], service[first:end], rows[first:end], bounds))
        keys = seen[-1].keys
        label_sets.add(number, sources[number], seen[-1].label_sets)
        _check(sources[number], label_sets.index.memory_bytes, bounds.label_set_bytes, "bytes of sample labels")
        node_maps[number] = _merge_symbols(sources[number], store, union(keys & _LOW32).astype(np.uint32))
        new = node_maps[number].new[np.searchsorted(node_maps[number].old, keys & _LOW32)]
        shared_keys = union(shared_keys, (keys & ~_LOW32) | new)
        mapped += len(new)
        _check(sources[number], max(len(shared_keys), mapped // 4), bounds.nodes, "nodes of stacks")
        _check(sources[number], store.memory_bytes, bounds.shared_bytes, "bytes of symbols of all sources")
    symbols = by_service(store.columns(), shared_keys, series.services)
    _check(sources[number], decoded_bytes(symbols.symbols), bounds.symbol_bytes, "bytes of symbols")
    return Stacks(
        symbols,
        node_maps,
        label_sets.index.table() if label_sets.maps else None,
        label_sets.maps,
        np.concatenate([summary.sample_counts for summary in seen]),
        any(summary.has_spans for summary in seen),
        any(summary.has_traces for summary in seen),
    )


class _MergedLabelSets:
    """Collects the used label sets of all sources. Each is decoded only from the first source that has it."""

    def __init__(self) -> None:
        self.index = SeriesIndex()
        self.index.add((), 0)
        self.maps: dict[int, NodeMap] = {}

    def add(self, number: int, source: Source, used: U32) -> None:
        if (table := source.block.label_sets) is not None:
            fingerprints = table.fingerprints()
            for node in used[~np.isin(fingerprints[used], self.index.table().fingerprints())].tolist():
                self.index.add(table.labels(node), int(fingerprints[node]))
            new = positions(self.index.table().fingerprints(), fingerprints[used])
            self.maps[number] = NodeMap(used, new.astype(np.uint32))


def _merge_symbols(source: Source, store: SymbolStore, nodes: U32) -> NodeMap:
    """Merge the symbols of these source nodes into the shared ``store``."""
    needed, needed_node = _needed_symbols(source, nodes)
    return NodeMap(nodes, store.merge(needed)[needed_node[nodes]])


def _needed_symbols(source: Source, nodes: U32) -> tuple[Symbols, U32]:
    """Return the subset of a source's symbols that these nodes need, and the map from old to new node numbers."""
    arrow = pa.default_memory_pool()
    arrow.release_unused()  # the pool still holds memory from the rows and the previous output
    symbols = source.block.symbols()
    source.block.forget()
    arrow.release_unused()  # decoding allocated several times the size of the symbols
    used = np.zeros(symbols.node_count, np.bool_)
    used[nodes] = True
    return subset(symbols, used)


def _scan(source: Source, service: I64, rows: Rows, bounds: Bounds) -> _Seen:
    """Scan the samples of these rows, one row group at a time, and collect the nodes that they use."""
    stamps = np.zeros(source.block.meta.file(schema.STACKS).rows + 1, np.uint32)
    counts = np.zeros(len(rows), np.int64)
    has_spans = has_traces = False
    found: list[U64] = [np.zeros(0, np.uint64)]
    label_sets = np.zeros(0, np.uint32)
    waiting = 0
    for _, group, part in runs(rows):
        samples = source.groups.samples(group, not has_spans, not has_traces)
        place = rows["place"][part].astype(np.int64)
        counts[part] = samples.offsets[place + 1] - samples.offsets[place]
        has_spans = has_spans or _any_marked(samples.span.astype(np.bool_), samples.offsets, place)
        has_traces = has_traces or _any_marked(np.logical_or(*samples.trace.T), samples.offsets, place)
        if source.block.has_label_sets:
            own = source.groups.sample_groups(group, samples).take(place).label_set
            label_sets = distinct(np.concatenate((label_sets, own)))[0].astype(np.uint32)
        keys = np.empty(int(counts[part].sum()), np.uint64)
        used = used_nodes(service[part], place, samples.offsets, samples.node, stamps, keys)
        found.append(union(keys[:used]))
        waiting += len(found[-1])
        if waiting > 2 * bounds.nodes:
            found = [union(*found)]
            waiting = len(found[0])
            _check(source, waiting, bounds.nodes, "nodes of stacks")
    return _Seen(union(*found), label_sets, counts, has_spans, has_traces)


def _any_marked(marked: NDArray[np.bool_], offsets: I64, place: I64) -> bool:
    """Return whether any sample of the selected rows has a true entry in the mask ``marked``.

    ``place`` has the indexes of the selected rows. Returns False if ``marked`` is empty.
    """
    rows = np.zeros(len(offsets) - 1, np.bool_)
    rows[np.searchsorted(offsets, np.flatnonzero(marked), side="right") - 1] = True
    return bool(rows[place].any())


def _check(source: Source, size: int, most: int, what: str) -> None:
    if size > most:
        raise CompactionTooLargeError(source.block.part_id, f"one profile has more than {most} {what}")
