"""Kernels that read JFR primitives: numbers, strings and lists of numbers.

Bit 0 of a chunk's features selects the integer encoding:

* compressed: 7 bits per byte, least significant first, with bit 7 set if another byte follows. The ninth byte has 8
  bits, so 64 bits take at most 9 bytes. A negative ``int`` may be written as 32 or 64 bits.
* plain: big endian, 2 bytes for ``short`` and ``char``, 4 for ``int``, 8 for ``long``.

In both, ``boolean`` and ``byte`` take one byte, ``float`` 4 and ``double`` 8, big endian. A string starts with an
encoding byte: 0 null, 1 empty, 2 a reference (``long``) into the string pool, 3 UTF-8 and 5 ISO 8859-1 (a byte length
as ``int``, then the bytes), 4 UTF-16 (a length, then that many ``char``).

On error, a kernel returns the negated status in place of a position.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import checked_kernel
from ingest.profiles.stacks.columns import I64, U8

#: Statuses that the kernels return.
OK, CUT_OFF, BAD_STRING, BAD_EVENT_SIZE, UNKNOWN_POOL, BAD_ARRAY = range(6)

#: Sizes in bytes of the integer types in the plain encoding.
SHORT, INT, LONG = 2, 4, 8

#: Encodings of strings.
NULL, EMPTY, REFERENCE, UTF8, UTF16, LATIN1 = range(6)


@checked_kernel
def read_varint(raw: U8, position: int, end: int) -> Any:
    """Read a compressed integer. Return its value as int64 and the position after it."""
    value = np.uint64(0)
    shift = np.uint64(0)
    while position < end:
        byte = np.uint64(raw[position])
        position += 1
        if shift == np.uint64(56):
            return np.int64(value | byte << shift), position
        value |= (byte & np.uint64(0x7F)) << shift
        if byte < np.uint64(128):
            return np.int64(value), position
        shift += np.uint64(7)
    return np.int64(0), -CUT_OFF


@checked_kernel
def read_fixed(raw: U8, position: int, end: int, size: int) -> Any:
    """Read a signed big-endian integer of ``size`` bytes. Return its value as int64 and the position after it."""
    if end - position < size:
        return np.int64(0), -CUT_OFF
    value = np.int64(np.int8(raw[position])) if size else np.int64(0)
    for index in range(1, size):
        value = value << 8 | np.int64(raw[position + index])
    return value, position + size


@checked_kernel
def read_number(raw: U8, position: int, end: int, plain: bool, size: int) -> Any:
    """Read an integer in either encoding. Return its value as int64 and the position after it.

    ``size`` is the integer's size in bytes in the uncompressed encoding.
    """
    if plain:
        return read_fixed(raw, position, end, size)
    if position < end and raw[position] < 128:
        return np.int64(raw[position]), position + 1
    value, position = read_varint(raw, position, end)
    if size == INT:
        value = np.int64(np.int32(value))
    return value, position


@checked_kernel
def skip_string(raw: U8, position: int, end: int, plain: bool) -> Any:
    """Return the position after a string."""
    if position >= end:
        return -CUT_OFF
    encoding = raw[position]
    position += 1
    if encoding <= EMPTY:
        return position
    if encoding == REFERENCE:
        _, position = read_number(raw, position, end, plain, LONG)
        return position
    if encoding > LATIN1:
        return -BAD_STRING
    size, position = read_number(raw, position, end, plain, INT)
    if position < 0:
        return position
    if size < 0 or size > end - position:
        return -BAD_STRING
    if encoding != UTF16:
        return position + size
    for _ in range(size):
        _, position = read_number(raw, position, end, plain, SHORT)
        if position < 0:
            return position
    return position


@checked_kernel
def find_strings(raw: U8, position: int, end: int, plain: bool, starts: I64) -> Any:
    """Read ``len(starts)`` strings and store their positions in ``starts``. Return the position after the
    last string.
    """
    for index in range(len(starts)):
        starts[index] = position
        position = skip_string(raw, position, end, plain)
        if position < 0:
            return position
    return position


@checked_kernel
def read_numbers(raw: U8, position: int, end: int, plain: bool, numbers: I64) -> Any:
    """Read ``int`` values up to ``end`` or until ``numbers`` is full. Return (count, end position)."""
    count = 0
    while position < end and count < len(numbers):
        value, after = read_number(raw, position, end, plain, INT)
        if after < 0:
            return count, after
        numbers[count] = value
        count += 1
        position = after
    return count, position


def warm_up() -> None:
    """Compile the kernels for the types used in production, where the input is a read-only view."""
    raw = np.frombuffer(bytes(16), np.uint8)
    numbers = np.zeros(2, np.int64)
    find_strings(raw, 0, 16, False, numbers)
    read_numbers(raw, 0, 16, False, numbers)
    read_number(raw, 0, 16, False, LONG)
