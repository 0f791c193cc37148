"""Functions that compute floats from native histograms, such as ``histogram_quantile`` and ``histogram_count``."""

from collections.abc import Callable, Mapping
from typing import Final

import numpy as np

from ingest.metrics.histograms import COUNT, SUM, Buckets, Histograms
from ingest.promql import classic_histograms
from ingest.promql.histogram_kernels import find_ranks
from ingest.promql.notes import Notes
from ingest.promql.series import F64, Flags, Scalar, Vector, some_of, stacked

_WITH_NAN: Final = "input to histogram_{} has NaN observations, {} for metric name"


def _variance(table: Histograms) -> F64:
    """Estimate the variance, placing observations at their bucket's midpoint (geometric for exponential buckets)."""
    rows, lower, upper, counts = table.buckets()
    geometric = np.where((lower <= 0) & (upper >= 0), 0, np.copysign(np.sqrt(lower * upper), upper))
    middles = np.where(table.is_custom[rows], (lower + upper) / 2, geometric)
    distances = middles - _mean(table)[rows]
    found: F64 = np.bincount(rows, counts * distances * distances, len(table)) / table.heads[:, COUNT]
    return found


def _mean(table: Histograms) -> F64:
    return table.heads[:, SUM] / table.heads[:, COUNT]


#: Functions whose only argument is a vector of histograms. They ignore floats.
OF_HISTOGRAMS: Final[Mapping[str, Callable[[Histograms], F64]]] = {
    "histogram_avg": _mean,
    "histogram_count": lambda table: table.heads[:, COUNT],
    "histogram_stddev": lambda table: np.sqrt(_variance(table)),
    "histogram_stdvar": _variance,
    "histogram_sum": lambda table: table.heads[:, SUM],
}


def of_histograms(name: str, vector: Vector) -> Vector:
    """Evaluate the function ``name`` from :data:`OF_HISTOGRAMS`."""
    cells = vector.is_histogram
    with np.errstate(all="ignore"):
        return _numbers(vector, cells, OF_HISTOGRAMS[name](vector.table_of(cells))).unnamed()


def histogram_quantile(part: Scalar, vector: Vector, notes: Notes) -> Vector:
    """Return a quantile of each histogram, native or classic."""
    classic, cells = classic_histograms.apart(vector, notes)
    found = classic_histograms.histogram_quantile(part, classic, notes)
    if not cells.any():
        return found.unnamed()
    table = vector.table_of(cells)
    buckets, parts = table.buckets(), _by_cell(part, cells)
    values = _quantiles(table, buckets, parts)
    has_nan = _has_nan(table, buckets) & (parts >= 0) & (parts <= 1)
    for is_meant, result in ((np.isnan(values), "result is NaN"), (~np.isnan(values), "result is skewed higher")):
        notes.inform_of(_WITH_NAN.format("quantile", result), vector.labels, some_of(cells, has_nan & is_meant))
    return stacked([_numbers(vector, cells, values), found]).unnamed()


def histogram_fraction(low: Scalar, high: Scalar, vector: Vector, notes: Notes) -> Vector:
    """Return the fraction of observations between ``low`` and ``high`` for each native or classic histogram."""
    classic, cells = classic_histograms.apart(vector, notes)
    found = classic_histograms.histogram_fraction(low, high, classic, notes)
    if not cells.any():
        return found.unnamed()
    table = vector.table_of(cells)
    buckets, low, high, totals = table.buckets(), _by_cell(low, cells), _by_cell(high, cells), table.heads[:, COUNT]
    values = np.where(low >= high, 0, (_below(table, buckets, high) - _below(table, buckets, low)) / totals)
    values[(totals == 0) | np.isnan(low) | np.isnan(high)] = np.nan
    message = _WITH_NAN.format("fraction", "which are excluded from all fractions")
    notes.inform_of(message, vector.labels, some_of(cells, _has_nan(table, buckets) & (low < high)))
    return stacked([_numbers(vector, cells, values), found]).unnamed()


