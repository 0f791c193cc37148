"""Quantiles and fractions of classic histograms, whose buckets are series with an ``le`` label."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.notes import Notes
from ingest.promql.series import F64, Flags, Labels, Scalar, Vector, without

_BUCKET: Final = "le"
#: Relative tolerance within which adjacent bucket counts are equal, because sums of rates have rounding errors.
_TOLERANCE: Final = 1e-12

_MIXED: Final = "vector contains a mix of classic and native histograms for metric name"
_NOT_RISING: Final = (
    "input to histogram_quantile needed to be fixed for monotonicity "
    "(see https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile)"
)

#: (sorted upper bounds, cumulative counts by bucket and step, step indexes) -> one result per step
_Compute = Callable[[F64, F64, np.typing.NDArray[np.intp]], F64]


def apart(vector: Vector, notes: Notes) -> tuple[Vector, Flags]:
    """Return the float samples of a vector, and a mask of its native histograms.

    If a histogram exists in both classic and native form at a step, both forms are dropped and a warning is added.
    """
    floats, native = vector.floats(), vector.is_histogram
    if not native.any():
        return floats, native
    floats = floats.selected(np.flatnonzero(floats.present.any(axis=1)))
    row_of = {labels: row for row, labels in enumerate(vector.labels)}
    mixed = np.zeros_like(native)
    for name, rows, _ in _histograms(floats, notes):
        if (row := row_of.get(name)) is not None:
            mixed[row] = native[row] & floats.present[rows].any(axis=0)
            floats.present[rows] &= ~mixed[row]
    notes.warn_of(_MIXED, vector.labels, mixed)
    return floats, native & ~mixed


def histogram_quantile(part: Scalar, vector: Vector, notes: Notes) -> Vector:
    """Return a quantile of each histogram, interpolating linearly within its bucket."""
    return _each(vector, lambda bounds, counts, steps: _quantile(bounds, counts, part[steps]), notes, _NOT_RISING)


def histogram_fraction(low: Scalar, high: Scalar, vector: Vector, notes: Notes) -> Vector:
    """Return the fraction of each histogram's observations between ``low`` and ``high``."""
    return _each(vector, lambda bounds, counts, steps: _fraction(bounds, counts, low[steps], high[steps]), notes)


def _each(vector: Vector, compute: _Compute, notes: Notes, if_falling: str = "") -> Vector:
    """Apply ``compute`` to each histogram. The results retain their metric names."""
    labels, results, flags = [], [], []
    for name, rows, bounds in _histograms(vector, notes):
        present = vector.present[rows]
        result = np.zeros(present.shape[1])
        # The set of buckets can differ between steps, although it rarely does.
        patterns, pattern_of = np.unique(present, axis=1, return_inverse=True)
        for number in np.flatnonzero(patterns.any(axis=0)):
            steps = np.flatnonzero(pattern_of.ravel() == number)
            there = patterns[:, number]
            upper, counts, has_fallen = _merged(bounds[there], vector.values[rows][there][:, steps])
            if has_fallen and if_falling:
                notes.inform(if_falling)
            with np.errstate(all="ignore"):
                result[steps] = compute(upper, counts, steps) if np.isposinf(upper[-1]) else np.nan
        labels.append(name)
        results.append(result)
        flags.append(present.any(axis=0))
    if not labels:
        return Vector([], np.zeros((0, vector.values.shape[1])), np.zeros((0, vector.values.shape[1]), np.bool_))
    return Vector(labels, np.stack(results), np.stack(flags))


def _histograms(vector: Vector, notes: Notes) -> Iterator[tuple[Labels, list[int], F64]]:
    """Yield the labels, bucket rows and upper bounds of each histogram. Buckets are sorted by upper bound."""
    found: dict[Labels, list[tuple[float, int]]] = defaultdict(list)
    for row, labels in enumerate(vector.labels):
        text = dict(labels).get(_BUCKET, "")
        try:
            bucket = float(text), row
        except ValueError:
            message = f'bucket label "{_BUCKET}" is missing or has a malformed value of "{text}" for metric name'
            notes.warn_of(message, [labels], vector.present[row : row + 1])
        else:
            found[without(labels, (_BUCKET,))].append(bucket)
    for name, buckets in found.items():
        buckets.sort()
        yield name, [row for _, row in buckets], np.array([bound for bound, _ in buckets])


def _merged(bounds: F64, counts: F64) -> tuple[F64, F64, bool]:
    """Merge buckets with equal bounds, and make the cumulative counts monotonic.

    The counts may not be monotonic if they come from ``rate``, which handles each bucket separately. Returns the
    bounds, the counts, and whether any count had to be raised.
    """
    upper, into = np.unique(bounds, return_inverse=True)
    merged = np.zeros((len(upper), counts.shape[1]))
    np.add.at(merged, into, counts)
    sent = merged.copy()
    for bucket in range(1, len(upper)):
        before, count = merged[bucket - 1], merged[bucket]
        is_equal = np.abs(count - before) <= _TOLERANCE * np.minimum(np.abs(count), np.abs(before))
        merged[bucket] = np.where(is_equal | (count < before), before, count)
    return upper, merged, bool((merged - sent > _TOLERANCE * np.abs(merged)).any())


def _quantile(bounds: F64, counts: F64, part: Scalar) -> F64:
    if len(bounds) < 2:
        return np.full(counts.shape[1], np.nan)
    total, steps = counts[-1], np.arange(counts.shape[1])
    rank = part * total
    bucket = np.minimum((counts < rank).sum(axis=0), len(bounds) - 1)
    before = np.where(bucket > 0, counts[bucket - 1, steps], 0)
    start = np.where(bucket > 0, bounds[bucket - 1], 0)
    found = start + (bounds[bucket] - start) * ((rank - before) / (counts[bucket, steps] - before))
    found = np.where((bucket == 0) & (bounds[0] <= 0), bounds[0], found)
    found = np.where(bucket == len(bounds) - 1, bounds[-2], found)
    found = np.where(total == 0, np.nan, found)
    return np.select([np.isnan(part), part < 0, part > 1], [np.nan, -np.inf, np.inf], found)


def _fraction(bounds: F64, counts: F64, low: Scalar, high: Scalar) -> F64:
    total = counts[-1]
    share = (_below(bounds, counts, high) - _below(bounds, counts, low)) / total
    share = np.where(low >= high, 0, share)
    return np.where((total == 0) | np.isnan(low) | np.isnan(high), np.nan, share)


def _below(bounds: F64, counts: F64, limit: Scalar) -> F64:
    """Return the number of observations below ``limit`` at each step. Unbounded buckets are not interpolated."""
    steps = np.arange(counts.shape[1])
    bucket = np.minimum(np.searchsorted(bounds, limit, side="left"), len(bounds) - 1)
    before = np.where(bucket > 0, counts[bucket - 1, steps], 0)
    count = counts[bucket, steps]
    start = np.where(bucket > 0, bounds[bucket - 1], 0.0 if bounds[0] > 0 else -np.inf)
    part = np.clip((limit - start) / (bounds[bucket] - start), 0, 1)
    inside = before + (count - before) * part
    is_endless = np.isinf(start) | np.isinf(bounds[bucket])
    outside = np.where(np.isinf(start) & ~np.isneginf(limit) | np.isposinf(limit), count, before)
    return np.where(is_endless, outside, inside)


def has_label(vector: Vector, name: str) -> bool:
    """Return whether any series has the label ``name``. Always false for the metric name and ``le``."""
    return name not in (METRIC_NAME_LABEL, _BUCKET) and any(name in dict(labels) for labels in vector.labels)
