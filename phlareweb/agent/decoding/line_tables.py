"""Parses ``co_linetable``, which has the same format in all supported versions of Python.

CPython's own parser is not used, because it does not check bounds, and a sample may have copied a table while it was
being freed. A table has an entry per instruction, so no Python code runs per entry.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from functools import lru_cache
from itertools import accumulate

#: The kinds of entries that change the line: by a constant, or by the varint that follows their first byte.
_CONSTANT_DELTAS, _VARINT_KINDS = {11: 1, 12: 2}, (13, 14)
_VARINT = re.compile(rb"[\xe8-\xf7]([\x40-\x7f]{0,5}[\x00-\x3f]?)")
#: Only the first byte of an entry has its high bit set.
_OPERAND_BYTES = bytes(range(0x80))
# Tables for `bytes.translate`, indexed by the first byte of an entry.
_SIZE = bytes(2 * ((first & 7) + 1) for first in range(256))
_CONSTANT_DELTA = bytes(_CONSTANT_DELTAS.get(first >> 3 & 15, 0) for first in range(256))
_HAS_VARINT = bytes(first >> 3 & 15 in _VARINT_KINDS for first in range(256))


def line_at(table: bytes, first_line: int, offset: int) -> int:
    """Return the line of the instruction at ``offset``. An instruction without a line gets the preceding one's."""
    entries, ends, varint_sums = _parse(table)
    passed = entries[: bisect_right(ends, offset) + 1]
    line = first_line + sum(passed.translate(_CONSTANT_DELTA)) + varint_sums[passed.translate(_HAS_VARINT).count(1)]
    return line if line > 0 else first_line


@lru_cache(maxsize=1024)
def _parse(table: bytes) -> tuple[bytes, list[int], list[int]]:
    """Return the first byte and the end offset of each entry, and the prefix sums of the varint deltas."""
    entries = table.translate(None, _OPERAND_BYTES)
    deltas = map(_signed_varint, _VARINT.findall(table))
    return entries, list(accumulate(entries.translate(_SIZE))), list(accumulate(deltas, initial=0))


@lru_cache(maxsize=1024)
def _signed_varint(data: bytes) -> int:
    value = sum((byte & 63) << 6 * index for index, byte in enumerate(data))
    return -(value >> 1) if value & 1 else value >> 1
