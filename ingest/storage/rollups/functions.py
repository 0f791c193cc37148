"""Writes the per-function, per-hour roll-up of a compacted block. The roll-up file outlives the block.

The file stores each function's values and the number of profiles that contain the function. Both are additive. Samples
can therefore be read one row group at a time, and partial sums can be written early if they do not fit in memory.
Readers add up rows with the same key, as they do across blocks.

Rows are sorted by function name, so a search over a year reads only a small part of each file. Blocks have no Bloom
filter, because the filter would be one more object to fetch per block.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32
from ingest.profiles.stacks.projection import function_names, tree_by_name
from ingest.storage.block.reader import Block
from ingest.storage.parts.function_kernels import COLUMNS, function_sums, outermost
from ingest.storage.parts.weighting import scaled_values
from ingest.storage.rollups import schema
from ingest.storage.rollups.gauges import GaugeCells
from ingest.storage.rollups.groups import ProfileBatch, RollupGroup, key_columns
from ingest.storage.rollups.write_options import rollup_file
from phlareweb.common.time_units import NS_PER_HOUR

#: Number of sums to buffer before writing. Each sum takes 40 bytes, plus 40 bytes during sorting.
MAX_ENTRIES: Final = 1 << 20
ROW_GROUP_ROWS: Final = 1 << 14


@contextmanager
def function_writer(
    block: Block, groups: list[RollupGroup], gauges: GaugeCells, path: Path
) -> Iterator[Callable[[I64, ProfileBatch], None]]:
    """Provide a function that adds a weighted batch to the file, given the index in ``groups`` of each profile."""
    sums = _Sums(block, groups, gauges)

    def add(group: I64, batch: ProfileBatch) -> None:
        sums.add(group, batch)
        if sums.entries > MAX_ENTRIES:
            sums.combine()
            if sums.entries > MAX_ENTRIES // 2:
                sums.write(writer)

    with rollup_file(path, block, schema.SCHEMA, schema.DICTIONARIES, schema.STATISTICS) as writer:
        yield add
        sums.combine()
        sums.write(writer)


class _Sums:
    """Accumulates the values of each function, separately for each hour and group of series."""

    def __init__(self, block: Block, groups: list[RollupGroup], gauges: GaugeCells) -> None:
        symbols, self._node_map = tree_by_name(block.symbols())
        self._parents, self._names = symbols.node_parent, symbols.node_location
        self._is_outermost = outermost(self._parents, self._names)
        names = function_names(symbols)
        self._functions = len(names)
        nodes = len(self._parents)
        self._scratch: tuple[I64, NDArray[np.bool_], U32] = (
            np.zeros(nodes, np.int64), np.zeros(nodes, np.bool_), np.zeros(nodes, np.uint32),
        )  # fmt: skip
        self._first_hour = block.min_time_ns // NS_PER_HOUR
        self._hours = block.max_time_ns // NS_PER_HOUR - self._first_hour + 1
        # Sort functions by name, so that a row group's statistics show which functions it contains.
        order = sorted(range(len(names)), key=names.__getitem__)
        self._rank = np.zeros(len(names) + 1, np.int64)  # rank 0 is the total of all functions
        self._rank[order] = np.arange(1, len(names) + 1)
        self._texts = pa.array([None, *(names[at] for at in order)], pa.string())
        self._keys = key_columns(groups)
        self._gauges = gauges
        self._waiting: list[I64] = []
        self.entries = 0

    def add(self, group: I64, batch: ProfileBatch) -> None:
        """Add a batch, given the roll-up group of each profile."""
        cells = group * self._hours + batch.time_ns // NS_PER_HOUR - self._first_hour
        nodes = self._node_map[batch.node]
        found = function_sums(
            cells, np.argsort(cells, kind="stable"), batch.offsets[:-1], batch.offsets[1:], nodes, batch.value,
            self._parents, self._names, self._is_outermost, self._functions, *self._scratch,
        )  # fmt: skip
        found[:, 1] = self._rank[found[:, 1]]
        self._waiting.append(found)
        self.entries += len(found)

    def combine(self) -> None:
        """Sum the entries with the same cell and function, and sort them into file order."""
        found = np.concatenate([np.zeros((0, COLUMNS), np.int64), *self._waiting])
        found = found[np.lexsort((found[:, 0], found[:, 1]))]
        is_first = np.ones(len(found), np.bool_)
        is_first[1:] = np.any(found[1:, :2] != found[:-1, :2], axis=1)
        starts = np.flatnonzero(is_first)
        summed = found[starts]
        if len(starts):
            summed[:, 2:] = np.add.reduceat(found[:, 2:], starts, axis=0)
        self._waiting, self.entries = [summed], len(summed)

    def write(self, writer: Any) -> None:
        """Write the result of :meth:`combine`, and clear the buffer."""
        [entries] = self._waiting
        for rows in _row_groups(entries):
            cell, function, self_value, total_value, profiles = rows.T
            group = cell // self._hours
            cells, place = np.unique(cell, return_inverse=True)
            service, profile_type, labels = (key.take(pa.array(group)) for key in self._keys)
            cell_ranges = [(cell, cell + 1) for cell in cells.tolist()]
            factor = np.array([self._gauges.factor(*cell_range) for cell_range in cell_ranges])[place]
            columns = [
                service,
                profile_type,
                self._texts.take(pa.array(function)),
                labels,
                pa.array((cell % self._hours + self._first_hour) * NS_PER_HOUR),
                *(pa.array(scaled_values(column, factor)) for column in (self_value, total_value)),
                pa.array(profiles),
                *(column.take(pa.array(place)) for column in self._gauges.columns(cell_ranges)),
            ]
            writer.write_table(pa.table(columns, schema=schema.SCHEMA), row_group_size=ROW_GROUP_ROWS)
        self._waiting, self.entries = [], 0


def _row_groups(entries: I64) -> Iterator[I64]:
    """Split the entries into row groups.

    Entries that contain whole-profile totals get their own row groups, because most queries need these totals,
    whichever function they ask for.
    """
    wholes = int(np.count_nonzero(entries[:, 1] == 0))
    for part in (entries[:wholes], entries[wholes:]):
        for start in range(0, len(part), ROW_GROUP_ROWS):
            yield part[start : start + ROW_GROUP_ROWS]
