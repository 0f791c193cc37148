"""Compiled loops over the buckets of native histograms, in the columns of :mod:`ingest.metrics.histograms`."""

from __future__ import annotations

import math
from typing import Final

import numpy as np

from ingest.jit.decorators import inlined_kernel, kernel
from ingest.metrics.histograms import (
    COUNT,
    CUSTOM,
    F64,
    FINEST,
    GAUGE,
    HEAD_NUMBERS,
    HINT,
    KEY_BASE,
    OCTAVE,
    SCHEMA,
    SUM,
    THRESHOLD,
    ZERO,
)
from ingest.profiles.stacks.columns import I64
from ingest.promql.window_kernels import added

#: What became of a sum: its terms had the same custom bounds, or none; it has those that all have; there is no sum of
#: custom and exponential buckets.
PLAIN: Final = 0
RECONCILED: Final = 1
INCOMPATIBLE: Final = 2


@inlined_kernel
def _bound(key: float, schema: float) -> float:
    """How far from zero an exponential bucket ends."""
    finest = (int(abs(key)) - KEY_BASE) << (FINEST - int(schema))
    return math.ldexp(OCTAVE[finest & (len(OCTAVE) - 1)], finest >> FINEST)


@inlined_kernel
def _coarser(key: float, shift: int) -> float:
    """The key of the bucket that holds this one in a schema that is so much coarser."""
    if shift == 0:
        return key
    return math.copysign(((int(abs(key)) - KEY_BASE - 1) >> shift) + 1 + KEY_BASE, key)


@kernel
def _common_threshold(heads: F64, offsets: I64, keys: F64, terms: I64, threshold: float) -> float:
    """The least threshold from this one on that cuts through no bucket of a term whose own is lower."""
    is_settled = False
    while not is_settled:
        is_settled = True
        for row in terms:
            if heads[row, THRESHOLD] < threshold:
                for place in range(offsets[row], offsets[row + 1]):
                    outer = _bound(keys[place], heads[row, SCHEMA])
                    if _bound(abs(keys[place]) - 1, heads[row, SCHEMA]) < threshold < outer:
                        threshold, is_settled = outer, False
    return threshold


@inlined_kernel
def _intersect(into: F64, size: int, keys: F64, first: int, end: int) -> int:
    """Keep those of the first keys of ``into`` that a term has as well; return how many."""
    kept = 0
    for place in range(size):
        while first < end and keys[first] < into[place]:
            first += 1
        if first < end and keys[first] == into[place]:
            into[kept] = into[place]
            kept += 1
    return kept


@inlined_kernel
def _unite(into: F64, size: int, keys: F64, first: int, end: int, shift: int) -> int:
    """Add the keys of a term to the first of ``into``, which has room for them; return how many there are."""
    missing, place, before = 0, 0, 0.0
    for index in range(first, end):
        key = _coarser(keys[index], shift)
        while place < size and into[place] < key:
            place += 1
        if key != before and (place == size or into[place] != key):
            missing += 1
        before = key
    old, new, index, before = size - 1, size + missing - 1, end - 1, 0.0
    while new > old:  # from the last to the first, so that nothing is overwritten
        key = _coarser(keys[index], shift)
        while old >= 0 and into[old] > key:
            into[new] = into[old]
            old, new = old - 1, new - 1
        if key != before and (old < 0 or into[old] != key):
            into[new] = key
            new -= 1
        index, before = index - 1, key
    return size + missing


@kernel
def _lay_out(heads: F64, offsets: I64, keys: F64, terms: I64, head: F64, into: F64) -> tuple[int, int]:
    """Set schema, hint, threshold and keys of a sum. Return the number of keys, -1 without room, and the outcome."""
    schema, threshold, least, customs = np.inf, 0.0, np.inf, 0
    for row in terms:
        schema = min(schema, heads[row, SCHEMA])
        threshold, least = max(threshold, heads[row, THRESHOLD]), min(least, heads[row, THRESHOLD])
        customs += heads[row, SCHEMA] == CUSTOM
        if heads[row, HINT] == GAUGE:
            head[HINT] = GAUGE
    if 0 < customs < len(terms):
        return 0, INCOMPATIBLE
    head[SCHEMA] = schema
    head[THRESHOLD] = threshold if least == threshold else _common_threshold(heads, offsets, keys, terms, threshold)
    size, most = 0, 0
    for row in terms:
        first, end = offsets[row], offsets[row + 1]
        if size + end - first > len(into):
            return -1, PLAIN
        if customs and most:
            size = _intersect(into, size, keys, first, end)
        elif customs:
            size = end - first
            for place in range(size):
                into[place] = keys[first + place]
        else:
            size = _unite(into, size, keys, first, end, int(heads[row, SCHEMA] - schema))
        most = max(most, end - first)
    return size, RECONCILED if customs and size < most else PLAIN


