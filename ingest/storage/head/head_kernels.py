"""Kernels that append the samples of a push to a head, and read them back.

The row table is int64[COLUMNS, capacity] with one matrix row per column, so each column is contiguous and a kernel
takes one argument instead of ten. Unsigned ids are stored as their bit patterns.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import I64, U32, U64

SERIES, TIME, ID_HI, ID_LO, DURATION, PERIOD, TOTAL, CHUNK, OFFSET, COUNT = range(10)
#: The range of a row in the table of sample groups. The range is empty if the row has no sample labels.
FIRST_GROUP, GROUPS = 10, 11
COLUMNS = 12


@leaf
@kernel
def append_groups(
    node_map: U32,
    samples: Any,
    is_fresh: NDArray[np.bool_],
    series: I64,
    table: I64,
    row: int,
    chunk: int,
    chunk_node: U32,
    chunk_value: I64,
    chunk_span: U64,
    chunk_trace: U64,
    offset: int,
) -> tuple[int, int]:
    """Append the profile groups that the head does not have yet. Return the new row count and chunk offset.

    Each group adds one row per sample type that has a non-zero value. ``samples`` is the
    :class:`~ingest.profiles.record.record_columns.SampleColumns` of all groups, and ``series`` has one entry per group
    and sample type. The caller must reserve one row per sample type in ``table``, and one chunk entry per non-zero
    value. ``chunk_span`` and ``chunk_trace`` are empty if no sample in the chunk has span or trace ids.
    """
    values, spans, traces, words, sample_node, group_counts, profile_ids = samples
    groups = len(is_fresh)
    first = first_value = first_span = kind = np.int64(0)
    for group in range(groups):
        types, count = np.int64(group_counts[4 * group + 1]), np.int64(group_counts[4 * group + 2])
        with_spans = group_counts[4 * group + 3] > 0 and len(chunk_span) > 0
        high = low = np.uint64(0)
        for at in range(16 * group, 16 * group + 8):
            high = high << np.uint64(8) | np.uint64(profile_ids[at])
            low = low << np.uint64(8) | np.uint64(profile_ids[at + 8])
        for _ in range(types if is_fresh[group] else 0):
            start = offset
            total = np.int64(0)
            for i in range(count):
                value = values[first_value + i]
                if value != 0:
                    chunk_node[offset] = node_map[sample_node[first + i]]
                    chunk_value[offset] = value
                    if with_spans:
                        chunk_span[offset] = spans[first_span + i]
                    if len(chunk_trace) > 0 and len(traces) > 0:
                        chunk_trace[offset, 0] = traces[2 * (first + i)]
                        chunk_trace[offset, 1] = traces[2 * (first + i) + 1]
                    total += value
                    offset += 1
            if offset > start:
                table[SERIES, row] = series[kind]
                table[ID_HI, row] = np.int64(high)
                table[ID_LO, row] = np.int64(low)
                table[TIME, row] = words[group]
                table[DURATION, row] = words[groups + group]
                table[PERIOD, row] = words[2 * groups + group]
                table[TOTAL, row] = total
                table[CHUNK, row] = chunk
                table[OFFSET, row] = start
                table[COUNT, row] = offset - start
                row += 1
            first_value += count
            kind += 1
        if not is_fresh[group]:
            first_value += types * count
            kind += types
        first += count
        first_span += np.int64(group_counts[4 * group + 3])
    return row, offset


@leaf
@kernel
def append_labelled(
    node_map: U32, samples: Any, label_sets: U32, series: I64, table: I64, row: int, chunk: int, chunk_node: U32,
    chunk_value: I64, chunk_span: U64, chunk_trace: U64, offset: int, group_table: U32, entry: int,
) -> tuple[int, int, int]:  # fmt: skip
    """Like :func:`append_groups`, for the groups of one profile: they share one row per sample type.

    The label set and size of each non-empty group are written to ``group_table`` (uint32[2, capacity]), beginning at
    ``entry``. The next free entry is returned too.
    """
    values, spans, traces, words, sample_node, group_counts, profile_ids = samples
    groups, types = len(label_sets), len(series)
    high = low = np.uint64(0)
    for at in range(8):
        high = high << np.uint64(8) | np.uint64(profile_ids[at])
        low = low << np.uint64(8) | np.uint64(profile_ids[at + 8])
    for kind in range(types):
        start, first_entry = offset, entry
        total = first = first_span = np.int64(0)
        for group in range(groups):
            count, span_count = np.int64(group_counts[4 * group + 2]), np.int64(group_counts[4 * group + 3])
            group_start = offset
            for i in range(count):
                value = values[first * types + kind * count + i]
                if value != 0:
                    chunk_node[offset] = node_map[sample_node[first + i]]
                    chunk_value[offset] = value
                    if span_count > 0:
                        chunk_span[offset] = spans[first_span + i]
                    if len(traces) > 0:
                        chunk_trace[offset, 0] = traces[2 * (first + i)]
                        chunk_trace[offset, 1] = traces[2 * (first + i) + 1]
                    total += value
                    offset += 1
            if offset > group_start:
                group_table[0, entry], group_table[1, entry] = label_sets[group], offset - group_start
                entry += 1
            first += count
            first_span += span_count
        if offset > start:
            table[SERIES, row], table[ID_HI, row], table[ID_LO, row] = series[kind], np.int64(high), np.int64(low)
            table[TIME, row], table[DURATION, row], table[PERIOD, row] = words[0], words[groups], words[2 * groups]
            table[TOTAL, row], table[CHUNK, row] = total, chunk
            table[OFFSET, row], table[COUNT, row] = start, offset - start
            table[FIRST_GROUP, row], table[GROUPS, row] = first_entry, entry - first_entry
            row += 1
    return row, offset, entry


@kernel
def gather_rows(
    node: U32,
    value: I64,
    span: U64,
    trace: U64,
    offset: I64,
    count: I64,
    target: I64,
    out_node: U32,
    out_value: I64,
    out_span: U64,
    out_trace: U64,
) -> None:
    """Copy rows of one chunk to the output columns, at the offsets in ``target``.

    ``out_span`` and ``out_trace`` may be empty.
    """
    for i in range(len(offset)):
        to = target[i]
        for j in range(offset[i], offset[i] + count[i]):
            out_node[to] = node[j]
            out_value[to] = value[j]
            if len(out_span) > 0:
                out_span[to] = span[j] if len(span) > 0 else np.uint64(0)
            if len(out_trace) > 0:
                for half in range(2):
                    out_trace[to, half] = trace[j, half] if len(trace) > 0 else np.uint64(0)
            to += 1


def warm_up() -> None:
    """Compile every kernel of this file."""
    u32, i64, u64 = np.zeros(1, np.uint32), np.ones(1, np.int64), np.zeros(1, np.uint64)
    trace = np.zeros((1, 2), np.uint64)
    samples = i64, u64, u64[:0], np.zeros(3, np.int64), u32, np.ones(4, np.uint32), np.zeros(16, np.uint8)
    table = np.zeros((COLUMNS, 1), np.int64)
    append_groups(
        u32, samples, np.ones(1, np.bool_), i64, table, 0, 0, u32.copy(), i64.copy(), u64.copy(), trace.copy(), 0
    )
    chunk = u32.copy(), i64.copy(), u64.copy(), trace.copy()
    append_labelled(u32, samples, u32, i64, table, 0, 0, *chunk, 0, np.zeros((2, 1), np.uint32), 0)
    zero = np.zeros(1, np.int64)
    gather_rows(u32, i64, u64, trace, zero, i64, zero, u32.copy(), i64.copy(), u64.copy(), trace.copy())
