"""Splits a compacted block's symbols into row groups, so that a query reads only the symbols of its services.

In a compacted block, services share no symbols. The stacks table is split only at points where no stack after the split
refers to a row before the split. The locations and functions tables are split at the corresponding points.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np

from ingest.profiles.stacks.columns import I64, U32, Symbols
from ingest.profiles.stacks.projection import subtree
from ingest.storage.block import schema
from ingest.storage.block.errors import reading
from ingest.storage.block.symbol_tables import column, symbols_of, writable_copy

#: Minimum and maximum rows per row group of stacks. Small services share a row group, and a large service spans several
#: row groups.
MIN_ROWS: Final = 4096
MAX_ROWS: Final = 64 * 1024
#: Minimum rows per row group of functions. Services have many names in common, and a group stores each name once.
MIN_FUNCTIONS: Final = 16 * 1024


def symbol_cuts(symbols: Symbols) -> dict[str, list[int]]:
    """Return, for each symbol file, the row numbers at which a new row group starts (excluding row 0).

    ``symbols`` must be numbered as the block writer numbers them: symbols in order of first use, and nodes in
    depth-first order.
    """
    location = symbols.node_location[1:]
    if not len(location):
        return {}
    last_before = np.maximum.accumulate(location)[:-1]
    first_behind = np.minimum.accumulate(location[::-1])[::-1][1:]
    apart = 1 + np.flatnonzero((last_before < first_behind) & (symbols.node_parent[2:] == 0))
    stacks = _thin_rows(apart, MIN_ROWS)
    locations = first_behind[stacks - 1].astype(np.int64)
    # needed[i] is the number of functions that the first i lines need.
    needed = np.concatenate((np.zeros(1, np.int64), np.maximum.accumulate(symbols.line_function).astype(np.int64) + 1))
    functions = _thin_rows(needed[symbols.location_line_offsets[locations]], MIN_FUNCTIONS)
    return {schema.STACKS: stacks.tolist(), schema.LOCATIONS: locations.tolist(), schema.FUNCTIONS: functions.tolist()}


def _thin_rows(rows: I64, least: int) -> I64:
    """Return a subset of the ascending ``rows`` in which neighbours are at least ``least`` apart."""
    selected = [0]
    while (place := int(np.searchsorted(rows, selected[-1] + least))) < len(rows):
        selected.append(int(rows[place]))
    return np.array(selected[1:], np.int64)


@dataclass(frozen=True)
class PartialSymbols:
    """The symbols of a contiguous range of a block's stacks, plus the root."""

    symbols: Symbols
    before: int  #: number of the block's stacks before this range

    @cached_property
    def memory_bytes(self) -> int:
        return sum(getattr(self.symbols, name).nbytes for name in Symbols.__slots__)

    def holds(self, first_stack: int, last_stack: int) -> bool:
        """Return whether the stacks from ``first_stack`` to ``last_stack`` are in this range."""
        return self.before < first_stack and last_stack < self.before + self.symbols.node_count

    def subtree(self, stacks: I64) -> tuple[Symbols, U32]:
        """Return the tree of these stacks, which are the root or in this range, and their numbers in it."""
        return subtree(self.symbols, np.maximum(stacks - self.before, 0))


class SymbolFiles:
    """Reads the symbols for a range of stacks from a block's open files. Methods raise BlockDamagedError."""

    def __init__(self, block: str, files: Mapping[str, Any]) -> None:
        self._block = block
        self._files = files
        self._starts = {path: _starts(file.metadata) for path, file in files.items()}

    def every(self) -> PartialSymbols:
        """Return all symbols."""
        return self._of_groups(0, len(self._starts[schema.STACKS]) - 1)

    def of(self, first_stack: int, last_stack: int) -> PartialSymbols:
        """Return symbols that cover the stacks from ``first_stack`` to ``last_stack`` and their ancestors. The result
        may cover more stacks.
        """
        starts = self._starts[schema.STACKS]
        first, end = _covering(starts, first_stack - 1, last_stack - 1)
        while first:  # a service that spans row groups may have ancestors in earlier groups
            parents = column(self._read(schema.STACKS, first, first + 1, ["parent_id"]), "parent_id", np.int64)
            nearest = int(parents.min(initial=int(starts[first]) + 1, where=parents > 0))
            if nearest > starts[first]:
                break
            first, _ = _covering(starts, nearest - 1, nearest - 1)
        return self._of_groups(first, end)

    def _of_groups(self, first: int, end: int) -> PartialSymbols:
        """Return the stacks in these row groups, with the locations, functions and mappings that they refer to."""
        tables = {schema.STACKS: self._read(schema.STACKS, first, end, schema.STACKS_SCHEMA.names)}
        first_rows = {schema.STACKS: int(self._starts[schema.STACKS][first]), schema.MAPPINGS: 0}
        needed = column(tables[schema.STACKS], "location_id", np.int64)
        tables[schema.LOCATIONS], first_rows[schema.LOCATIONS] = self._rows(schema.LOCATIONS, needed)
        lines = tables[schema.LOCATIONS]["lines"].combine_chunks()
        needed = writable_copy(lines.flatten().field("function_id"), np.int64)
        tables[schema.FUNCTIONS], first_rows[schema.FUNCTIONS] = self._rows(schema.FUNCTIONS, needed)
        tables[schema.MAPPINGS] = self._read(schema.MAPPINGS, 0, len(self._starts[schema.MAPPINGS]) - 1)
        return PartialSymbols(symbols_of(tables, first_rows), first_rows[schema.STACKS])

    def _rows(self, path: str, needed: I64) -> tuple[Any, int]:
        """Read the range of rows that spans the ``needed`` rows. Return the table and the index of its first row."""
        starts = self._starts[path]
        first_row, last_row = (int(needed.min()), int(needed.max())) if len(needed) else (0, -1)
        first, end = _covering(starts, first_row, last_row)
        return self._read(path, first, end)[first_row - starts[first] : last_row + 1 - starts[first]], first_row

    def _read(self, path: str, first: int, end: int, columns: list[str] | None = None) -> Any:
        with reading(self._block, path):
            return self._files[path].read_row_groups(list(range(first, end)), columns=columns, use_threads=False)


def _starts(metadata: Any) -> I64:
    """Return the first row number of each row group. One extra entry at the end is the total number of rows."""
    rows = [metadata.row_group(group).num_rows for group in range(metadata.num_row_groups)]
    return np.cumsum([0, *rows]).astype(np.int64)


def _covering(starts: I64, first_row: int, last_row: int) -> tuple[int, int]:
    """Return the half-open range of row groups that overlap these rows. It is empty if ``last_row < first_row``."""
    if last_row < first_row:
        return 0, 0
    first, end = np.searchsorted(starts[:-1], [first_row, last_row], side="right").tolist()
    return max(first - 1, 0), end
