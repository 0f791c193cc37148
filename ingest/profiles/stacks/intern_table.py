"""A growable table in which kernels intern rows by content."""

from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ingest.profiles.stacks.columns import I64
from ingest.profiles.stacks.hash_kernels import rehash
from ingest.profiles.stacks.symbol_kernels import slot_limit

#: Maximum rows per table. A slot stores row + 1 in 32 bits, and consumers reserve the largest id for "none".
MAX_ROWS = 2**32 - 2


class SymbolStoreFullError(Exception):
    """A symbol table has run out of 32-bit row ids."""


class InternTable:
    """A table of fixed-width columns, indexed by a hash table. Each row can also have a variable-length payload.

    All columns in ``rows`` have the same capacity. If there is a payload, ``offsets`` has ``capacity + 1`` entries,
    which delimit each row's part of the ``payload`` columns. Without a payload, ``offsets`` is empty. ``memory_bytes``
    is the total size of all arrays.
    """

    __slots__ = ("max_rows", "memory_bytes", "offsets", "payload", "rows", "slots")

    def __init__(
        self, rows: list[DTypeLike], payload: list[DTypeLike], capacity: int, payload_capacity: int, max_rows: int
    ) -> None:
        self.rows: list[NDArray[Any]] = [np.empty(capacity, dtype) for dtype in rows]
        self.offsets: I64 = np.zeros(capacity + 1 if payload else 0, np.int64)
        self.payload: list[NDArray[Any]] = [np.empty(payload_capacity, dtype) for dtype in payload]
        self.slots = np.zeros(1 << (capacity * 8 // 5).bit_length(), np.uint64)
        self.max_rows = max_rows
        self.memory_bytes = self._measure()

    def make_room(self, count: int, payload_used: int = 0, payload_wanted: int = 0) -> None:
        """Grow the table to fit ``count + 1`` rows and ``payload_used + payload_wanted`` payload entries.

        Raises ``SymbolStoreFullError`` if there is no id left for another row.
        """
        if count >= self.max_rows:
            raise SymbolStoreFullError(f"a symbol table has reached its limit of {self.max_rows} rows")
        capacity = len(self.rows[0]) if self.rows else len(self.offsets) - 1
        if count >= capacity:
            capacity = min(2 * (capacity + 1), self.max_rows)
            self.rows = [_grown(column, capacity) for column in self.rows]
            if self.payload:
                self.offsets = _grown(self.offsets, capacity + 1)
        if self.payload and payload_used + payload_wanted > len(self.payload[0]):
            payload_capacity = max(2 * len(self.payload[0]), payload_used + payload_wanted)
            self.payload = [_grown(column, payload_capacity) for column in self.payload]
        if count >= slot_limit(self.slots):
            larger = np.zeros(2 * len(self.slots), np.uint64)
            rehash(self.slots, larger)
            self.slots = larger
        self.memory_bytes = self._measure()

    @property
    def arrays(self) -> tuple[NDArray[Any], ...]:
        """The table's arrays, in the order in which the compiled kernels take them as arguments."""
        return (self.slots, *((self.offsets,) if self.payload else ()), *self.rows, *self.payload)

    def _measure(self) -> int:
        return sum(array.nbytes for array in (*self.rows, *self.payload, self.offsets, self.slots))


def _grown(column: NDArray[Any], capacity: int) -> NDArray[Any]:
    """Return a new array of ``capacity`` entries that begins with ``column``."""
    larger = np.empty(capacity, column.dtype)
    larger[: len(column)] = column
    return larger
