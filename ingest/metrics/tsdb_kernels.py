"""Kernels that read the files of a Prometheus TSDB block: checksums, index entries and chunks.

Kernels that process several items return ``(status, index of the failing item)``.
"""

from typing import Any, Final

import numpy as np

from ingest.jit.decorators import checked_kernel, inlined_kernel
from ingest.metrics.histograms import COUNT, CUSTOM, HEAD_NUMBERS, SCHEMA, SUM, THRESHOLD, ZERO
from ingest.metrics.sent_samples import STALE

OK, CUT_OFF, CHECKSUM, MALFORMED = range(4)
#: Kinds of histogram cell: a positive bucket's count, a negative bucket's count, or a custom bucket bound.
POSITIVE, NEGATIVE, BOUND = range(3)

_CASTAGNOLI: Final = 0x82F63B78
_CHECKSUM_BYTES: Final = 4
_STALE: Final = int(STALE)
#: The order of a histogram's fields in a chunk.
_COUNT_AT, _ZERO_AT, _SUM_AT, _BUCKETS_AT = range(4)
#: Maximum number of buckets per histogram in a chunk, including empty ones. Also the limit on custom bounds.
_MAX_BUCKETS: Final = 1 << 16
#: Bit width of a varbit integer, by the number of leading ones in its prefix.
_VARBIT_SIZES: Final = np.array([0, 3, 6, 9, 12, 18, 25, 56, 64], np.int64)
#: Bit width of the timestamp delta-of-delta in an XOR2 chunk, by the number of leading ones in the prefix.
_XOR2_STEP_SIZES: Final = np.array([0, 0, 13, 20, 64, 0], np.int64)
#: How an XOR2 value differs from the baseline, by the number of leading ones in its prefix.
_UNCHANGED, _SAME_WINDOW, _NEW_WINDOW, _IS_STALE = range(4)


def _checksum_table() -> Any:
    table = np.arange(256, dtype=np.int64)
    for _ in range(8):
        table = (table >> 1) ^ (table & 1) * _CASTAGNOLI
    return table


_TABLE: Final = _checksum_table()


@checked_kernel
def has_checksum(data: Any, start: int, end: int) -> bool:
    """Return whether the bytes from ``start`` to ``end`` are followed by their CRC-32C."""
    crc, stored = 0xFFFFFFFF, 0
    for at in range(start, end):
        crc = _TABLE[(crc ^ data[at]) & 0xFF] ^ (crc >> 8)
    for at in range(end, end + _CHECKSUM_BYTES):
        stored = stored << 8 | data[at]
    return stored == crc ^ 0xFFFFFFFF


@inlined_kernel
def _unsigned(data: Any, at: int, end: int) -> tuple[int, int]:
    """Return a varint and the position after it. The position is beyond ``end`` if the varint is invalid."""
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
    """Decode a zigzag-encoded integer."""
    return ((value >> 1) & 0x7FFF_FFFF_FFFF_FFFF) ^ -(value & 1)


@checked_kernel
def read_numbers(data: Any, at: int, end: int, numbers: Any) -> int:
    """Read the varints from ``at`` to ``end``. Return their count, or -1 if the last varint is truncated."""
    count = 0
    while at < end:
        value, at = _unsigned(data, at, end)
        numbers[count] = value
        count += 1
    return count if at == end else -1


@checked_kernel
def find_symbols(data: Any, at: int, end: int, starts: Any, ends: Any) -> bool:
    """Fill ``starts`` and ``ends`` with the spans of a symbol table's strings. Return False if it is truncated."""
    for index in range(starts.shape[0]):
        length, at = _unsigned(data, at, end)
        if length < 0 or length > end - at:
            return False
        starts[index], ends[index] = at, at + length
        at += length
    return True


