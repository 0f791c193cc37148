"""The operators ``</`` and ``>/``, which remove a native histogram's observations above or below a threshold.

As for quantiles, observations are taken to be spread evenly over a custom or zero bucket, and logarithmically over an
exponential one. The sum of a trimmed histogram is estimated from the middles of what remains of its buckets.
"""

from typing import Final

import numpy as np

from ingest.metrics.histograms import COUNT, SUM, ZERO, Histograms
from ingest.promql.series import F64, Flags

RETAIN_BELOW, RETAIN_ABOVE = "</", ">/"
TRIMS: Final = (RETAIN_BELOW, RETAIN_ABOVE)


def trimmed(table: Histograms, operator: str, thresholds: F64) -> Histograms:
    """Trim each histogram at its threshold. One that loses no observation keeps its count and sum."""
    rows, lower, upper, counts = table.buckets()
    is_custom = table.is_custom[rows]
    is_zero = ~is_custom & (lower <= 0) & (upper >= 0)
    has_negative, has_positive = (
        np.bincount(rows[~is_zero & side], minlength=len(table))[rows] > 0 for side in (upper < 0, lower > 0)
    )
    lower = np.where(is_zero & has_positive & ~has_negative, 0, lower)
    upper = np.where(is_zero & has_negative & ~has_positive, 0, upper)
    with np.errstate(all="ignore"):
        shares, middles = _remainders(lower, upper, is_custom | is_zero, thresholds[rows], operator == RETAIN_BELOW)
        retained = counts * shares
        sums = np.where(retained != 0, retained * middles, 0)
    heads, bucket_counts = table.heads.copy(), table.counts.copy()
    bucket_counts[bucket_counts != 0] = retained[~is_zero]
    heads[rows[is_zero], ZERO] = retained[is_zero]
    changed = rows[retained != counts]
    heads[changed, COUNT] = np.bincount(rows, retained, len(table))[changed]
    heads[changed, SUM] = np.bincount(rows, sums, len(table))[changed]
    return Histograms(heads, table.offsets, table.keys, bucket_counts).compacted()


def _remainders(lower: F64, upper: F64, is_linear: Flags, threshold: F64, retains_below: bool) -> tuple[F64, F64]:
    """Return the share of each bucket that remains, and the middle of that part."""
    is_whole = upper <= threshold if retains_below else lower >= threshold
    is_cut = ~is_whole & (lower < threshold) & (threshold < upper)
    # A first bucket with a positive bound is taken to begin at 0, unless the threshold is negative.
    begins_at_zero = np.isneginf(lower) & (upper > 0) & np.isfinite(upper)
    lower = np.where(begins_at_zero & (is_whole | (threshold >= 0)), 0, lower)
    cut = np.where(is_cut, threshold, upper if retains_below else lower)
    start, end = (lower, cut) if retains_below else (cut, upper)
    below = np.where(is_linear, (cut - lower) / (upper - lower), np.log2(cut / lower) / np.log2(upper / lower))
    shares = below if retains_below else 1 - below
    middles = np.where(is_linear, (start + end) / 2, np.sign(end) * np.sqrt(start * end))
    # The observations of an unbounded bucket are taken to be at its infinite end, but to add only its finite one.
    stays = np.isneginf(lower) & (upper <= 0) if retains_below else np.isfinite(lower)
    shares = np.where(np.isinf(lower) | np.isinf(upper), stays, shares)
    finite_end = np.where(np.isfinite(start), start, np.where(np.isfinite(end), end, 0))
    middles = np.where(np.isinf(start) | np.isinf(end), finite_end, middles)
    return np.where(is_cut, shares, is_whole), middles
