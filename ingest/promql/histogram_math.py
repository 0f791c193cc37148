"""Arithmetic of native histograms, many at once. All that has two of them is a sum with weights."""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from ingest.metrics.histograms import (
    COUNT,
    GAUGE,
    HEAD_NUMBERS,
    HINT,
    RESET,
    SCHEMA,
    SUM,
    THRESHOLD,
    ZERO,
    Histograms,
)
from ingest.promql import histogram_kernels as kernels
from ingest.promql.series import F64, I64, MAX_BUCKETS, Flags, check_buckets

#: A power of two, which changes no digit: times this, the sum for a mean cannot become infinite.
_SMALL: Final = 2.0**-32
_AMOUNTS: Final = [ZERO, COUNT, SUM]


class HistogramSums(NamedTuple):
    """Sums of histograms."""

    histograms: Histograms
    is_compatible: Flags  #: else custom and exponential buckets met, and the histogram means nothing
    is_reconciled: Flags  #: custom bounds differed: those that all terms have are left


def add_up(table: Histograms, terms: I64, weights: F64, low: I64, high: I64) -> HistogramSums:
    """Return the sum of each window of terms, which are rows of the table; none is empty. Raises TooManySamplesError.

    A sum has the coarsest schema and the widest zero bucket of its terms. It is a gauge if one of them is.
    """
    heads, offsets = np.zeros((len(low), HEAD_NUMBERS)), np.zeros(len(low) + 1, np.int64)
    outcomes, sizes = np.zeros(len(low), np.int64), table.sizes
    room = min(int(sizes[terms[high - 1]].sum() + 2 * sizes.max(initial=1)), MAX_BUCKETS)
    keys, counts, done = np.empty(room), np.empty(room), 0
    given = table.heads, table.offsets, table.keys, table.counts, terms, weights, low, high
    while (done := kernels.add_up(*given, done, heads, offsets, keys, counts, np.empty(room), outcomes)) < len(low):
        check_buckets(room + 1)
        room = min(2 * room, MAX_BUCKETS)
        keys, counts = np.resize(keys, room), np.resize(counts, room)
    found = Histograms(heads, offsets, keys[: offsets[-1]], counts[: offsets[-1]])
    return HistogramSums(found.compacted(), outcomes != kernels.INCOMPATIBLE, outcomes == kernels.RECONCILED)


def totals(table: Histograms, terms: I64, low: I64, high: I64, *, are_means: bool = False) -> HistogramSums:
    """Return the sum or the mean of each window of terms."""
    sums = add_up(table, terms, np.full(len(terms), _SMALL if are_means else 1.0), low, high)
    return (
        sums._replace(histograms=divided(sums.histograms, _SMALL * (high - low).astype(np.float64)))
        if are_means
        else sums
    )


def pairwise_sums(table: Histograms, left: I64, right: I64, sign: float) -> HistogramSums:
    """Return ``left + sign * right`` for these rows of the table."""
    low = 2 * np.arange(len(left))
    return add_up(table, np.column_stack((left, right)).ravel(), np.tile([1.0, sign], len(left)), low, low + 2)


def multiplied(table: Histograms, factors: F64) -> Histograms:
    """Return each histogram times its number."""
    return _scaled(table, np.multiply, factors).compacted()


def divided(table: Histograms, divisors: F64) -> Histograms:
    """Return each histogram by its number. By zero, no bucket is left but that around zero."""
    found = _scaled(table, np.divide, divisors)
    found.counts[np.repeat(divisors == 0, table.sizes)] = 0
    return found.compacted()


def _scaled(table: Histograms, operation: np.ufunc, numbers: F64) -> Histograms:
    heads = table.heads.copy()
    heads[numbers < 0, HINT] = GAUGE
    with np.errstate(all="ignore"):
        heads[:, _AMOUNTS] = operation(heads[:, _AMOUNTS], numbers[:, None])
        return Histograms(heads, table.offsets, table.keys, operation(table.counts, np.repeat(numbers, table.sizes)))


def are_resets(table: Histograms, rows: I64) -> Flags:
    """Return whether a counter began anew between each of these rows and the one before it.

    It did if it says so, if anything in it fell, or if its buckets are finer than they were.
    """
    growth, is_compatible, _ = pairwise_sums(table, rows, rows - 1, -1.0)
    heads, layout = table.heads[rows], [SCHEMA, THRESHOLD]
    found: Flags = ~is_compatible | (heads[:, HINT] == RESET) | (growth.heads[:, [ZERO, COUNT]] < 0).any(axis=1)
    found |= (growth.heads[:, layout] != heads[:, layout]).any(axis=1)
    found[np.searchsorted(growth.offsets, np.flatnonzero(growth.counts < 0), side="right") - 1] = True
    return found


def are_equal(left: Histograms, right: Histograms) -> Flags:
    """Return which histograms are the same on both sides, hints aside."""
    found: Flags = np.delete(_same(left.heads, right.heads), HINT, axis=1).all(axis=1) & (left.sizes == right.sizes)
    rows = np.flatnonzero(found)
    left, right = left[rows], right[rows]
    found[rows[left.rows[(left.keys != right.keys) | ~_same(left.counts, right.counts)]]] = False
    return found


def _same(left: F64, right: F64) -> Flags:
    found: Flags = (left == right) | (np.isnan(left) & np.isnan(right))
    return found
