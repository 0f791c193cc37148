"""Writes the flame graph roll-up of a compacted block. The roll-up file outlives the block.

The file has a call tree for the whole block, which serves queries over months, and a smaller tree for each hour. Small
nodes are summed into an ``other`` node under their caller, so totals stay exact. If the sums do not fit in memory,
partial sums are written early: readers add up rows with the same key, as they do across blocks.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa

from ingest.profiles.flamegraph.flamegraph_kernels import cut_nodes, moved_values
from ingest.profiles.stacks.columns import I64, U32
from ingest.profiles.stacks.projection import function_names, project_nodes_by_name
from ingest.profiles.stacks.projection_kernels import node_totals, paths_to
from ingest.profiles.stacks.truncation import OTHER
from ingest.storage.block.reader import Block
from ingest.storage.parts.grouping import distinct, sum_by
from ingest.storage.parts.weighting import scaled_values
from ingest.storage.rollups import schema
from ingest.storage.rollups.gauges import GaugeCells
from ingest.storage.rollups.groups import ProfileBatch, RollupGroup, key_columns, sections_of
from ingest.storage.rollups.write_options import rollup_file
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

#: Maximum nodes in the tree of a whole block, excluding ``other`` nodes. A flame graph shows no more than this.
BLOCK_NODES: Final = 8192
#: Maximum nodes in each hourly tree of a block that spans more than one hour.
HOUR_NODES: Final = 512
#: Number of (stack, hour) sums to buffer before writing. Each sum takes 16 bytes, plus 16 bytes during sorting.
MAX_ENTRIES: Final = 1 << 20
#: Nodes per row group, keyed by the step of the trees. Smaller row groups enlarge the footer, and larger row groups
#: make a query read more data of other services. Hourly trees are read only when no other data is left, so their row
#: groups can be larger.
ROW_GROUP_NODES: Final = {NS_PER_DAY: 1 << 13, NS_PER_HOUR: 1 << 17}


@contextmanager
def flamegraph_writer(
    block: Block, groups: list[RollupGroup], gauges: GaugeCells, path: Path
) -> Iterator[Callable[[I64, ProfileBatch], None]]:
    """Provide a function that adds a weighted batch to the file, given the index in ``groups`` of each profile."""
    sums = _Sums(block, groups, gauges)

    def add(group: I64, batch: ProfileBatch) -> None:
        sums.add(group, batch)
        if sums.entries > MAX_ENTRIES:
            sums.write(writer)

    columns = schema.FLAMEGRAPHS, schema.FLAMEGRAPH_DICTIONARIES, schema.FLAMEGRAPH_STATISTICS
    with rollup_file(path, block, *columns) as writer:
        yield add
        sums.write(writer)


@dataclass(frozen=True, slots=True)
class _Tree:
    """One call tree, which is stored as one row of the roll-up file. The arrays have one entry per node, root first."""

    group: int
    time_ns: int
    cells: tuple[int, int]  #: half-open range
    profiles: int
    parents: U32
    names: U32
    values: I64


@dataclass(slots=True)
class _RowGroup:
    """Buffers trees until they fill a row group."""

    step_ns: int
    trees: list[_Tree] = field(default_factory=list)
    nodes: int = 0


class _Sums:
    """Accumulates the value of each node of the call tree, separately for each hour and group of series."""

    def __init__(self, block: Block, groups: list[RollupGroup], gauges: GaugeCells) -> None:
        symbols = block.symbols()
        every = np.ones(symbols.node_count, np.int64)
        # Unsymbolized native frames retain their addresses, so that they can be symbolized when the file is read.
        tree, node_map = project_nodes_by_name(symbols, every, keep_places=True)
        self._node_map = node_map.astype(np.int64)
        names = function_names(tree.symbols)
        self._other = len(names)  # readers cannot distinguish this entry from a real function named "other"
        self._texts = pa.array([*names, OTHER, ""], pa.string())
        self._parents, self._names = tree.symbols.node_parent, tree.symbols.node_location.copy()
        self._names[0] = len(names) + 1
        self._first_hour = block.min_time_ns // NS_PER_HOUR
        self._hours = block.max_time_ns // NS_PER_HOUR - self._first_hour + 1
        self._keys = key_columns(groups)
        self._gauges = gauges
        self._section = sections_of(groups)
        self._profiles = np.zeros(len(groups) * self._hours, np.int64)
        self._waiting: list[tuple[I64, I64]] = []
        self.entries = 0

    def add(self, group: I64, batch: ProfileBatch) -> None:
        """Add a batch, given the roll-up group of each profile."""
        cells = group * self._hours + batch.time_ns // NS_PER_HOUR - self._first_hour
        self._profiles += np.bincount(cells, minlength=len(self._profiles)).astype(np.int64)
        used, cell = distinct(cells)
        cell, node, value = sum_by((np.repeat(cell, np.diff(batch.offsets)), self._node_map[batch.node]), batch.value)
        self._waiting.append((used[cell] * len(self._parents) + node, value))
        self.entries += len(self._waiting[-1][0])

    def write(self, writer: Any) -> None:
        """Write the buffered sums as trees, and clear the buffer."""
        if not self._waiting:
            return
        keys, values = _sum_by_key(*(np.concatenate(column) for column in zip(*self._waiting, strict=True)))
        self._waiting, self.entries = [], 0
        cells, nodes = np.divmod(keys, len(self._parents))
        whole, hours = _RowGroup(NS_PER_DAY), _RowGroup(NS_PER_HOUR)
        for first, end in _runs(self._section[cells // self._hours]):
            for tree, is_hour in self._trees(cells[first:end], nodes[first:end], values[first:end]):
                group = hours if is_hour else whole
                group.trees.append(tree)
                group.nodes += len(tree.parents)
                if group.nodes >= ROW_GROUP_NODES[group.step_ns]:
                    self._write_group(writer, group)
        for group in (whole, hours):
            if group.trees:
                self._write_group(writer, group)
        self._profiles[:] = 0

    def _trees(self, cells: I64, nodes: I64, values: I64) -> Iterator[tuple[_Tree, bool]]:
        """Yield the trees of one service and profile type, each with a flag that is true for hourly trees."""
        parents, names, places = paths_to(self._parents, self._names, nodes)
        if self._hours > 1:
            for first, end in _runs(cells // self._hours):
                group = int(cells[first]) // self._hours
                whole = group * self._hours, (group + 1) * self._hours
                profiles = int(self._profiles[slice(*whole)].sum())
                day_ns = self._first_hour * NS_PER_HOUR // NS_PER_DAY * NS_PER_DAY
                cut = self._cut(parents, names, places[first:end], values[first:end], BLOCK_NODES)
                yield _Tree(group, day_ns, whole, profiles, *cut), False
        most = HOUR_NODES if self._hours > 1 else BLOCK_NODES
        for first, end in _runs(cells):
            cell = int(cells[first])
            group, hour = divmod(cell, self._hours)
            cut = self._cut(parents, names, places[first:end], values[first:end], most)
            time_ns = (self._first_hour + hour) * NS_PER_HOUR
            yield _Tree(group, time_ns, (cell, cell + 1), int(self._profiles[cell]), *cut), True

    def _cut(self, parents: U32, names: U32, places: U32, values: I64, most: int) -> tuple[U32, U32, I64]:
        """Truncate a call tree, and return its parents, names and values.

        ``most`` is the approximate number of nodes to retain. The remaining nodes are summed into ``other`` nodes.
        """
        sums = np.zeros((1, len(parents)), np.int64)
        np.add.at(sums[0], places, values)
        weights = node_totals(parents, sums[0])
        node_map, cut_parents, cut_names = cut_nodes(
            parents, names, weights, _least_weight(weights[1:], most), self._other, True
        )
        return cut_parents, cut_names, moved_values(sums, node_map, len(cut_parents))[0]

    def _write_group(self, writer: Any, group: _RowGroup) -> None:
        trees = group.trees
        groups = pa.array([tree.group for tree in trees])
        offsets = pa.array(np.cumsum([0, *(len(tree.parents) for tree in trees)], dtype=np.int32))
        names = self._texts.take(pa.array(np.concatenate([tree.names for tree in trees])))
        lists = (
            np.concatenate([tree.parents for tree in trees]),
            names,
            np.concatenate([scaled_values(tree.values, self._gauges.factor(*tree.cells)) for tree in trees]),
        )
        columns = [
            *(key.take(groups) for key in self._keys),
            pa.array([tree.time_ns for tree in trees]),
            pa.array([group.step_ns] * len(trees)),
            pa.array([tree.profiles for tree in trees]),
            *(
                pa.ListArray.from_arrays(offsets, pa.array(flat), type=schema.FLAMEGRAPHS.field(name).type)
                for name, flat in zip(schema.TREES, lists, strict=True)
            ),
            *self._gauges.columns([tree.cells for tree in trees]),
        ]
        writer.write_table(pa.table(columns, schema=schema.FLAMEGRAPHS), row_group_size=len(trees))
        group.trees, group.nodes = [], 0


def _sum_by_key(keys: I64, values: I64) -> tuple[I64, I64]:
    """Return the sorted distinct keys, and the sum of the values for each."""
    order = np.argsort(keys)
    keys = keys[order]
    starts = np.flatnonzero(np.diff(keys, prepend=-1))
    return keys[starts], np.add.reduceat(values[order], starts) if len(starts) else values


def _runs(column: I64) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each run of equal values."""
    starts = np.flatnonzero(np.diff(column, prepend=-1)).tolist()
    return zip(starts, [*starts[1:], len(column)], strict=True)


def _least_weight(weights: I64, most: int) -> int:
    """Return the weight threshold below which nodes are dropped. ``most`` is the number of nodes to retain.

    Ties are common, because values are often multiples of the sampling period. If too many nodes tie at the threshold,
    the threshold is increased so that all the tied nodes are dropped.
    """
    if len(weights) <= most:
        return 0
    least = int(np.partition(weights, len(weights) - most)[len(weights) - most])
    return least + int(np.count_nonzero(weights >= least) > 2 * most)
