"""Kernels that sum samples per node, per row and per span.

A run of samples consists of the flat columns ``node``, ``value`` and ``span``. Row i has ``count[i]`` samples starting
at ``offset[i]``. Two masks select the samples that count: ``mask`` (bool[n], per sample) and ``nodes`` (bool[N], per
node). An empty mask selects everything. Samples outside the rows may contain any value.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32, U64


@kernel
def add_rows(node: U32, value: I64, offset: I64, count: I64, node_self: I64, is_used: Any) -> None:
    """Add the values of these rows to their nodes, and mark those nodes in ``is_used``."""
    for i in range(len(offset)):
        for j in range(offset[i], offset[i] + count[i]):
            at = node[j]
            node_self[at] += value[j]
            is_used[at] = True


@kernel
def add_selected(node: U32, value: I64, mask: Any, offset: I64, count: I64, node_self: I64, is_used: Any) -> None:
    """Like :func:`add_rows`, but only for the samples that ``mask`` (bool[n]) selects."""
    for i in range(len(offset)):
        for j in range(offset[i], offset[i] + count[i]):
            if mask[j]:
                node_self[node[j]] += value[j]
                is_used[node[j]] = True


@kernel
def row_totals(node: U32, value: I64, mask: Any, nodes: Any, offset: I64, count: I64, rows: I64, totals: I64) -> None:
    """Add the selected values of each row i to ``totals[rows[i]]``."""
    for i in range(len(offset)):
        for j in range(offset[i], offset[i] + count[i]):
            if (len(mask) == 0 or mask[j]) and (len(nodes) == 0 or nodes[node[j]]):
                totals[rows[i]] += value[j]


@kernel
def cell_totals(node: U32, value: I64, offset: I64, count: I64, cell: I64) -> I64:
    """Sum the values by node and by the ``cell`` of their row. Returns int64[3, n]: cell, node and total."""
    # The rows of each cell form a linked list, which avoids a sort.
    head, following = np.full(cell.max() + 1 if len(cell) else 0, -1, np.int64), np.empty(len(cell), np.int64)
    low, high = np.int64(2**32), np.int64(0)
    for i in range(len(cell)):
        following[i], head[cell[i]] = head[cell[i]], i
        for j in range(offset[i], offset[i] + count[i]):
            low, high = min(low, np.int64(node[j])), max(high, np.int64(node[j]))
    nodes = max(0, int(high - low + 1))
    found, entry = np.empty((3, min(int(count.sum()), len(head) * nodes)), np.int64), np.full(nodes, -1, np.int64)
    used = 0
    for current in range(len(head)):
        first, row = used, head[current]
        while row >= 0:
            for j in range(offset[row], offset[row] + count[row]):
                if entry[node[j] - low] < first:
                    found[0, used], found[1, used], found[2, used] = current, node[j], 0
                    entry[node[j] - low] = used
                    used += 1
                found[2, entry[node[j] - low]] += value[j]
            row = following[row]
    return found[:, :used].copy()


@kernel
def label_set_totals(
    value: I64, offset: I64, count: I64, row: I64, cell: I64, offsets: I64, label_set: U32, size: U32, is_wanted: Any
) -> tuple[I64, bool]:
    """Sum the sample groups whose label set ``is_wanted``, by label set and by the cell of their row.

    ``row`` maps the rows of the run to ``cell`` and ``offsets``. Returns int64[4, n] with cell, label set, total and
    number of groups, and False if a group extends beyond its row.
    """
    head, following = np.full(cell.max() + 1, -1, np.int64), np.empty(len(row), np.int64)
    groups = cells = used = 0
    for i in range(len(row)):
        following[i], head[cell[row[i]]] = head[cell[row[i]]], i
        groups += offsets[row[i] + 1] - offsets[row[i]]
        cells += following[i] < 0
    found, entry = np.empty((4, min(groups, cells * is_wanted.sum())), np.int64), np.full(len(is_wanted), -1, np.int64)
    for current in range(len(head)):
        first, at = used, head[current]
        while at >= 0:
            end = offset[at]
            for group in range(offsets[row[at]], offsets[row[at] + 1]):
                start, end, own = end, end + size[group], label_set[group]
                if end > offset[at] + count[at]:
                    return found, False
                if is_wanted[own]:
                    if entry[own] < first:
                        found[0, used], found[1, used], found[2, used], found[3, used] = current, own, 0, 0
                        entry[own] = used
                        used += 1
                    total = 0
                    for j in range(start, end):
                        total += value[j]
                    found[2, entry[own]] += total
                    found[3, entry[own]] += 1
            at = following[at]
    return found[:, :used].copy(), True


@kernel
def class_totals(
    node: U32, value: I64, offset: I64, count: I64, row: I64, cell: I64, offsets: I64, label_set: U32, size: U32,
    class_of: I64,
) -> tuple[I64, int]:  # fmt: skip
    """Like :func:`label_set_totals`, by node and by the class of the label set. Sets of class -1 are skipped.

    Returns int64[4, n] with cell, class, node and total, and the number of groups, or -1 if one extends beyond its row.
    """
    head, following = np.full(cell.max() + 1, -1, np.int64), np.empty(len(row), np.int64)
    low, high = np.int64(2**32), np.int64(0)
    for i in range(len(row)):
        following[i], head[cell[row[i]]] = head[cell[row[i]]], i
        for j in range(offset[i], offset[i] + count[i]):
            low, high = min(low, np.int64(node[j])), max(high, np.int64(node[j]))
    # A hash table of the current cell's entries, which is at most half full.
    nodes, mask = max(0, int(high - low + 1)), 1
    while mask < 2 * min(count.sum(), nodes * (class_of.max() + 1)):
        mask = 2 * mask + 1
    found, entry = np.empty((count.sum(), 4), np.int64), np.full(mask + 1, -1, np.int32)
    groups = used = 0
    for current in range(len(head)):
        first, at = used, head[current]
        while at >= 0:
            end = offset[at]
            for group in range(offsets[row[at]], offsets[row[at] + 1]):
                start, end, own = end, end + size[group], class_of[label_set[group]]
                if end > offset[at] + count[at]:
                    return found[:0].T.copy(), -1
                groups += own >= 0
                for j in range(start, end if own >= 0 else start):
                    slot = ((own * nodes + node[j]) * 0x1E3779B97F4A7C15 >> 32) & mask
                    while entry[slot] >= first and (found[entry[slot], 1] != own or found[entry[slot], 2] != node[j]):
                        slot = (slot + 1) & mask
                    if entry[slot] < first:
                        found[used, 0], found[used, 1], found[used, 2], found[used, 3] = current, own, node[j], 0
                        entry[slot] = used
                        used += 1
                    found[entry[slot], 3] += value[j]
            at = following[at]
    return found[:used].T.copy(), groups


@kernel
def split_groups(offsets: I64, label_set: U32, size: U32, row_series: U32, is_wanted: Any) -> tuple[I64, I64]:
    """List the sample groups whose label set ``is_wanted``. The rows of a series must be adjacent.

    Returns int64[4, G] with each group's row, first sample within the row, size and pair, and int64[2, P] with the
    distinct pairs of series and label set.
    """
    count = 0
    for set_index in label_set:
        count += is_wanted[set_index]
    groups, pairs = np.empty((4, count), np.int64), np.empty((2, count), np.int64)
    pair = np.full(len(is_wanted), -1, np.int64)
    at = used = first = 0
    for row in range(len(row_series)):
        if row and row_series[row] != row_series[row - 1]:
            first = used
        start = 0
        for j in range(offsets[row], offsets[row + 1]):
            if is_wanted[label_set[j]]:
                if pair[label_set[j]] < first:
                    pairs[0, used], pairs[1, used], pair[label_set[j]] = row_series[row], label_set[j], used
                    used += 1
                groups[0, at], groups[1, at], groups[2, at], groups[3, at] = row, start, size[j], pair[label_set[j]]
                at += 1
            start += size[j]
    return groups, pairs[:, :used].copy()


@kernel
def span_totals(
    node: U32, value: I64, span: U64, mask: Any, nodes: Any, offset: I64, count: I64
) -> tuple[I64, I64, I64]:
    """Sum the selected values by row and span. Samples whose span id is 0 are skipped.

    Returns three columns: the row's index i, the index of any one sample in the span, and the total.
    """
    most = np.int64(0)
    for i in range(len(offset)):
        most += count[i]
    rows = np.empty(most, np.int64)
    samples = np.empty(most, np.int64)
    totals = np.zeros(most, np.int64)
    found = 0
    for i in range(len(offset)):
        order = np.argsort(span[offset[i] : offset[i] + count[i]])
        first = found
        for place in order:
            j = offset[i] + place
            if span[j] == 0 or (len(mask) > 0 and not mask[j]) or (len(nodes) > 0 and not nodes[node[j]]):
                continue
            if found == first or span[samples[found - 1]] != span[j]:
                rows[found] = i
                samples[found] = j
                found += 1
            totals[found - 1] += value[j]
    return rows[:found].copy(), samples[:found].copy(), totals[:found].copy()


@kernel
def match_traces(trace: U64, wanted: U64) -> Any:
    """Return bool[n]: whether each id in ``trace`` (uint64[n, 2]) is in ``wanted`` (uint64[k, 2], sorted)."""
    mask = np.zeros(len(trace), np.bool_)
    for i in range(len(trace)):
        low = np.int64(0)
        high = np.int64(len(wanted))
        while low < high:
            middle = (low + high) // 2
            if wanted[middle, 0] < trace[i, 0] or (
                wanted[middle, 0] == trace[i, 0] and wanted[middle, 1] < trace[i, 1]
            ):
                low = middle + 1
            else:
                high = middle
        mask[i] = low < len(wanted) and wanted[low, 0] == trace[i, 0] and wanted[low, 1] == trace[i, 1]
    return mask


def warm_up() -> None:
    """Compile every kernel of this file."""
    u32, i64, u64 = np.zeros(1, np.uint32), np.ones(1, np.int64), np.ones(1, np.uint64)
    zero, mask = np.zeros(1, np.int64), np.ones(1, np.bool_)
    add_rows(u32, i64, zero, i64, zero.copy(), mask)
    add_selected(u32, i64, mask, zero, i64, zero.copy(), mask)
    cell_totals(u32, i64, zero, i64, zero)
    label_set_totals(i64, zero, i64, zero, zero, np.arange(2), u32, u32, mask)
    class_totals(u32, i64, zero, i64, zero, zero, np.arange(2), u32, u32, zero)
    split_groups(np.arange(2), u32, u32, u32, mask)
    match_traces(np.zeros((1, 2), np.uint64), np.zeros((1, 2), np.uint64))
    row_totals(u32, i64, mask, mask, zero, i64, zero, zero.copy())
    span_totals(u32, i64, u64, mask, mask, zero, i64)
