"""Compiled loops over the files of a TSDB block of Prometheus: checksums, entries of the index, XOR chunks.

Kernels that go through several things return ``(status, number of the one at fault)``.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np

from ingest.profiles.jit import checked_kernel, inlined_kernel

OK, CUT_OFF, CHECKSUM, MALFORMED = range(4)

_CASTAGNOLI: Final = 0x82F63B78
_CHECKSUM_BYTES: Final = 4


def _checksum_table() -> Any:
    table = np.arange(256, dtype=np.int64)
    for _ in range(8):
        table = (table >> 1) ^ (table & 1) * _CASTAGNOLI
    return table


_TABLE: Final = _checksum_table()


@checked_kernel
def has_checksum(data: Any, start: int, end: int) -> bool:
    """Return whether the bytes from ``start`` to ``end`` are followed by their CRC-32C."""
    crc, told = 0xFFFFFFFF, 0
    for at in range(start, end):
        crc = _TABLE[(crc ^ data[at]) & 0xFF] ^ (crc >> 8)
    for at in range(end, end + _CHECKSUM_BYTES):
        told = told << 8 | data[at]
    return told == crc ^ 0xFFFFFFFF


@inlined_kernel
def _unsigned(data: Any, at: int, end: int) -> tuple[int, int]:
    """Return a varint and the place behind it, which is beyond ``end`` if there is none."""
    value = shift = 0
    while at < end and shift < 64:
        byte = int(data[at])
        value |= (byte & 0x7F) << shift
        at += 1
        shift += 7
        if byte < 0x80:
            return value, at
    return 0, end + 1


@inlined_kernel
def _signed(value: int) -> int:
    """Undo the zigzag coding."""
    return ((value >> 1) & 0x7FFF_FFFF_FFFF_FFFF) ^ -(value & 1)


@checked_kernel
def read_numbers(data: Any, at: int, end: int, numbers: Any) -> int:
    """Read the varints from ``at`` to ``end``; return how many there are, -1 if the last one has no end."""
    count = 0
    while at < end:
        value, at = _unsigned(data, at, end)
        numbers[count] = value
        count += 1
    return count if at == end else -1


@checked_kernel
def find_symbols(data: Any, at: int, end: int, starts: Any, ends: Any) -> bool:
    """Set where the texts of a symbol table lie; return whether all are there."""
    for index in range(starts.shape[0]):
        length, at = _unsigned(data, at, end)
        if length < 0 or length > end - at:
            return False
        starts[index], ends[index] = at, at + length
        at += length
    return True


@checked_kernel
def find_entries(data: Any, places: Any, extra: int, starts: Any, ends: Any) -> tuple[int, int]:
    """Set where the contents of entries lie: each is a length, ``extra`` bytes more than it says, and a checksum."""
    size = data.shape[0] - _CHECKSUM_BYTES - extra
    for index in range(places.shape[0]):
        length, at = _unsigned(data, places[index], size)
        if length < 0 or length > size - at:
            return CUT_OFF, index
        starts[index], ends[index] = at, at + extra + length
        if not has_checksum(data, at, at + extra + length):
            return CHECKSUM, index
    return OK, 0


@checked_kernel
def read_series(
    data: Any, starts: Any, ends: Any, symbols: Any, symbol_ends: Any, chunks: Any, chunk_ends: Any
) -> tuple[int, int]:
    """Read entries of series: the symbols of their labels, and the references of their chunks.

    ``symbols`` and ``chunks`` have room for one number for each byte of the entries.
    """
    symbol = chunk = 0
    for index in range(starts.shape[0]):
        end = ends[index]
        labels, at = _unsigned(data, starts[index], end)
        if labels < 0 or labels > (end - at) // 2:
            return MALFORMED, index
        for _ in range(2 * labels):
            value, at = _unsigned(data, at, end)
            symbols[symbol] = value
            symbol += 1
        count, at = _unsigned(data, at, end)
        if count < 0 or count > (end - at) // 3:
            return MALFORMED, index
        reference = 0
        for number in range(count):
            value, at = _unsigned(data, at, end)  # first and last time: the chunk has them too
            value, at = _unsigned(data, at, end)
            value, at = _unsigned(data, at, end)
            reference += _signed(value) if number else value
            chunks[chunk] = reference
            chunk += 1
        if at != end:
            return MALFORMED, index
        symbol_ends[index], chunk_ends[index] = symbol, chunk
    return OK, 0


@inlined_kernel
def _bits(data: Any, bit: int, count: int, end: int) -> int:
    """Return up to 64 bits from a place counted in bits; those behind the byte ``end`` are 0."""
    value = 0
    while count:
        left = 8 - (bit & 7)
        taken = min(left, count)
        byte = int(data[bit >> 3]) if bit >> 3 < end else 0
        value = value << taken | (byte >> (left - taken)) & ((1 << taken) - 1)
        bit += taken
        count -= taken
    return value


@checked_kernel
def _read_chunk(data: Any, at: int, end: int, times: Any, values: Any) -> bool:
    """Fill ``times`` and the bits of ``values`` from one chunk; return whether it has that many samples."""
    time, at = _unsigned(data, at, end)
    time, value = _signed(time), _bits(data, 8 * at, 64, end)
    times[0], values[0] = time, value
    bit = 8 * at + 64
    step = width = trailing = 0
    for sample in range(1, times.shape[0]):
        if sample == 1:
            step, at = _unsigned(data, bit >> 3, end)
            bit = 8 * at
        elif _bits(data, bit, 1, end):
            prefix = _bits(data, bit + 1, 3, end)
            size = 14 if prefix < 4 else 17 if prefix < 6 else 20 if prefix < 7 else 64
            bit += 2 if prefix < 4 else 3 if prefix < 6 else 4
            change = _bits(data, bit, size, end)
            bit += size
            step += change - (1 << size) if size < 64 and change > 1 << (size - 1) else change
        else:
            bit += 1
        time += step
        if _bits(data, bit, 1, end):
            if _bits(data, bit + 1, 1, end):
                width = _bits(data, bit + 7, 6, end) or 64
                trailing = 64 - _bits(data, bit + 2, 5, end) - width
                bit += 11
                if trailing < 0:
                    return False
            value ^= _bits(data, bit + 2, width, end) << trailing
            bit += 2 + width
        else:
            bit += 1
        times[sample], values[sample] = time, value
    return bit <= 8 * end


@checked_kernel
def read_chunks(
    data: Any, starts: Any, ends: Any, firsts: Any, counts: Any, times: Any, values: Any
) -> tuple[int, int]:
    """Read ``counts`` samples of each XOR chunk, which begin at ``starts``, to ``firsts`` of times and values."""
    for index in range(starts.shape[0]):
        first, stop = firsts[index], firsts[index] + counts[index]
        if first < stop and not _read_chunk(data, starts[index], ends[index], times[first:stop], values[first:stop]):
            return MALFORMED, index
    return OK, 0


def warm_up() -> None:
    """Compile every kernel of this file, for files that are mapped to be read."""
    data, none = np.frombuffer(bytes(4), np.uint8), np.zeros(0, np.int64)
    has_checksum(data, 0, 0)
    read_numbers(data, 0, 0, none)
    find_symbols(data, 0, 0, none, none)
    find_entries(data, none, 0, none, none)
    read_series(data, none, none, none, none, none, none)
    read_chunks(data, none, none, none, none, none, none)
