"""Parses ``co_linetable``, which has the same format in all supported versions of Python.

CPython's own parser is not used, because it does not check bounds, and a sample may have copied a table while it was
being freed.
"""

from __future__ import annotations

import re
from functools import lru_cache

#: Only the first byte of an entry has its high bit set.
_ENTRY = re.compile(rb"[\x80-\xff][\x00-\x7f]*")
#: The kinds of entries that change the line.
_ONE_LINE, _NO_COLUMNS, _LONG = 10, 13, 14
_MAX_VARINT_BYTES = 6


@lru_cache(maxsize=4096)
def line_ranges(table: bytes, first_line: int) -> tuple[list[int], list[int]]:
    """Return the start offset and the line of each range of instructions. One without a line continues its range."""
    starts, lines, offset, line = [0], [first_line], 0, first_line
    for entry in _ENTRY.findall(table):
        kind = entry[0] >> 3 & 15
        if _ONE_LINE < kind <= _LONG:
            line += kind - _ONE_LINE if kind < _NO_COLUMNS else _signed_varint(entry[1 : 1 + _MAX_VARINT_BYTES])
            if line > 0 and line != lines[-1]:
                starts.append(offset)
                lines.append(line)
        offset += 2 * ((entry[0] & 7) + 1)
    return starts, lines


def _signed_varint(data: bytes) -> int:
    value = 0
    for index, byte in enumerate(data):
        value |= (byte & 63) << 6 * index
        if not byte & 64:
            break
    return -(value >> 1) if value & 1 else value >> 1
