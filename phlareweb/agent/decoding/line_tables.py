"""Parses ``co_linetable``, which has the same format in all supported versions of Python.

CPython's own parser is not used, because it does not check bounds, and a sample may have copied a table while it was
being freed. A table has an entry per instruction, so no Python code runs per entry.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from functools import lru_cache
from itertools import accumulate
from typing import NamedTuple

#: The kinds of entries that change the line: by a constant, or by the varint that follows their first byte.
_CONSTANT_DELTAS, _VARINT_KINDS = {11: 1, 12: 2}, (13, 14)
_VARINT = re.compile(rb"[\xe8-\xf7]([\x40-\x7f]{0,5}[\x00-\x3f]?)")
#: Only the first byte of an entry has its high bit set.
_OPERAND_BYTES = bytes(range(0x80))
# Tables for `bytes.translate`, indexed by the first byte of an entry.
_SIZE = bytes(2 * ((first & 7) + 1) for first in range(256))
_CONSTANT_DELTA = bytes(_CONSTANT_DELTAS.get(first >> 3 & 15, 0) for first in range(256))
_HAS_VARINT = bytes(first >> 3 & 15 in _VARINT_KINDS for first in range(256))
_ENTRY = re.compile(rb"[\x80-\xff][\x00-\x7f]*")
_ANY_VARINT = re.compile(rb"[\x40-\x7f]{0,5}[\x00-\x3f]")
_FIRST_ONE_LINE_KIND, _NO_COLUMNS_KIND, _LONG_KIND = 10, 13, 14
#: The end of an expression that continues on the next line.
BEYOND_LINE = 1 << 20


class ColumnRange(NamedTuple):
    """A part of a line, in bytes of UTF-8."""

    start: int
    end: int

    def contains(self, other: ColumnRange) -> bool:
        """Return whether ``other`` is this range or inside it."""
        return self.start <= other.start and other.end <= self.end


def line_at(table: bytes, first_line: int, offset: int) -> int:
    """Return the line of the instruction at ``offset``. An instruction without a line gets the preceding one's."""
    entries, ends, varint_sums = _parse(table)
    passed = entries[: bisect_right(ends, offset) + 1]
    line = first_line + sum(passed.translate(_CONSTANT_DELTA)) + varint_sums[passed.translate(_HAS_VARINT).count(1)]
    return line if line > 0 else first_line


def columns_at(table: bytes, offset: int) -> ColumnRange | None:
    """Return the part of its line to which the instruction at ``offset`` belongs, or None if that is not recorded."""
    entries, index = _entries(table), bisect_right(_parse(table)[1], offset)
    if index >= len(entries):
        return None
    kind, operands = entries[index][0] >> 3 & 15, entries[index][1:]
    if kind < _FIRST_ONE_LINE_KIND and operands:
        start = 8 * kind + (operands[0] >> 4)
        return ColumnRange(start, start + (operands[0] & 15))
    if kind < _NO_COLUMNS_KIND and len(operands) >= 2:
        return ColumnRange(operands[0], operands[1])
    if kind == _LONG_KIND and len(varints := _ANY_VARINT.findall(operands)) == 4:
        _, further_lines, start, end = map(_varint, varints)  # the columns are stored plus one, and 0 is unknown
        return ColumnRange(start - 1, BEYOND_LINE if further_lines else end - 1) if start and end else None
    return None


@lru_cache(maxsize=256)
def _entries(table: bytes) -> list[bytes]:
    return _ENTRY.findall(table)


@lru_cache(maxsize=1024)
def _parse(table: bytes) -> tuple[bytes, list[int], list[int]]:
    """Return the first byte and the end offset of each entry, and the prefix sums of the varint deltas."""
    entries = table.translate(None, _OPERAND_BYTES)
    deltas = map(_signed_varint, _VARINT.findall(table))
    return entries, list(accumulate(entries.translate(_SIZE))), list(accumulate(deltas, initial=0))


@lru_cache(maxsize=1024)
def _signed_varint(data: bytes) -> int:
    value = _varint(data)
    return -(value >> 1) if value & 1 else value >> 1


def _varint(data: bytes) -> int:
    return sum((byte & 63) << 6 * index for index, byte in enumerate(data))
