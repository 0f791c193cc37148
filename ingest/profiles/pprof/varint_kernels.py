"""Protobuf reading primitives: read a varint, a tag or a length, and skip a field.

Each function does its own bounds checks. The functions run for every field, so they return a single number where
possible: calls with several results are not inlined. A negative result is a negated status code.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import checked_kernel, inlined_kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import U8

#: Status codes of the wire format reader.
OK, BAD_VARINT, BAD_LENGTH, BAD_WIRE_TYPE, BAD_FIELD = range(5)

#: Wire types. Groups (3 and 4) are rejected.
VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5

#: Mask for the low half of the packed results of :func:`read_tag` and :func:`read_length`.
LOW = 0xFFFFFFFF


@leaf
@checked_kernel
def read_varint(raw: U8, position: int, end: int) -> Any:
    """Return (value as uint64, position after it). The position is negative if the varint is malformed."""
    value = np.uint64(0)
    shift = np.uint64(0)
    while position < end and shift <= np.uint64(63):
        byte = raw[position]
        position += 1
        value |= np.uint64(byte & np.uint8(0x7F)) << shift
        if byte < 128:
            if shift == np.uint64(63) and byte > 1:
                return value, -BAD_VARINT
            return value, position
        shift += np.uint64(7)
    return value, -BAD_VARINT


@leaf
@checked_kernel
def _long_tag(raw: U8, position: int, end: int) -> Any:
    """Slow path of :func:`read_tag`, for tags of any length."""
    tag, after = read_varint(raw, position, end)
    if after < 0:
        return after
    if tag > np.uint64(0xFFFFFFFF) or tag < np.uint64(8):
        return -BAD_FIELD
    return after << 32 | np.int64(tag)


@inlined_kernel
def read_tag(raw: U8, position: int, end: int) -> Any:
    """Return ``position after the tag << 32 | field number << 3 | wire type``, or a negative status.

    The values are packed because this runs for every field, and calls with several results are not inlined.
    """
    byte = np.int64(raw[position])
    if 8 <= byte < 128:
        return (position + 1) << 32 | byte
    return _long_tag(raw, position, end)


@leaf
@checked_kernel
def _long_length(raw: U8, position: int, end: int) -> Any:
    """Slow path of :func:`read_length`, for multi-byte or invalid lengths."""
    size, start = read_varint(raw, position, end)
    if start < 0:
        return start
    if size > np.uint64(end - start):
        return -BAD_LENGTH
    return (start + np.int64(size)) << 32 | start


@inlined_kernel
def read_length(raw: U8, position: int, end: int) -> Any:
    """Return ``end << 32 | start`` of the length-delimited content at ``position``, or a negative status."""
    if position < end:
        size = np.int64(raw[position])
        if size < 128 and size < end - position:
            return (position + 1 + size) << 32 | (position + 1)
    return _long_length(raw, position, end)


@leaf
@checked_kernel
def skip_field(raw: U8, position: int, end: int, wire_type: Any) -> Any:
    """Skip a field. Return the position after it, or a negative status if it is malformed or a group."""
    if wire_type == VARINT:
        _, after = read_varint(raw, position, end)
        return after
    if wire_type == BYTES:
        span = read_length(raw, position, end)
        return span >> 32 if span >= 0 else span
    if wire_type == FIXED64:
        return position + 8 if end - position >= 8 else -BAD_LENGTH
    if wire_type == FIXED32:
        return position + 4 if end - position >= 4 else -BAD_LENGTH
    return -BAD_WIRE_TYPE
