"""Row groups of the symbols of a compacted block, so that a question reads those of its services and no others.

Services share no symbols there. A row group of stacks ends where nothing behind it refers to anything before, and the
locations and functions are cut at the same places.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np

from ingest.profiles.stacks.columns import I64, Symbols
from ingest.storage.block import schema
from ingest.storage.block.errors import reading
from ingest.storage.block.symbol_tables import column, owned, symbols_of

#: Rows of a row group of stacks: at least, where a service is smaller, and at most, where one is larger.
LEAST_ROWS: Final = 4096
MOST_ROWS: Final = 64 * 1024
#: Rows of a row group of functions at least. Services have many names in common, which one group has once.
LEAST_FUNCTIONS: Final = 16 * 1024


def symbol_cuts(symbols: Symbols) -> dict[str, list[int]]:
    """Return by file the rows at which a row group begins, the first one left out. Symbols are numbered by first use
    and nodes depth first, as they are written.
    """
    location = symbols.node_location[1:]
    if not len(location):
        return {}
    last_before = np.maximum.accumulate(location)[:-1]
    first_behind = np.minimum.accumulate(location[::-1])[::-1][1:]
    apart = 1 + np.flatnonzero((last_before < first_behind) & (symbols.node_parent[2:] == 0))
    stacks = _thinned(apart, LEAST_ROWS)
    locations = first_behind[stacks - 1].astype(np.int64)
    # So many functions do the lines up to each one need.
    needed = np.concatenate((np.zeros(1, np.int64), np.maximum.accumulate(symbols.line_function).astype(np.int64) + 1))
    functions = _thinned(needed[symbols.location_line_offsets[locations]], LEAST_FUNCTIONS)
    return {schema.STACKS: stacks.tolist(), schema.LOCATIONS: locations.tolist(), schema.FUNCTIONS: functions.tolist()}


def _thinned(rows: I64, least: int) -> I64:
    """Return a part of ``rows``, which ascend, so that neighbours are at least so many apart."""
    kept = [0]
    while (place := int(np.searchsorted(rows, kept[-1] + least))) < len(rows):
        kept.append(int(rows[place]))
    return np.array(kept[1:], np.int64)


@dataclass(frozen=True, slots=True)
class PartialSymbols:
    """Symbols of successive stacks of a block and of the root."""

    symbols: Symbols
    before: int  #: stacks of the block that come before the first of these

    @property
    def memory_bytes(self) -> int:
        """Bytes of the symbols."""
        return sum(getattr(self.symbols, name).nbytes for name in Symbols.__slots__)

    def holds(self, first_stack: int, last_stack: int) -> bool:
        """Return whether these stacks are among them."""
        return self.before < first_stack and last_stack < self.before + self.symbols.node_count

    def pick(self, stack_self: I64) -> I64:
        """Return the part of a column with a value for the root and each stack of the block that is for these."""
        return np.concatenate((stack_self[:1], stack_self[self.before + 1 : self.before + self.symbols.node_count]))


class SymbolFiles:
    """The open files of a block's symbols, read as far as some stacks need them. Methods raise BlockDamagedError."""

    def __init__(self, block: str, files: Mapping[str, Any]) -> None:
        self._block = block
        self._files = files
        self._starts = {path: _starts(file.metadata) for path, file in files.items()}

    def every(self) -> PartialSymbols:
        """Return all symbols."""
        return self._of_groups(0, len(self._starts[schema.STACKS]) - 1)

    def of(self, first_stack: int, last_stack: int) -> PartialSymbols:
        """Return at least these stacks with all that they need."""
        starts = self._starts[schema.STACKS]
        first, end = _covering(starts, first_stack - 1, last_stack - 1)
        while first:  # a service that is larger than a row group may have ancestors in those before
            parents = column(self._read(schema.STACKS, first, first + 1, ["parent_id"]), "parent_id", np.int64)
            nearest = int(parents.min(initial=int(starts[first]) + 1, where=parents > 0))
            if nearest > starts[first]:
                break
            first, _ = _covering(starts, nearest - 1, nearest - 1)
        return self._of_groups(first, end)

    def _of_groups(self, first: int, end: int) -> PartialSymbols:
        """Return the stacks of these row groups with what they need."""
        tables = {schema.STACKS: self._read(schema.STACKS, first, end)}
        first_rows = {schema.STACKS: int(self._starts[schema.STACKS][first]), schema.MAPPINGS: 0}
        needed = column(tables[schema.STACKS], "location_id", np.int64)
        tables[schema.LOCATIONS], first_rows[schema.LOCATIONS] = self._rows(schema.LOCATIONS, needed)
        lines = tables[schema.LOCATIONS]["lines"].combine_chunks()
        needed = owned(lines.flatten().field("function_id"), np.int64)
        tables[schema.FUNCTIONS], first_rows[schema.FUNCTIONS] = self._rows(schema.FUNCTIONS, needed)
        tables[schema.MAPPINGS] = self._read(schema.MAPPINGS, 0, len(self._starts[schema.MAPPINGS]) - 1)
        return PartialSymbols(symbols_of(tables, first_rows), first_rows[schema.STACKS])

    def _rows(self, path: str, needed: I64) -> tuple[Any, int]:
        """Return the row groups that hold the rows that are needed, and the number of the first row."""
        starts = self._starts[path]
        first, end = _covering(starts, int(needed.min()), int(needed.max())) if len(needed) else (0, 0)
        return self._read(path, first, end), int(starts[first])

    def _read(self, path: str, first: int, end: int, columns: list[str] | None = None) -> Any:
        with reading(self._block, path):
            return self._files[path].read_row_groups(list(range(first, end)), columns=columns, use_threads=False)


def _starts(metadata: Any) -> I64:
    """Return the first row of each row group, then the number of rows."""
    rows = [metadata.row_group(group).num_rows for group in range(metadata.num_row_groups)]
    return np.cumsum([0, *rows]).astype(np.int64)


def _covering(starts: I64, first_row: int, last_row: int) -> tuple[int, int]:
    """Return the range of row groups that hold these rows as far as there are such; none when the last is before the
    first.
    """
    if last_row < first_row:
        return 0, 0
    first, end = np.searchsorted(starts[:-1], [first_row, last_row], side="right").tolist()
    return max(first - 1, 0), end
