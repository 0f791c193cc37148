"""Kernels that detect and repair invalid UTF-8, such as Latin-1 names, split characters and raw bytes."""

from typing import Any

import numpy as np

from ingest.jit.decorators import checked_kernel, kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import I64, U8

#: U+FFFD in UTF-8.
_MARK = (0xEF, 0xBF, 0xBD)


@leaf
@kernel
def character(raw: U8, position: int, end: int) -> int:
    """Return the length in bytes of the character at ``position``, or the negated length of an ill-formed sequence.

    Well-formed sequences are those in table 3-7 of Unicode 15. The maximal subpart of an ill-formed sequence counts as
    one error, as in other decoders that substitute U+FFFD.
    """
    lead = raw[position]
    if lead < 0x80:
        return 1
    low, high = 0x80, 0xBF
    if 0xC2 <= lead <= 0xDF:
        size = 2
    elif 0xE0 <= lead <= 0xEF:
        size = 3
        if lead == 0xE0:
            low = 0xA0
        elif lead == 0xED:
            high = 0x9F
    elif 0xF0 <= lead <= 0xF4:
        size = 4
        if lead == 0xF0:
            low = 0x90
        elif lead == 0xF4:
            high = 0x8F
    else:
        return -1
    for offset in range(1, size):
        if position + offset == end or not low <= raw[position + offset] <= high:
            return -offset
        low, high = 0x80, 0xBF
    return size


@leaf
@kernel
def valid_utf8(raw: U8, position: int, end: int) -> bool:
    """Return whether ``raw[position:end]`` is well-formed UTF-8."""
    while position < end:
        size = character(raw, position, end)
        if size < 0:
            return False
        position += size
    return True


@checked_kernel
def repair_texts(raw: U8, strings: I64, repaired: U8, report: I64) -> Any:
    """Write each invalid string to ``repaired``, with U+FFFD for every error. Return the number of bytes needed.

    raw: uint8[n]. strings: int64[S, 2], offsets and lengths; the entries of repaired strings are updated as if
    ``repaired`` were appended to ``raw``. If ``repaired`` is empty, the bytes are only counted. report: int64[2], set
    to the number of invalid strings and the index of the first.
    """
    used = 0
    report[:] = 0
    for index in range(len(strings)):
        position, end = strings[index, 0], strings[index, 0] + strings[index, 1]
        if valid_utf8(raw, position, end):
            continue
        if report[0] == 0:
            report[1] = index
        report[0] += 1
        start = used
        while position < end:
            size = character(raw, position, end)
            for offset in range(size if size > 0 else len(_MARK)):
                if len(repaired) > 0:
                    repaired[used] = raw[position + offset] if size > 0 else _MARK[offset]
                used += 1
            position += abs(size)
        if len(repaired) > 0:
            strings[index, 0] = len(raw) + start
            strings[index, 1] = used - start
    return used


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    raw, strings = np.frombuffer(b"a\xe4", np.uint8), np.array([[0, 2]])
    valid_utf8(raw, 0, 2)
    character(raw, 0, 2)
    repair_texts(raw, strings, np.zeros(4, np.uint8), np.zeros(2, np.int64))
