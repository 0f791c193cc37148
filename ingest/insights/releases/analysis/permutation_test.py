"""A permutation test for ratios that differ significantly between two sets of observations.

An observation is the data of one time interval or one instance. Observations are reassigned at random to the two sides
many times. A difference is significant if few permutations produce an equally large difference for any ratio. Using
the maximum over all ratios corrects for multiple comparisons.

A side's ratio is a ratio of sums, so an observation with little data has little weight.

Comparisons use a permutation test over time intervals, because neighbouring profiles are correlated. A t-test per
function reported changes between identical releases.
"""

from dataclasses import dataclass
from itertools import combinations
from math import comb
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.thresholds import MIN_SPREAD

#: Up to this many permutations are enumerated exhaustively. Beyond that, this many are drawn at random.
_MAX_PERMUTATIONS: Final = 2000
#: Replaces a denominator of 0. The unit is one average observation.
_NOTHING: Final = 1e-9
#: Values that differ by this fraction count as equal.
_ROUNDING: Final = 1e-9


@dataclass(frozen=True, slots=True)
class Ratios:
    """The numerators and denominators of m ratios in the n observations of one side, as float64[n, m]."""

    numerators: F64
    denominators: F64

    def __len__(self) -> int:
        return len(self.numerators)

    @property
    def overall(self) -> F64:
        """The value of each ratio over all observations together, as float64[m].

        The value is 0 if the denominator is 0.
        """
        numerators, denominators = self.numerators.sum(axis=0), self.denominators.sum(axis=0)
        ratios: F64 = np.divide(numerators, denominators, out=np.zeros(len(numerators)), where=denominators > 0)
        return ratios

    @property
    def each(self) -> F64:
        """The value of each ratio in each observation. The value is NaN if the denominator is 0."""
        ratios: F64 = self.numerators / np.where(self.denominators > 0, self.denominators, np.nan)
        return ratios

    def of(self, is_chosen: NDArray[np.bool_]) -> Ratios:
        """Return some of the ratios, without the observations that have none of them."""
        numerators, denominators = self.numerators[:, is_chosen], self.denominators[:, is_chosen]
        is_filled = (numerators + denominators).any(axis=1)
        return Ratios(numerators[is_filled], denominators[is_filled])

    def merged(self, most: int) -> Ratios:
        """Merge adjacent observations into groups of nearly equal size. ``most`` is the maximum number of groups."""
        return Ratios(merged_rows(self.numerators, most), merged_rows(self.denominators, most))


def merged_rows(rows: F64, most: int) -> F64:
    """Sum adjacent rows into groups of nearly equal size. ``most`` is the maximum number of groups."""
    if len(rows) <= most:
        return rows
    sums: F64 = np.add.reduceat(rows, np.linspace(0, len(rows), most, endpoint=False).astype(np.int64))
    return sums


def min_p_value(left: int, right: int) -> float:
    """Return the smallest p-value that :func:`p_values` can return, given the number of observations on each side."""
    return (2 if left == right else 1) / comb(left + right, left)


def p_values(left: Ratios, right: Ratios, least: F64, least_errors: F64 | float, rng: np.random.Generator) -> F64:
    """Return the p-value of each ratio's difference between the sides, adjusted for multiple comparisons.

    ``least`` is the minimum absolute difference, and ``least_errors`` is the minimum difference in standard errors. A
    difference below either minimum gets a p-value of 1 and does not affect the other p-values.
    """
    numerators = np.concatenate((left.numerators, right.numerators))
    denominators = np.concatenate((left.denominators, right.denominators))
    scale = np.maximum(denominators.mean(axis=0), _NOTHING)
    numerators, denominators = numerators / scale, denominators / scale
    assignments = _permutations(len(left), len(right), rng)
    least_errors, result = np.broadcast_to(least_errors, least.shape), np.ones(len(least))
    if not _scores(numerators, denominators, assignments[:1], least, least_errors).any():
        return result
    # Most ratios are those of small functions, which no permutation changes enough to give them a score.
    tested = _widest_differences(numerators, denominators) >= least * (1 - _ROUNDING)
    scores = _scores(numerators[:, tested], denominators[:, tested], assignments, least[tested], least_errors[tested])
    highest = scores.max(axis=1, initial=0.0)
    as_high = (highest[:, None] >= scores[0] * (1 - _ROUNDING)).mean(axis=0)
    result[tested] = np.where(scores[0] > 0, as_high, 1.0)
    return result


def _scores(numerators: F64, denominators: F64, assignments: F64, least: F64, least_errors: F64) -> F64:
    """Return each difference in standard errors, or 0 if it is below a minimum, as float64[permutations, m]."""
    difference, error = _differences(numerators, denominators, assignments)
    scores: F64 = np.abs(difference) / (error + MIN_SPREAD * least)
    scores[(np.abs(difference) < least) | (scores < least_errors)] = 0.0
    return scores


def _widest_differences(numerators: F64, denominators: F64) -> F64:
    """Return an upper bound for each ratio's difference between any two sets of the observations.

    A ratio of sums is between the lowest and the highest ratio of its terms. Without a denominator, there is no bound.
    """
    each = numerators / np.maximum(denominators, _NOTHING)
    return np.where((denominators >= _NOTHING).all(axis=0), np.ptp(each, axis=0), np.inf)


def _permutations(left: int, right: int, rng: np.random.Generator) -> F64:
    """Return random assignments of the observations to the two sides, as float64[permutations, observations].

    An entry is 1 if the observation is assigned to the right-hand side. The first row is the actual assignment.
    """
    count = left + right
    if comb(count, right) <= _MAX_PERMUTATIONS:
        chosen = np.array(list(combinations(range(count - 1, -1, -1), right)))
    else:
        drawn = rng.random((_MAX_PERMUTATIONS, count)).argsort(axis=1)[:, :right]
        chosen = np.concatenate((np.arange(left, count)[None, :], drawn))
    assignments = np.zeros((len(chosen), count))
    np.put_along_axis(assignments, chosen, 1.0, axis=1)
    return assignments


def _differences(numerators: F64, denominators: F64, assignments: F64) -> tuple[F64, F64]:
    """Return how much each ratio differs between the sides, and the standard error of that difference.

    Both arrays are float64[permutations, m].
    """
    left, right = (_ratio_and_variance(numerators, denominators, side) for side in (1 - assignments, assignments))
    return right[0] - left[0], np.sqrt(left[1] + right[1])


def _ratio_and_variance(top: F64, bottom: F64, side: F64) -> tuple[F64, F64]:
    """Estimate each ratio from the observations of one side. Return the estimates and their variances."""
    count = side.sum(axis=1)[:, None]
    whole = np.maximum(side @ bottom, _NOTHING)
    ratio = (side @ top) / whole
    deviations = side @ top**2 - 2 * ratio * (side @ (top * bottom)) + ratio**2 * (side @ bottom**2)
    return ratio, np.maximum(deviations, 0.0) / whole**2 * count / (count - 1)
