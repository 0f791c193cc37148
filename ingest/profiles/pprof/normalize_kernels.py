"""Kernels that turn the tables of a decoded profile into label groups and rows.

:func:`select_samples` replaces ids with row numbers and selects the samples to store. ``build_tree`` (in
:mod:`ingest.profiles.pprof.tree_kernels`) interns their symbols and builds the stack tree. :func:`group_samples` finds
label sets, span ids and trace ids. :func:`merge_rows` merges equal stacks and digests each group. The kernels run in
this order on the tables of one :class:`~ingest.profiles.pprof.decode.DecodedProfile`, which they modify in place.

``seed`` is random per process, to prevent hash flooding. It affects only the layout of hash tables, not the results.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.pprof.digest_kernels import (
    SEED_HI,
    SEED_LO,
    absorb_hi,
    absorb_lo,
    digest_code,
    finish,
    seek_digest,
)
from ingest.profiles.pprof.id_kernels import resolve_ids
from ingest.profiles.stacks.columns import I64, U8, U64
from ingest.profiles.stacks.hash_kernels import empty_table, entry, row_at, seek

#: Indices of the per-profile counters that the kernels write to ``counts``.
SELECTED, NEGATIVE, ZERO, UNKNOWN_LOCATION, TRUNCATED_STACKS, OVERFLOW_TYPE, NEGATIVE_VALUES, COUNTERS = range(8)

_SPAN_DIGITS = 16
_SHIFT32 = np.uint64(32)


@kernel
def _without_negative(values: I64) -> Any:
    """Set negative values to 0. Return the bitwise OR of the results, which is 0 if no positive value remains."""
    bits = np.int64(0)
    for index in range(len(values)):
        values[index] = max(values[index], np.int64(0))
        bits |= values[index]
    return bits


@kernel
def select_samples(
    samples: I64,
    refs: I64,
    values: I64,
    mappings: I64,
    locations: I64,
    lines: I64,
    functions: I64,
    type_count: int,
    seed: Any,
    counts: I64,
) -> I64:
    """Replace ids with row numbers, and return the rows of the samples to store in ascending order.

    Negative values are set to 0. Negative values occur alongside valid values in the difference of two heap profiles.
    Samples with no positive value or with an unknown location are dropped. ``counts[OVERFLOW_TYPE]`` is set to 1 + the
    index of the first sample type whose total overflows int64, or stays 0.
    """
    resolve_ids(refs, mappings, locations, lines, functions, seed)
    selected = np.empty(len(samples) - 1, np.int64)
    totals = np.zeros(type_count, np.int64)
    used = 0
    for sample in range(len(samples) - 1):
        first = samples[sample, 1]
        lowest = np.int64(0)
        bits = np.int64(0)
        for index in range(first, first + type_count):
            lowest = min(lowest, values[index])
            bits |= values[index]
        if lowest < 0:
            bits = _without_negative(values[first : first + type_count])
            if bits == 0:
                counts[NEGATIVE] += 1
                continue
            counts[NEGATIVE_VALUES] += 1
        if bits == 0:
            counts[ZERO] += 1
            continue
        lowest = np.int64(0)
        for index in range(samples[sample, 0], samples[sample + 1, 0]):
            lowest = min(lowest, refs[index])
        if lowest < 0:
            counts[UNKNOWN_LOCATION] += 1
            continue
        for column in range(type_count):
            totals[column] += values[first + column]
            if totals[column] < 0 and counts[OVERFLOW_TYPE] == 0:
                counts[OVERFLOW_TYPE] = column + 1
        selected[used] = sample
        used += 1
    counts[SELECTED] = used
    return selected[:used]


@kernel
def group_samples(
    raw: U8, selected: I64, samples: I64, labels: I64, strings: I64, digests: U64, reserved: U64, seed: Any
) -> Any:
    """Group the selected samples by their string labels.

    Returns each sample's group (int64[n]), span id (uint64[n]) and trace id (uint64[n, 2]), and one sample per group
    (int64[G]). Groups are numbered in order of first appearance. ``reserved`` (uint64[3, 2]) has the digests of
    ``span_id``, ``profile_id`` and ``trace_id``, which do not affect grouping.

    A span id is parsed from 16 hexadecimal digits and is 0 if absent. A trace id is parsed from 32 digits into two
    numbers. If no sample has a trace id, that array has no rows.
    """
    groups = np.zeros(len(selected), np.int64)
    spans = np.zeros(len(selected), np.uint64)
    traces = np.zeros((len(selected), 2), np.uint64)
    traced = 0
    members = np.empty(len(selected), np.int64)
    lanes = np.empty((len(selected), 2), np.uint64)
    table = empty_table(len(selected))
    used = 0
    for position in range(len(selected)):
        hi = SEED_HI
        lo = SEED_LO
        for row in range(samples[selected[position], 2], samples[selected[position] + 1, 2]):
            key, value = labels[row, 0], labels[row, 1]
            if value == 0:
                continue
            reserved_as = -1
            for index in range(3):
                if digests[key, 0] == reserved[index, 0] and digests[key, 1] == reserved[index, 1]:
                    reserved_as = index
            if reserved_as < 0:
                hi += finish(absorb_hi(digests[key, 0], digests[value, 0]))
                lo += finish(absorb_lo(digests[key, 1], digests[value, 1]))
            elif reserved_as < 2:
                if _is_hex(raw, strings[value, 0], strings[value, 1], _SPAN_DIGITS):
                    spans[position] = _hex_number(raw, strings[value, 0])
                else:
                    spans[position] = 0
            elif _is_hex(raw, strings[value, 0], strings[value, 1], 2 * _SPAN_DIGITS):
                traces[position, 0] = _hex_number(raw, strings[value, 0])
                traces[position, 1] = _hex_number(raw, strings[value, 0] + _SPAN_DIGITS)
                traced += traces[position, 0] != 0 or traces[position, 1] != 0
        code = digest_code(hi, lo, seed)
        slot = seek_digest(table, lanes, hi, lo, code)
        if table[slot] == 0:
            lanes[used, 0] = hi
            lanes[used, 1] = lo
            members[used] = selected[position]
            table[slot] = entry(code, used)
            used += 1
        groups[position] = row_at(table, slot)
    return groups, spans, traces if traced > 0 else traces[:0], members[:used]


@kernel
def _is_hex(raw: U8, start: int, size: int, digits: int) -> Any:
    """Return whether a string consists of exactly ``digits`` hexadecimal digits."""
    if size != digits:
        return False
    for index in range(start, start + size):
        lower = raw[index] | 0x20
        if not (0x30 <= raw[index] <= 0x39 or 0x61 <= lower <= 0x66):
            return False
    return True


@kernel
def _hex_number(raw: U8, start: int) -> Any:
    """Parse the 16 hexadecimal digits at ``start``."""
    number = np.uint64(0)
    for index in range(start, start + _SPAN_DIGITS):
        byte = raw[index]
        digit = byte - 0x30 if byte <= 0x39 else (byte | 0x20) - 0x57
        number = (number << np.uint64(4)) | np.uint64(digit)
    return number


@kernel
def merge_rows(
    selected: I64,
    samples: I64,
    values: I64,
    type_count: int,
    nodes: I64,
    node_digests: U64,
    groups: I64,
    spans: U64,
    traces: U64,
    group_count: int,
    seed: Any,
) -> Any:
    """Sum the samples that share a group, node, span and trace, and sort the rows by group and node.

    ``nodes`` and ``groups`` are int64[n], one entry per selected sample; samples of group -1 are skipped.

    Returns six arrays: each group's first row (int64[G + 1]); each row's node (uint32[r]), span (uint64[r]) and trace
    (uint64[r, 2]); the values (int64[r * T]); and each group's digest (uint64[G, 2]). The trace array has no rows if
    ``traces`` has none. The values of a group are one block, ordered by sample type. The digest of a group does not
    depend on the order of its samples.
    """
    count = len(selected)
    table = empty_table(count)
    firsts = np.empty(count, np.int64)  # position of the first sample of each row
    row_of = np.empty(count, np.int64)
    node_starts = np.zeros(len(node_digests) + 1, np.int64)
    offsets = np.zeros(group_count + 1, np.int64)
    used = 0
    for position in range(count):
        row_of[position] = -1
        if groups[position] < 0:
            continue
        key = np.uint64(nodes[position]) << np.uint64(32) | np.uint64(groups[position])
        link = spans[position]
        if len(traces) > 0:
            link ^= finish(traces[position, 0]) ^ traces[position, 1]
        code = finish(finish(key ^ seed) ^ link) >> _SHIFT32
        slot = seek(table, code, code)
        while table[slot] != 0:
            other = firsts[row_at(table, slot)]
            if (
                nodes[other] == nodes[position]
                and groups[other] == groups[position]
                and spans[other] == spans[position]
                and (
                    len(traces) == 0
                    or (traces[other, 0] == traces[position, 0] and traces[other, 1] == traces[position, 1])
                )
            ):
                break
            slot = seek(table, code, slot + np.uint64(1))
        if table[slot] == 0:
            firsts[used] = position
            table[slot] = entry(code, used)
            used += 1
            node_starts[nodes[position] + 1] += 1
            offsets[groups[position] + 1] += 1
        row_of[position] = row_at(table, slot)
    targets = _ordered(firsts[:used], nodes, groups, np.cumsum(node_starts), np.cumsum(offsets))
    offsets = np.cumsum(offsets)
    return _summed(
        selected, samples, values, type_count, nodes, node_digests, groups, spans, traces, offsets, firsts[:used],
        row_of, targets,
    )  # fmt: skip


@kernel
def _ordered(firsts: I64, nodes: I64, groups: I64, node_starts: I64, offsets: I64) -> I64:
    """Return the position of each row after sorting by group and node.

    Uses two counting sorts, which overwrite ``node_starts`` and ``offsets``.
    """
    by_node = np.empty(len(firsts), np.int64)
    for row in range(len(firsts)):
        node = nodes[firsts[row]]
        by_node[node_starts[node]] = row
        node_starts[node] += 1
    targets = np.empty(len(firsts), np.int64)
    for index in range(len(by_node)):
        group = groups[firsts[by_node[index]]]
        targets[by_node[index]] = offsets[group]
        offsets[group] += 1
    return targets


@kernel
def _summed(
    selected: I64,
    samples: I64,
    values: I64,
    type_count: int,
    nodes: I64,
    node_digests: U64,
    groups: I64,
    spans: U64,
    traces: U64,
    offsets: I64,
    firsts: I64,
    row_of: I64,
    targets: I64,
) -> Any:
    """Write the rows in sorted order and digest them; see :func:`merge_rows`."""
    rows = len(firsts)
    row_nodes = np.empty(rows, np.uint32)
    row_spans = np.empty(rows, np.uint64)
    row_traces = np.empty((rows if len(traces) > 0 else 0, 2), np.uint64)
    sums = np.zeros(rows * type_count, np.int64)
    for position in range(len(selected)):
        if row_of[position] >= 0:
            group = groups[position]
            width = offsets[group + 1] - offsets[group]
            target = offsets[group] * type_count + targets[row_of[position]] - offsets[group]
            first = samples[selected[position], 1]
            for column in range(type_count):
                sums[target + column * width] += values[first + column]
    digests = np.zeros((len(offsets) - 1, 2), np.uint64)
    for row in range(rows):
        group = groups[firsts[row]]
        width = offsets[group + 1] - offsets[group]
        target = targets[row]
        node = nodes[firsts[row]]
        row_nodes[target] = node
        row_spans[target] = spans[firsts[row]]
        hi = absorb_hi(node_digests[node, 0], row_spans[target])
        lo = absorb_lo(node_digests[node, 1], row_spans[target])
        if len(traces) > 0:
            row_traces[target] = traces[firsts[row]]
            # A zero trace id is skipped, so that digests stay the same as in versions without trace id support.
            if row_traces[target, 0] != 0 or row_traces[target, 1] != 0:
                hi = absorb_hi(hi, row_traces[target, 0])
                lo = absorb_lo(lo, row_traces[target, 1])
        target += offsets[group] * (type_count - 1)
        for column in range(type_count):
            hi = absorb_hi(hi, np.uint64(sums[target + column * width]))
            lo = absorb_lo(lo, np.uint64(sums[target + column * width]))
        digests[group, 0] += finish(hi)
        digests[group, 1] += finish(lo)
    return offsets, row_nodes, row_spans, row_traces, sums, digests


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    samples = np.array([[0, 0, 0], [1, 1, 0]])
    refs, values = np.ones(1, np.int64), np.ones(1, np.int64)
    table = np.zeros((1, 7), np.int64)
    seed = np.uint64(1)
    selected = select_samples(samples, refs, values, table, table, table, table, 1, seed, np.zeros(COUNTERS, np.int64))
    digests = np.zeros((3, 2), np.uint64)
    raw = np.frombuffer(b"\x0a\x00", np.uint8)
    pairs = np.zeros((1, 2), np.int64)
    groups, spans, traces, _ = group_samples(raw, selected, samples, pairs, pairs, digests, digests, seed)
    merge_rows(selected, samples, values, 1, groups, digests, groups, spans, traces, 1, seed)