def _quantiles(table: Histograms, buckets: Buckets, parts: F64) -> F64:
    """Compute quantiles. Interpolation is logarithmic within exponential buckets, and linear within other buckets."""
    totals, has_no_sum = table.heads[:, COUNT].copy(), np.isnan(table.heads[:, SUM])
    # counting from the nearer end is more exact; NaN observations count as above all buckets
    from_top = (parts >= 0.5) & ~has_no_sum
    offsets = np.searchsorted(buckets.rows, np.arange(len(table) + 1))
    places, shares = np.empty(len(table), np.int64), np.empty(len(table))
    ranks = np.where(from_top, 1 - parts, parts) * totals
    find_ranks(offsets, buckets.counts, ranks, totals, from_top.astype(np.int64), places, shares)
    lower, upper = (np.append(bounds, 0.0)[places] for bounds in _one_sided(table, buckets, ~table.is_custom))
    is_custom, is_lowest = table.is_custom, np.isneginf(lower) & table.is_custom
    lower[is_lowest] = np.minimum(0, upper[is_lowest])
    logs = np.log2(np.abs(lower)), np.log2(np.abs(upper))
    found = np.select(
        [is_custom & np.isposinf(upper), np.isnan(shares), is_custom | ((lower <= 0) & (upper >= 0))],
        [lower, np.where(has_no_sum, np.nan, upper), lower + (upper - lower) * shares],
        np.copysign(np.exp2(logs[0] + (logs[1] - logs[0]) * shares), upper),
    )
    return np.select([parts < 0, parts > 1, np.isnan(parts) | (totals == 0)], [-np.inf, np.inf, np.nan], found)


def _below(table: Histograms, buckets: Buckets, limits: F64) -> F64:
    """Return the number of observations below each histogram's limit. Unbounded buckets are not interpolated."""
    rows, counts = buckets.rows, buckets.counts
    (lower, upper), limit = _one_sided(table, buckets, np.ones(len(table), np.bool_)), limits[rows]
    shares = ((limit > lower) & (limit >= upper)).astype(np.float64)
    is_beyond = np.bincount(rows[shares == 0], minlength=len(table)) == 0
    cut = np.flatnonzero((lower < limit) & (limit < upper))
    lower, upper, limit = lower[cut], upper[cut], limit[cut]
    shares[cut] = np.select(
        [np.isneginf(lower), table.is_custom[rows[cut]] | ((lower <= 0) & (upper >= 0))],
        [1.0, (limit - lower) / (upper - lower)],
        np.log2(limit / lower) / np.log2(upper / lower),
    )
    found = np.bincount(rows, counts * shares, len(table))
    totals = np.where(np.isnan(table.heads[:, SUM]), np.bincount(rows, counts, len(table)), table.heads[:, COUNT])
    return np.where(is_beyond, totals, np.minimum(found, totals))


def _one_sided(table: Histograms, buckets: Buckets, is_meant: Flags) -> tuple[F64, F64]:
    """Return the lower and upper bounds of all buckets, narrowing the zero bucket where possible.

    If a histogram has only positive buckets, its zero bucket starts at 0. If it has only negative buckets, its zero
    bucket ends at 0. Only the histograms that the mask ``is_meant`` selects are narrowed.
    """
    rows, lower, upper, _ = buckets
    is_negative = (table.keys < 0) & ~table.is_custom[table.rows]
    negative = np.bincount(table.rows[is_negative], minlength=len(table))
    has_negative, has_positive = negative > 0, table.sizes > negative
    is_around = (lower <= 0) & (upper >= 0) & is_meant[rows]
    return (
        np.where(is_around & (has_positive & ~has_negative)[rows], 0, lower),
        np.where(is_around & (has_negative & ~has_positive)[rows], 0, upper),
    )


def _has_nan(table: Histograms, buckets: Buckets) -> Flags:
    """Return a mask of the histograms that have NaN observations.

    Such observations are included in a histogram's count, but not in any of its buckets.
    """
    in_buckets = np.bincount(buckets.rows, buckets.counts, len(table))
    found: Flags = np.isnan(table.heads[:, SUM]) & (in_buckets < table.heads[:, COUNT])
    return found


def _by_cell(number: Scalar, cells: Flags) -> F64:
    return np.broadcast_to(number, cells.shape)[cells]


def _numbers(vector: Vector, cells: Flags, numbers: F64) -> Vector:
    """Return a vector that has ``numbers`` in the given (series, step) cells. Series that get no value are dropped."""
    values = np.zeros(cells.shape)
    values[cells] = numbers
    return Vector(vector.labels, values, cells).selected(np.flatnonzero(cells.any(axis=1)))
