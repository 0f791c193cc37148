"""Kernels over native histogram buckets, in the column layout of :mod:`ingest.metrics.histograms`."""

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

#: The outcome of a sum. PLAIN: the terms had equal custom bounds, or none. RECONCILED: the sum has only the custom
#: bounds that all terms share. INCOMPATIBLE: custom and exponential buckets were mixed, and there is no sum.
PLAIN: Final = 0
RECONCILED: Final = 1
INCOMPATIBLE: Final = 2


@inlined_kernel
def _bound(key: float, schema: float) -> float:
    """Return the absolute value of an exponential bucket's outer bound."""
    finest = (int(abs(key)) - KEY_BASE) << (FINEST - int(schema))
    return math.ldexp(OCTAVE[finest & (len(OCTAVE) - 1)], finest >> FINEST)


@inlined_kernel
def _coarser(key: float, shift: int) -> float:
    """Return the key of the enclosing bucket in a schema that is ``shift`` levels coarser."""
    if shift == 0:
        return key
    return math.copysign(((int(abs(key)) - KEY_BASE - 1) >> shift) + 1 + KEY_BASE, key)


@kernel
def _common_threshold(heads: F64, offsets: I64, keys: F64, terms: I64, threshold: float) -> float:
    """Return the smallest zero threshold that is at least ``threshold`` and does not split a bucket.

    ``terms`` are the rows of the histograms to add. A histogram's buckets are considered only if its own zero threshold
    is lower.
    """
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
    """Intersect ``into[:size]`` with ``keys[first:end]`` in place, and return the new size."""
    count = 0
    for place in range(size):
        while first < end and keys[first] < into[place]:
            first += 1
        if first < end and keys[first] == into[place]:
            into[count] = into[place]
            count += 1
    return count


@inlined_kernel
def _unite(into: F64, size: int, keys: F64, first: int, end: int, shift: int) -> int:
    """Merge ``keys[first:end]`` into ``into[:size]`` in place, and return the new size. ``into`` must be
    large enough.
    """
    missing, place, before = 0, 0, 0.0
    for index in range(first, end):
        key = _coarser(keys[index], shift)
        while place < size and into[place] < key:
            place += 1
        if key != before and (place == size or into[place] != key):
            missing += 1
        before = key
    old, new, index, before = size - 1, size + missing - 1, end - 1, 0.0
    while new > old:  # merge backwards, so that nothing is overwritten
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
    """Choose the layout of a sum of histograms: its schema, reset hint, zero threshold and bucket keys.

    Returns the number of keys, or -1 if they do not fit in ``into``. Also returns the outcome: PLAIN, RECONCILED or
    INCOMPATIBLE.
    """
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
    """Compute the weighted sum of the histograms in each window. The sum's bucket layout fits all these histograms.

    Starts at window ``done`` and returns the first window whose buckets did not fit, or ``len(low)``. ``into_heads``
    must initially be zero, and ``lost`` must be as long as the bucket arrays.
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
    """Find the bucket that contains each histogram's rank, and the fraction of the bucket that is below the rank.

    If the rank is not reached, the result is the last bucket visited and a fraction of NaN.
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
    """Compile every kernel of this file, using empty inputs."""
    heads, numbers, places = np.zeros((0, HEAD_NUMBERS)), np.zeros(0), np.zeros(0, np.int64)
    columns = heads, places, numbers, numbers
    add_up(*columns, places, numbers, places, places, 0, *columns, numbers, places)
    find_ranks(places, numbers, numbers, numbers, places, places, numbers)
