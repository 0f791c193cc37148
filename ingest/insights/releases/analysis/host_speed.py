"""Estimates how much a busy host has prolonged calls, from the other handlers, which serve as controls.

Noise in a control must not hide a regression. So the change of a control counts only if it exceeds its own
uncertainty, and the more uncertain it is, the less it weighs.
"""

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.thresholds import CONTROL_ERRORS, CONTROL_SPREAD, MAX_HOST_FACTOR, MIN_CALLS
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.durations import DurationHistogram

#: The mean of these quantiles is a weighted median without a jump at one half. Two controls that disagree give their
#: mean, unless one has over 60 % of the weight. At 0.5, the slightest difference in weight would decide for one.
_MEDIAN_QUANTILES = (0.4, 0.6)


class DurationControls:
    """The changes in the mean durations of some handlers, as differences of logarithms."""

    def __init__(self, left: CallSide, right: CallSide) -> None:
        before, after = left.mean(Measure.DURATION), right.mean(Measure.DURATION)
        self._is_known = (before > 0) & (after > 0)
        self._calls = np.minimum(left.calls, right.calls)
        self._changes = np.log(np.divide(after, before, out=np.ones_like(before), where=self._is_known))
        variances = _variances(left) + _variances(right)
        self._weights = self._is_known / (variances + CONTROL_SPREAD**2)
        #: The changes that exceed their uncertainty, and 0 for the others.
        self.significant_changes: F64 = self._changes * (np.abs(self._changes) >= CONTROL_ERRORS * np.sqrt(variances))

    @property
    def median_factor(self) -> float:
        """The factor by which most durations changed, for display."""
        return float(np.median(np.exp(self._changes[self._is_known]))) if self._is_known.any() else 1.0

    def host_factor(self, at: int) -> float:
        """Return the factor by which the controls of one handler changed, or 1 if it has none."""
        weights = self._weights * (self._calls >= min(MIN_CALLS, self._calls[at]))
        weights[at] = 0
        if not weights.any():
            return 1.0
        weighted_median = np.quantile(
            self.significant_changes, _MEDIAN_QUANTILES, weights=weights, method="inverted_cdf"
        ).mean()
        return float(np.clip(np.exp(weighted_median), 1 / MAX_HOST_FACTOR, MAX_HOST_FACTOR))


def _variances(side: CallSide) -> F64:
    """Return the variance of the logarithm of each handler's mean duration."""
    variances: F64 = np.array(list(map(_squared_variation, side.histograms))) / np.maximum(side.calls, 1)
    return variances


def _squared_variation(histogram: DurationHistogram) -> float:
    """Return the squared coefficient of variation.

    A few calls may agree by chance, so the estimate includes a prior of 1 with the weight of one call.
    """
    total_ns = sum(bucket.sum_ns for bucket in histogram.buckets.values())
    if not total_ns:
        return 1.0
    mean_ns = total_ns / histogram.calls
    squares = sum(calls * (sum_ns / calls / mean_ns - 1) ** 2 for calls, sum_ns in histogram.buckets.values())
    return (1 + squares) / histogram.calls
