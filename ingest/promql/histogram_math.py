"""Vectorized arithmetic on native histograms. Operations that combine histograms are built on weighted sums."""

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
    offsets_of,
)
from ingest.promql import histogram_kernels as kernels
from ingest.promql.batches import cancellable_batches
from ingest.promql.series import F64, I64, MAX_BUCKETS, Flags, check_buckets

#: Scales the terms of a mean so that their sum cannot overflow. As a power of two, it causes no rounding.
_SMALL: Final = 2.0**-32
_AMOUNTS: Final = [ZERO, COUNT, SUM]
#: The kernel adds about this many buckets between two checks for cancellation.
_BUCKETS_PER_BATCH: Final = 5_000_000


class HistogramSums(NamedTuple):
    """Sums of histograms."""

    histograms: Histograms
    is_compatible: Flags  #: false if custom and exponential buckets were mixed; the sum is then meaningless
    is_reconciled: Flags  #: the custom bounds differed, and only the shared ones remain


def add_up(table: Histograms, terms: I64, weights: F64, low: I64, high: I64) -> HistogramSums:
    """Return one weighted sum of histograms per window.

    ``terms`` are row numbers in ``table``, and window i is the non-empty slice ``terms[low[i]:high[i]]``. A sum has the
    coarsest schema and the widest zero bucket among its histograms. The sum is a gauge histogram if any of its terms is
    a gauge histogram. Raises TooManySamplesError and QueryCancelledError.
    """
    heads, offsets = np.zeros((len(low), HEAD_NUMBERS)), np.zeros(len(low) + 1, np.int64)
    outcomes, sizes = np.zeros(len(low), np.int64), table.sizes
    capacity = min(int(sizes[terms[high - 1]].sum() + 2 * sizes.max(initial=1)), MAX_BUCKETS)
    keys, counts, lost, done = np.empty(capacity), np.empty(capacity), np.empty(capacity), 0
    buckets_before = offsets_of(sizes[terms] + HEAD_NUMBERS)
    for batch in cancellable_batches(buckets_before[high] - buckets_before[low], _BUCKETS_PER_BATCH):
        given = table.heads, table.offsets, table.keys, table.counts, terms, weights, low[: batch.stop], high
        while (done := kernels.add_up(*given, done, heads, offsets, keys, counts, lost, outcomes)) < batch.stop:
            check_buckets(capacity + 1)
            capacity = min(2 * capacity, MAX_BUCKETS)
            keys, counts, lost = np.resize(keys, capacity), np.resize(counts, capacity), np.empty(capacity)
    found = Histograms(heads, offsets, keys[: offsets[-1]], counts[: offsets[-1]])
    return HistogramSums(found.compacted(), outcomes != kernels.INCOMPATIBLE, outcomes == kernels.RECONCILED)


def totals(table: Histograms, terms: I64, low: I64, high: I64, *, are_means: bool = False) -> HistogramSums:
    """Return the sum or the mean of the histograms in each window."""
    sums = add_up(table, terms, np.full(len(terms), _SMALL if are_means else 1.0), low, high)
    return (
        sums._replace(histograms=divided(sums.histograms, _SMALL * (high - low).astype(np.float64)))
        if are_means
        else sums
    )


def pairwise_sums(table: Histograms, left: I64, right: I64, sign: float) -> HistogramSums:
    """Return ``left + sign * right`` for each pair of histograms.

    ``left`` and ``right`` are row numbers in ``table``.
    """
    low = 2 * np.arange(len(left))
    return add_up(table, np.column_stack((left, right)).ravel(), np.tile([1.0, sign], len(left)), low, low + 2)


def multiplied(table: Histograms, factors: F64) -> Histograms:
    """Multiply each histogram by its factor."""
    return _scaled(table, np.multiply, factors).compacted()


def divided(table: Histograms, divisors: F64) -> Histograms:
    """Divide each histogram by its divisor. Division by zero removes all buckets except the zero bucket."""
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
    """Return, for each of these rows, whether a counter reset happened since the previous row.

    A reset is detected by a reset hint, by a decrease of any count, or by a change to a finer bucket layout.
    """
    growth, is_compatible, _ = pairwise_sums(table, rows, rows - 1, -1.0)
    heads, layout = table.heads[rows], [SCHEMA, THRESHOLD]
    found: Flags = ~is_compatible | (heads[:, HINT] == RESET) | (growth.heads[:, [ZERO, COUNT]] < 0).any(axis=1)
    found |= (growth.heads[:, layout] != heads[:, layout]).any(axis=1)
    found[np.searchsorted(growth.offsets, np.flatnonzero(growth.counts < 0), side="right") - 1] = True
    return found


def are_equal(left: Histograms, right: Histograms) -> Flags:
    """Compare histograms pairwise for equality, ignoring hints."""
    found: Flags = np.delete(_same(left.heads, right.heads), HINT, axis=1).all(axis=1) & (left.sizes == right.sizes)
    rows = np.flatnonzero(found)
    left, right = left[rows], right[rows]
    found[rows[left.rows[(left.keys != right.keys) | ~_same(left.counts, right.counts)]]] = False
    return found


def _same(left: F64, right: F64) -> Flags:
    found: Flags = (left == right) | (np.isnan(left) & np.isnan(right))
    return found
