"""Compiled, schema-less protobuf parsing: reads the fields of messages into a table.

The wire format rules are those of :mod:`ingest.profiles.pprof.varint_kernels`.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import checked_kernel
from ingest.profiles.pprof.varint_kernels import BYTES, LOW, VARINT, read_length, read_tag, read_varint, skip_field
from ingest.profiles.stacks.columns import I64, U8

#: Rows of the table: index of the field's message; tag (field number and wire type); offset of the tag; offset of the
#: content, or the value of a varint; end offset.
MESSAGE, TAG, BEGIN, FIRST, END = range(5)
TABLE_ROWS = 5


@checked_kernel
def read_fields(raw: U8, starts: I64, ends: I64, table: I64) -> Any:
    """Write the fields of the messages ``raw[start:end]`` to ``table``. Return the field count, or a negative status.

    table: int64[TABLE_ROWS, n]. Fields that do not fit in the table are counted but not written.
    """
    count = 0
    for message in range(len(starts)):
        position, end = starts[message], ends[message]
        while position < end:
            begin = position
            tag = read_tag(raw, position, end)
            if tag < 0:
                return tag
            first = position = tag >> 32
            if tag & 7 == VARINT:
                value, position = read_varint(raw, position, end)
                first = np.int64(value)
            elif tag & 7 == BYTES:
                span = read_length(raw, position, end)
                if span < 0:
                    return span
                first, position = span & LOW, span >> 32
            else:
                position = skip_field(raw, position, end, tag & 7)
            if position < 0:
                return position
            if count < table.shape[1]:
                table[MESSAGE, count] = message
                table[TAG, count] = tag & LOW
                table[BEGIN, count] = begin
                table[FIRST, count] = first
                table[END, count] = position
            count += 1
    return count


@checked_kernel
def read_lists(raw: U8, tags: I64, starts: I64, ends: I64, numbers: I64, offsets: I64) -> Any:
    """Read repeated varint fields, packed or not. Return the number of values, or a negative status.

    numbers: int64, at least one element per input byte. offsets: int64[n + 1], receives where each field's values
    begin.
    """
    count = 0
    for row in range(len(tags)):
        if tags[row] & 7 == VARINT:
            numbers[count] = starts[row]
            count += 1
        else:
            position, end = starts[row], ends[row]
            while position < end:
                value, position = read_varint(raw, position, end)
                if position < 0:
                    return position
                numbers[count] = np.int64(value)
                count += 1
        offsets[row + 1] = count
    return count


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    raw, offsets = np.frombuffer(b"", np.uint8), np.zeros(1, np.int64)
    read_fields(raw, offsets, offsets, np.zeros((TABLE_ROWS, 0), np.int64))
    read_lists(raw, offsets[:0], offsets, offsets, offsets, offsets)
