"""A growing table in which kernels find rows by their content."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ingest.profiles.stacks.columns import I64
from ingest.profiles.stacks.hash_kernels import rehash
from ingest.profiles.stacks.symbol_kernels import slot_limit

#: Rows of one table: a slot holds row + 1 in 32 bits, and consumers keep the largest id for "none".
MAX_ROWS = 2**32 - 2


class SymbolStoreFullError(Exception):
    """A table of a store has reached the number of rows its 32-bit ids can name."""


class InternTable:
    """Columns with one entry a row, the hash table that finds rows, and for some kinds a payload of variable length.

    ``rows`` all have room for the same number of rows. With a payload ``offsets`` is one longer and delimits each row's
    part of the ``payload`` columns; without one it stays empty. ``memory_bytes`` is the size of all arrays.
    """

    __slots__ = ("max_rows", "memory_bytes", "offsets", "payload", "rows", "slots")

    def __init__(
        self, rows: list[DTypeLike], payload: list[DTypeLike], capacity: int, room: int, max_rows: int
    ) -> None:
        self.rows: list[NDArray[Any]] = [np.empty(capacity, dtype) for dtype in rows]
        self.offsets: I64 = np.zeros(capacity + 1 if payload else 0, np.int64)
        self.payload: list[NDArray[Any]] = [np.empty(room, dtype) for dtype in payload]
        self.slots = np.zeros(1 << (capacity * 8 // 5).bit_length(), np.uint64)
        self.max_rows = max_rows
        self.memory_bytes = self._measure()

    def make_room(self, count: int, payload_used: int = 0, payload_wanted: int = 0) -> None:
        """Make room for a row more than ``count``, with ``payload_wanted`` entries after ``payload_used``.

        Raises SymbolStoreFullError when a row more cannot have an id.
        """
        if count >= self.max_rows:
            raise SymbolStoreFullError(f"a symbol table has reached its {self.max_rows} rows")
        capacity = len(self.rows[0]) if self.rows else len(self.offsets) - 1
        if count >= capacity:
            capacity = min(2 * (capacity + 1), self.max_rows)
            self.rows = [_grown(column, capacity) for column in self.rows]
            if self.payload:
                self.offsets = _grown(self.offsets, capacity + 1)
        if self.payload and payload_used + payload_wanted > len(self.payload[0]):
            room = max(2 * len(self.payload[0]), payload_used + payload_wanted)
            self.payload = [_grown(column, room) for column in self.payload]
        if count >= slot_limit(self.slots):
            larger = np.zeros(2 * len(self.slots), np.uint64)
            rehash(self.slots, larger)
            self.slots = larger
        self.memory_bytes = self._measure()

    @property
    def arrays(self) -> tuple[NDArray[Any], ...]:
        """The arrays in the order that kernels take them."""
        return (self.slots, *((self.offsets,) if self.payload else ()), *self.rows, *self.payload)

    def _measure(self) -> int:
        return sum(array.nbytes for array in (*self.rows, *self.payload, self.offsets, self.slots))


def _grown(column: NDArray[Any], capacity: int) -> NDArray[Any]:
    """Return a new array of ``capacity`` entries that begins with ``column``."""
    larger = np.empty(capacity, column.dtype)
    larger[: len(column)] = column
    return larger