@kernel
def add_up(
    heads: F64, offsets: I64, keys: F64, counts: F64, terms: I64, weights: F64, low: I64, high: I64, done: int,
    into_heads: F64, into_offsets: I64, into_keys: F64, into_counts: F64, lost: F64, outcomes: I64,
) -> int:  # fmt: skip
    """Set the sums of windows of terms, each a histogram times its weight, in buckets that all of a window fit into.

    Begins with window ``done``, and returns the first one whose buckets have no room. ``into_heads`` are zero at first;
    ``lost`` has as much room as the buckets.
    """
    for window in range(done, len(low)):
        head, begin = into_heads[window], into_offsets[window]
        size, outcomes[window] = _lay_out(
            heads, offsets, keys, terms[low[window] : high[window]], head, into_keys[begin:]
        )
        if size < 0:
            return window
        into_offsets[window + 1] = begin + size
        if outcomes[window] == INCOMPATIBLE:
            continue
        for place in range(size):
            into_counts[begin + place] = lost[place] = 0.0
        zero = lost_zero = count = lost_count = total = lost_total = 0.0
        for term in range(low[window], high[window]):
            row, weight, place = terms[term], weights[term], 0
            zero, lost_zero = added(weight * heads[row, ZERO], zero, lost_zero)
            count, lost_count = added(weight * heads[row, COUNT], count, lost_count)
            total, lost_total = added(weight * heads[row, SUM], total, lost_total)
            shift, is_narrower = int(heads[row, SCHEMA] - head[SCHEMA]), heads[row, THRESHOLD] < head[THRESHOLD]
            for index in range(offsets[row], offsets[row + 1]):
                value = weight * counts[index]
                if is_narrower and _bound(abs(keys[index]) - 1, heads[row, SCHEMA]) < head[THRESHOLD]:
                    zero, lost_zero = added(value, zero, lost_zero)
                    continue
                key = _coarser(keys[index], shift)
                while place < size - 1 and into_keys[begin + place] < key:
                    place += 1
                into_counts[begin + place], lost[place] = added(value, into_counts[begin + place], lost[place])
        for place in range(size):
            into_counts[begin + place] += lost[place]
        head[ZERO], head[COUNT], head[SUM] = zero + lost_zero, count + lost_count, total + lost_total
    return len(low)


@kernel
def find_ranks(offsets: I64, counts: F64, ranks: F64, totals: F64, from_top: I64, places: I64, shares: F64) -> None:
    """Set for each histogram the bucket in which so many observations are reached, and which share of it is below.

    Where they are not, the place is that of the bucket that was counted last and the share is NaN.
    """
    for row in range(len(ranks)):
        first, end, seen = offsets[row], offsets[row + 1], 0.0
        places[row], shares[row] = -1, np.nan
        for number in range(end - first):
            place = places[row] = end - 1 - number if from_top[row] else first + number
            seen += counts[place]
            if seen >= ranks[row]:
                seen = min(seen, totals[row])
                below = seen - ranks[row] if from_top[row] else ranks[row] - (seen - counts[place])
                shares[row] = below / counts[place]
                break


def warm_up() -> None:
    """Compile every kernel of this file, without histograms."""
    heads, numbers, places = np.zeros((0, HEAD_NUMBERS)), np.zeros(0), np.zeros(0, np.int64)
    columns = heads, places, numbers, numbers
    add_up(*columns, places, numbers, places, places, 0, *columns, numbers, places)
    find_ranks(places, numbers, numbers, numbers, places, places, numbers)
