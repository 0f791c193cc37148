"""The block writer's kernels, which sort samples into file order and number their span ids."""

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32, U64

_INSERTION_SORT_SAMPLES = 48


@kernel
def arrange_samples(
    starts: I64,
    sizes: U32,
    node: U32,
    value: I64,
    span: U64,
    trace: U64,
    node_map: U32,
    out_offsets: I64,
    out_node: U32,
    out_value: I64,
    out_span: U64,
    out_trace: U64,
) -> int:
    """Copy groups of samples to the output arrays, and return the number of samples written.

    Within each group, samples are sorted by the node number that ``node_map`` gives them. Neighbours with the same
    node, span and trace are summed. ``out_offsets`` is int64[groups + 1]; the other outputs must be large enough for
    all samples of the groups. ``span`` and ``out_span`` are either both empty or both full-sized, and so are ``trace``
    and ``out_trace``.
    """
    longest = np.int64(0)
    for size in sizes:
        longest = max(longest, size)
    keys = np.empty(longest, np.uint64)
    with_spans = len(out_span) > 0
    with_traces = len(out_trace) > 0
    used = 0
    out_offsets[0] = 0
    for i in range(len(starts)):
        start, count = starts[i], np.int64(sizes[i])
        is_sorted = True
        for j in range(count):
            keys[j] = (np.uint64(node_map[node[start + j]]) << np.uint64(32)) | np.uint64(j)
            # Most groups have a few samples, for which an insertion sort is several times faster.
            at = j
            while at > 0 and keys[at - 1] > keys[at] and j < _INSERTION_SORT_SAMPLES:
                keys[at - 1], keys[at] = keys[at], keys[at - 1]
                at -= 1
            is_sorted &= j == 0 or keys[j - 1] < keys[j]
        if not is_sorted:
            keys[:count].sort()
        first = used
        for j in range(count):
            new_node = np.uint32(keys[j] >> np.uint64(32))
            source = start + np.int64(keys[j] & np.uint64(0xFFFFFFFF))
            same = used > first and out_node[used - 1] == new_node
            if same and with_spans:
                same = out_span[used - 1] == span[source]
            if same and with_traces:
                same = out_trace[used - 1, 0] == trace[source, 0] and out_trace[used - 1, 1] == trace[source, 1]
            if same:
                out_value[used - 1] += value[source]
            else:
                out_node[used] = new_node
                out_value[used] = value[source]
                if with_spans:
                    out_span[used] = span[source]
                if with_traces:
                    out_trace[used, 0], out_trace[used, 1] = trace[source, 0], trace[source, 1]
                used += 1
        out_offsets[i + 1] = used
    return used


@kernel
def index_spans(offsets: I64, span: U64, trace: U64) -> tuple[U32, I64, U64]:
    """List the distinct (span id, trace id) pairs of each row. Either column may be empty.

    Returns each sample's position in its row's list, counted from 1, or 0 if it has no ids; the offsets of the lists;
    and their entries as uint64[n, 3].
    """
    index, starts = np.zeros(offsets[-1], np.uint32), np.zeros(len(offsets), np.int64)
    ids = np.empty((offsets[-1], 3), np.uint64)
    # A direct-mapped cache, which bounds the work per sample. A collision merely lists a pair twice.
    recent = np.full(1 << 14, -1, np.int64)
    used, zero = 0, np.uint64(0)
    for row in range(len(offsets) - 1):
        for at in range(offsets[row], offsets[row + 1]):
            own = span[at] if len(span) > 0 else zero
            high, low = (trace[at, 0], trace[at, 1]) if len(trace) > 0 else (zero, zero)
            if own | high | low:
                slot = (own + high + low) * np.uint64(0x9E3779B97F4A7C15) >> np.uint64(50)
                found = recent[slot]
                if found < starts[row] or ids[found, 0] != own or ids[found, 1] != high or ids[found, 2] != low:
                    ids[used, 0], ids[used, 1], ids[used, 2] = own, high, low
                    recent[slot] = found = used
                    used += 1
                index[at] = found - starts[row] + 1
        starts[row + 1] = used
    return index, starts, ids[:used]


def warm_up() -> None:
    """Compile every kernel of this file."""
    u32, i64, u64 = np.zeros(1, np.uint32), np.zeros(1, np.int64), np.zeros(1, np.uint64)
    offsets, trace = np.array([0, 1], np.int64), np.zeros((1, 2), np.uint64)
    index_spans(offsets, u64, trace)
    arrange_samples(
        i64, u32, u32, i64, u64, trace, u32, offsets.copy(), u32.copy(), i64.copy(), u64.copy(), trace.copy()
    )