@checked_kernel
def find_entries(data: Any, positions: Any, extra: int, starts: Any, ends: Any) -> tuple[int, int]:
    """Locate the entries at ``positions`` and verify their checksums.

    The start and end of each entry's content are written to ``starts`` and ``ends``. An entry consists of a length,
    ``length + extra`` bytes of content, and a checksum.
    """
    size = data.shape[0] - _CHECKSUM_BYTES - extra
    for index in range(positions.shape[0]):
        length, at = _unsigned(data, positions[index], size)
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
    """Read the label symbols and chunk references of series entries.

    The output arrays ``symbols`` and ``chunks`` must each have as many elements as the entries have bytes.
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
            value, at = _unsigned(data, at, end)  # skip min and max time, which the chunk also has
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
    """Read up to 64 bits at bit offset ``bit``. Bits beyond the byte offset ``end`` read as 0."""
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
def _in_window(data: Any, bit: int, end: int, window: int, is_new: bool) -> tuple[int, int, int]:
    """Read an XOR-encoded float like :func:`_flipped`, when the control bits have already been read.

    If ``is_new`` is set, a new window of significant bits is read first.
    """
    if is_new:
        width = _bits(data, bit + 5, 6, end) or 64
        trailing = 64 - _bits(data, bit, 5, end) - width
        if trailing < 0:
            return 0, 8 * end + 1, window
        bit, window = bit + 11, width << 8 | trailing
    return _bits(data, bit, window >> 8, end) << (window & 0xFF), bit + (window >> 8), window


@inlined_kernel
def _flipped(data: Any, bit: int, end: int, window: int) -> tuple[int, int, int]:
    """Read the XOR of a float with the previous float. Return the XOR, the next bit offset and the window.

    The window says which bits are stored. It is encoded as the number of significant bits times 256, plus the number of
    trailing zeros. For a malformed window, the returned offset is beyond ``end``.
    """
    if not _bits(data, bit, 1, end):
        return 0, bit + 1, window
    return _in_window(data, bit + 2, end, window, _bits(data, bit + 1, 1, end) == 1)


@checked_kernel
def _read_chunk(data: Any, at: int, end: int, times: Any, values: Any) -> bool:
    """Fill ``times`` and the raw bits of ``values`` from an XOR chunk. Return False if it has too few samples."""
    time, at = _unsigned(data, at, end)
    time, value = _signed(time), _bits(data, 8 * at, 64, end)
    times[0], values[0] = time, value
    bit = 8 * at + 64
    step = window = 0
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
        flipped, bit, window = _flipped(data, bit, end, window)
        value ^= flipped
        times[sample], values[sample] = time, value
    return bit <= 8 * end


@checked_kernel
def _leading_ones(data: Any, bit: int, most: int, end: int) -> tuple[int, int]:
    """Count consecutive 1 bits, stopping at a 0 bit or after ``most`` bits. Return the count and the next
    bit offset.
    """
    prefix, ones = _bits(data, bit, most, end), 0
    while ones < most and prefix >> (most - 1 - ones) & 1:
        ones += 1
    return ones, bit + min(ones + 1, most)


@checked_kernel
def _varbit(data: Any, bit: int, end: int, is_signed: bool) -> tuple[int, int]:
    """Return a varbit integer and the next bit offset."""
    ones, bit = _leading_ones(data, bit, len(_VARBIT_SIZES) - 1, end)
    size = _VARBIT_SIZES[ones]
    value = _bits(data, bit, size, end)
    return value - (1 << size) if is_signed and 0 < size < 64 and value > 1 << (size - 1) else value, bit + size


@checked_kernel
def _skip_start_time(data: Any, bit: int, end: int, header: int, sample: int) -> int:
    """Skip a sample's start timestamp, if there is one, and return the next bit offset.

    The top bit of the chunk's ``header`` is set if the first sample has a start timestamp, stored as a varint. The
    other bits give a sample index: that sample and all later samples have a start timestamp.
    """
    if sample == 0 and header & 0x80:
        while _bits(data, bit, 1, end):
            bit += 8
        return bit + 8
    return _varbit(data, bit, end, True)[1] if 0 < header & 0x7F <= sample else bit


@checked_kernel
def _read_xor2_chunk(data: Any, at: int, end: int, times: Any, values: Any) -> bool:
    """Like :func:`_read_chunk`, for the XOR2 encoding.

    In XOR2, time and value share one control prefix, and a stale marker does not change the value that the next sample
    is XORed with.
    """
    header = _bits(data, 8 * at, 8, end)
    time, at = _unsigned(data, at + 1, end)
    time, value = _signed(time), _bits(data, 8 * at, 64, end)
    times[0], values[0] = time, value
    baseline = 0 if value == _STALE else value
    bit = _skip_start_time(data, 8 * at + 64, end, header, 0)
    step = window = 0
    for sample in range(1, times.shape[0]):
        if sample == 1:
            step, at = _unsigned(data, bit >> 3, end)
            change, bit = _leading_ones(data, 8 * at, _IS_STALE, end)
        else:
            control, bit = _leading_ones(data, bit, len(_XOR2_STEP_SIZES) - 1, end)
            size = _XOR2_STEP_SIZES[control]
            if size:
                delta = _bits(data, bit, size, end)
                step += delta - (1 << size) if size < 64 and delta >= 1 << (size - 1) else delta
                change, bit = _leading_ones(data, bit + size, _IS_STALE, end)
            elif control == 1:
                change, bit = _SAME_WINDOW + _bits(data, bit, 1, end), bit + 1
            else:
                change = _IS_STALE if control else _UNCHANGED
        if _UNCHANGED < change < _IS_STALE:
            flipped, bit, window = _in_window(data, bit, end, window, change == _NEW_WINDOW)
            baseline ^= flipped
        time += step
        times[sample], values[sample] = time, _STALE if change == _IS_STALE else baseline
        bit = _skip_start_time(data, bit, end, header, sample)
    return bit <= 8 * end


@checked_kernel
def read_chunks(
    data: Any, starts: Any, ends: Any, are_xor2: Any, firsts: Any, counts: Any, times: Any, values: Any
) -> tuple[int, int]:
    """Decode the float chunks at ``starts`` into ``times`` and ``values``.

    Chunk i has ``counts[i]`` samples, which are written starting at index ``firsts[i]``.
    """
    for index in range(starts.shape[0]):
        first, stop = firsts[index], firsts[index] + counts[index]
        if first == stop:
            continue
        if are_xor2[index]:
            is_whole = _read_xor2_chunk(data, starts[index], ends[index], times[first:stop], values[first:stop])
        else:
            is_whole = _read_chunk(data, starts[index], ends[index], times[first:stop], values[first:stop])
        if not is_whole:
            return MALFORMED, index
    return OK, 0


@inlined_kernel
def _bits_of(number: float) -> int:
    return int(np.float64(number).view(np.int64))


@checked_kernel
def _read_layout(data: Any, at: int, end: int, head: Any, layout: Any) -> tuple[int, int]:
    """Read a histogram chunk's bucket layout. Return the number of rows written (-1 on error) and the next bit offset.

    ``layout`` receives one (side, index) row per bucket, followed by one (BOUND, float bits) row per custom bound.
    """
    exponent, bit, rows = _bits(data, 8 * at, 8, end), 8 * at + 8, 0
    if exponent == 255:
        head[THRESHOLD] = _bits(data, bit, 64, end)
        bit += 64
    else:
        head[THRESHOLD] = _bits_of(2.0 ** (exponent - 244)) if exponent else 0
    schema, bit = _varbit(data, bit, end, True)
    head[SCHEMA] = _bits_of(schema)
    for side in range(POSITIVE, NEGATIVE + 1):
        spans, bit = _varbit(data, bit, end, False)
        index = 0
        for span in range(min(spans, _MAX_BUCKETS)):
            length, bit = _varbit(data, bit, end, False)
            gap, bit = _varbit(data, bit, end, True)
            if length < 0 or length > _MAX_BUCKETS - rows or (span > 0 and gap < 0):
                return -1, bit
            index += gap
            for _ in range(length):
                layout[rows, 0], layout[rows, 1] = side, index
                rows, index = rows + 1, index + 1
    if schema == CUSTOM:
        bounds, bit = _varbit(data, bit, end, False)
        if bounds > _MAX_BUCKETS:
            return -1, bit
        for _ in range(bounds):
            thousandths, bit = _varbit(data, bit, end, False)  # plus 1; 0 means that a float follows
            layout[rows, 0] = BOUND
            layout[rows, 1] = _bits_of((thousandths - 1) / 1000) if thousandths else _bits(data, bit, 64, end)
            rows, bit = rows + 1, bit if thousandths else bit + 64
    return rows if bit <= 8 * end else -1, bit


@checked_kernel
def measure_histograms(data: Any, starts: Any, ends: Any, widths: Any) -> tuple[int, int]:
    """Count the buckets and the custom bounds of each chunk, and write the sum of both counts to ``widths``."""
    head, layout = np.zeros(HEAD_NUMBERS, np.int64), np.empty((2 * _MAX_BUCKETS, 2), np.int64)
    for index in range(starts.shape[0]):
        widths[index] = _read_layout(data, starts[index], ends[index], head, layout)[0]
        if widths[index] < 0:
            return MALFORMED, index
    return OK, 0


@checked_kernel
def _read_histogram(data: Any, bit: int, end: int, is_first: bool, is_float: bool, numbers: Any, steps: Any) -> int:
    """Decode the next histogram into ``numbers`` (count, zero count, sum, buckets), and return the next bit offset.

    ``steps`` is the decoder state: the last delta of each integer, and the XOR window of each float.
    """
    for at in range(numbers.shape[0]):
        if at == _BUCKETS_AT and numbers[_SUM_AT] == _STALE:  # a stale marker has no buckets
            break
        if not is_float and at != _SUM_AT:
            change, bit = _varbit(data, bit, end, at >= _BUCKETS_AT or not is_first)
            steps[at] = 0 if is_first else steps[at] + change
            numbers[at] = change if is_first else numbers[at] + steps[at]
        elif is_first:
            numbers[at], steps[at] = _bits(data, bit, 64, end), 0
            bit += 64
        else:
            flipped, bit, window = _flipped(data, bit, end, steps[at])
            numbers[at], steps[at] = numbers[at] ^ flipped, window
    return bit


@checked_kernel
def read_histograms(
    data: Any,
    starts: Any,
    ends: Any,
    counts: Any,
    are_floats: Any,
    start_headers: Any,
    times: Any,
    heads: Any,
    cells: Any,
) -> tuple[int, int]:
    """Read ``counts`` histograms from each chunk. The chunks must have passed :func:`measure_histograms`.

    ``heads`` receives the float bits of all head fields except the hint. ``cells`` receives one row per bucket and
    bound: the kind (POSITIVE, NEGATIVE or BOUND), the index, and the float bits of the value.
    """
    head, layout = np.zeros(HEAD_NUMBERS, np.int64), np.empty((2 * _MAX_BUCKETS, 2), np.int64)
    numbers, steps = np.zeros(_BUCKETS_AT + _MAX_BUCKETS, np.int64), np.zeros(_BUCKETS_AT + _MAX_BUCKETS, np.int64)
    row = cell = 0
    for index in range(starts.shape[0]):
        end, is_float = ends[index], are_floats[index]
        width, bit = _read_layout(data, starts[index], end, head, layout)
        buckets = time = step = 0
        while buckets < width and layout[buckets, 0] != BOUND:
            buckets += 1
        for sample in range(counts[index]):
            change, bit = _varbit(data, bit, end, True)
            step = step + change if sample else 0
            time = time + step if sample else change
            bit = _read_histogram(data, bit, end, sample == 0, is_float, numbers[: _BUCKETS_AT + buckets], steps)
            bit = _skip_start_time(data, bit, end, start_headers[index], sample)
            if bit > 8 * end:
                return MALFORMED, index
            times[row], heads[row, THRESHOLD], heads[row, SCHEMA] = time, head[THRESHOLD], head[SCHEMA]
            heads[row, COUNT] = numbers[_COUNT_AT] if is_float else _bits_of(numbers[_COUNT_AT])
            heads[row, ZERO] = numbers[_ZERO_AT] if is_float else _bits_of(numbers[_ZERO_AT])
            heads[row, SUM] = numbers[_SUM_AT]
            count = 0
            for at in range(width):
                kind, place = layout[at, 0], layout[at, 1]
                if kind == BOUND:
                    value = place
                elif is_float:
                    value = numbers[_BUCKETS_AT + at]
                else:  # integer counts are deltas from the previous bucket on the same side
                    count = numbers[_BUCKETS_AT + at] + (count if at and layout[at - 1, 0] == kind else 0)
                    value = _bits_of(count)
                cells[cell, 0], cells[cell, 1], cells[cell, 2] = kind, place, value
                cell += 1
            row += 1
    return OK, 0


def warm_up() -> None:
    """Compile every kernel of this file for read-only, memory-mapped input."""
    data, none = np.frombuffer(bytes(4), np.uint8), np.zeros(0, np.int64)
    has_checksum(data, 0, 0)
    read_numbers(data, 0, 0, none)
    find_symbols(data, 0, 0, none, none)
    find_entries(data, none, 0, none, none)
    read_series(data, none, none, none, none, none, none)
    read_chunks(data, none, none, np.zeros(0, np.bool_), none, none, none, none)
    measure_histograms(data, none, none, none)
    table = np.zeros((0, HEAD_NUMBERS), np.int64)
    read_histograms(data, none, none, none, np.zeros(0, np.bool_), none, none, table, table)
