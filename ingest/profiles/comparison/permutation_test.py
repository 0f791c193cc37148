"""A permutation test for functions that differ significantly between two sets of observations.

An observation is the data of one time interval or one instance. Observations are reassigned at random to the two sides
many times. A difference is significant if few permutations produce an equally large difference for any function. Using
the maximum over all functions corrects for multiple comparisons.

Shares are ratios of sums, so an observation with little data has little weight. A function's share of the overall total
depends on the workload, but its share of its caller's total does not: a change in the request mix does not change how
each request spends its time.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import combinations
from math import comb
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64

F64 = NDArray[np.float64]

#: Up to this many permutations are enumerated exhaustively. Beyond that, this many are drawn at random.
_MAX_PERMUTATIONS: Final = 2000
#: Added to the standard error, as a fraction of the smallest change, because a few observations may agree by luck.
_LEAST_SPREAD: Final = 0.2
#: Replaces a denominator of 0. The unit is one average observation.
_NOTHING: Final = 1e-9


@dataclass(frozen=True, slots=True)
class SideObservations:
    """Observations of one side: n observations of F functions."""

    totals: F64  #: float64[n, F], each function's total, including callees
    wholes: F64  #: float64[n], the total of each observation

    def __len__(self) -> int:
        return len(self.wholes)


def min_p_value(left: int, right: int) -> float:
    """Return the smallest p-value that :func:`p_values` can return for ``left`` and ``right`` observations."""
    return (2 if left == right else 1) / comb(left + right, left)


@dataclass(frozen=True, slots=True)
class Shares:
    """The m functions to compare.

    Each function is measured relative to either the overall total, or its caller's total without the function.
    """

    functions: I64  #: int64[m], column indexes
    callers: I64  #: int64[m], column indexes; -1 for the overall total
    least_clarity: float  #: minimum difference, in standard errors


def p_values(
    left: SideObservations, right: SideObservations, shares: Shares, smallest_change: float, rng: np.random.Generator
) -> tuple[F64, F64]:
    """Return two float64[m] arrays: the p-value of each share, and the share's difference between the sides.

    The p-values are adjusted for multiple comparisons.

    Differences that amount to less than ``smallest_change`` of the overall total get a p-value of 1, and do not affect
    the other p-values.
    """
    totals = np.concatenate((left.totals, right.totals))
    everything = np.concatenate((left.wholes, right.wholes))
    scale = everything.mean()
    wholes = np.column_stack((totals, everything))[:, shares.callers] / scale
    totals = totals[:, shares.functions] / scale
    wholes = np.where(shares.callers < 0, wholes, np.maximum(wholes - totals, 0.0))
    least = smallest_change * everything.sum() / scale / np.maximum(wholes.sum(axis=0), _NOTHING)
    difference, spread = _differences(totals, wholes, _permutations(len(left), len(right), rng))
    clarity = np.abs(difference) / (spread + _LEAST_SPREAD * least)
    clarity[(np.abs(difference) < least) | (clarity < shares.least_clarity)] = 0.0
    clearest = clarity.max(axis=1, initial=0.0)
    as_clear: F64 = (clearest[:, None] >= clarity[0] * (1 - 1e-9)).mean(axis=0)
    return np.where(clarity[0] > 0, as_clear, 1.0), difference[0]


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


def _differences(totals: F64, wholes: F64, assignments: F64) -> tuple[F64, F64]:
    """Return the difference of each share between the sides, and its standard error, float64[permutations, m]."""
    left, right = (_share_and_variance(totals, wholes, side) for side in (1 - assignments, assignments))
    return right[0] - left[0], np.sqrt(left[1] + right[1])


def _share_and_variance(totals: F64, wholes: F64, side: F64) -> tuple[F64, F64]:
    """Return each function's share in the observations of one side, and the variance of that estimate."""
    count = side.sum(axis=1)[:, None]
    whole = np.maximum(side @ wholes, _NOTHING)
    share = (side @ totals) / whole
    deviations = side @ totals**2 - 2 * share * (side @ (totals * wholes)) + share**2 * (side @ wholes**2)
    return share, np.maximum(deviations, 0.0) / whole**2 * count / (count - 1)
