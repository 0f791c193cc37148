"""Byte strings stored as columns, and interning of repeated strings."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, Final, overload

import numpy as np

from ingest.profiles.stacks.columns import I64, U8
from ingest.profiles.stacks.intern_table import MAX_ROWS, InternTable
from ingest.profiles.stacks.symbol_kernels import STRING_BYTES, STRINGS, intern_strings

_MIN_ROWS: Final = 8
_MIN_BYTES: Final = 1024


class ByteStrings(Sequence[bytes]):
    """A sequence of byte strings in one buffer. Accessing a string copies it."""

    __slots__ = ("data", "offsets")

    def __init__(self, data: U8, offsets: I64) -> None:
        """Wrap a buffer in which string i is ``data[offsets[i]:offsets[i + 1]]``.

        The buffer must be writable, because the compiled kernels require that.
        """
        self.data = data
        self.offsets = offsets

    @classmethod
    def of(cls, strings: Sequence[bytes]) -> ByteStrings:
        """Pack a sequence of byte strings."""
        if isinstance(strings, ByteStrings):
            return strings
        offsets = np.zeros(len(strings) + 1, np.int64)
        np.cumsum(np.fromiter(map(len, strings), np.int64, len(strings)), out=offsets[1:])
        return cls(np.frombuffer(bytearray(b"").join(strings), np.uint8), offsets)

    def __len__(self) -> int:
        return len(self.offsets) - 1

    @overload
    def __getitem__(self, index: int) -> bytes: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[bytes]: ...

    def __getitem__(self, index: int | slice) -> bytes | Sequence[bytes]:
        if isinstance(index, slice):
            return [self[row] for row in range(len(self))[index]]
        row = range(len(self))[index]
        return self.data[self.offsets[row] : self.offsets[row + 1]].tobytes()

    def __iter__(self) -> Iterator[bytes]:
        whole = self.data.tobytes()
        return (whole[start:end] for start, end in pairwise(self.offsets.tolist()))


class Numbering:
    """Interns byte strings, numbering them from 0 in order of first appearance.

    Strings are compared in full, so hash collisions are harmless. Not thread-safe.
    """

    def __init__(self, hash_seed: int) -> None:
        """Create an empty table. ``hash_seed`` should be unpredictable for untrusted strings; see
        :class:`SymbolStore`.
        """
        self._seed = np.uint64(hash_seed)
        self._table = InternTable([], [np.uint8], _MIN_ROWS, _MIN_BYTES, MAX_ROWS)
        self._counts = np.zeros(STRING_BYTES + 1, np.int64)

    def __len__(self) -> int:
        return int(self._counts[STRINGS])

    def __getitem__(self, number: int) -> bytes:
        """Return the string with this number."""
        start, end = self._table.offsets[number : number + 2].tolist()
        return self._table.payload[0][start:end].tobytes()

    @property
    def memory_bytes(self) -> int:
        """Memory use in bytes."""
        return self._table.memory_bytes

    def numbers(self, strings: ByteStrings) -> I64:
        """Return the number of each string. Raises ``SymbolStoreFullError`` if the table cannot grow any further."""
        found = np.empty(len(strings), np.uint32)
        done = 0
        while (done := self._intern(strings, done, found)) < len(found):
            size = int(strings.offsets[done + 1] - strings.offsets[done])
            self._table.make_room(len(self), int(self._counts[STRING_BYTES]), size)
        return found.astype(np.int64)

    def _intern(self, strings: ByteStrings, first: int, found: Any) -> int:
        slots, offsets, data = self._table.arrays
        return intern_strings(
            strings.offsets, strings.data, first, found, self._seed, slots, self._counts, offsets, data
        )
