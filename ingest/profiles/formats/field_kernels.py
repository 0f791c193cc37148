"""Compiled reading of protobuf whatever the messages are: their fields as a table.

The rules of protobuf are those of :mod:`ingest.profiles.pprof.varint_kernels`.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from ingest.jit.decorators import checked_kernel
from ingest.profiles.pprof.varint_kernels import BYTES, LOW, VARINT, read_length, read_tag, read_varint, skip_field
from ingest.profiles.stacks.columns import I64, U8

#: Rows of the table: number of the message that a field is in; field number and wire type as protobuf packs them; where
#: its tag begins; where its content begins, of a varint its value; where it ends.
MESSAGE, TAG, BEGIN, FIRST, END = range(5)
TABLE_ROWS = 5


@checked_kernel
def read_fields(raw: U8, starts: I64, ends: I64, table: I64) -> Any:
    """Note the fields of the messages from each start to its end; return how many there are, or a negative status.

    table: int64[TABLE_ROWS, n]. What does not fit is only counted.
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
    """Read repeated varints, packed or not, from their rows of the table; return how many, or a negative status.

    numbers: int64[as many as there are bytes]. offsets: int64[n + 1], where those of each row begin.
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
    """Compile the kernels for the dtypes of real use."""
    raw, places = np.frombuffer(b"", np.uint8), np.zeros(1, np.int64)
    read_fields(raw, places, places, np.zeros((TABLE_ROWS, 0), np.int64))
    read_lists(raw, places[:0], places, places, places, places)
