"""Finds functions that differ between two sets of observations by more than chance explains.

An observation is what a stretch of time, or an instance, had. If nothing had changed, it could as well belong to the
other side: so the observations are dealt to the sides again and again, and a difference is certain when hardly any deal
has one as clear, of whatever function. Taking the clearest of all functions corrects for their number.

Shares are ratios of sums, so that a quiet observation says little. Some are shares of everything, which follow what
a service is asked for. Others are shares of a caller, which do not: that one request comes more often than another
changes nothing in how the time of either is spent.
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

#: Up to so many deals all are tried, of more a random choice.
_MOST_DEALS: Final = 2000
#: What a difference is measured by has at least this part of the smallest change: few observations may agree by luck.
_LEAST_SPREAD: Final = 0.2
#: In place of a whole of 0, in parts of an average observation.
_NOTHING: Final = 1e-9


@dataclass(frozen=True, slots=True)
class SideObservations:
    """Observations of one side: n observations of F functions."""

    totals: F64  #: float64[n, F], value of each function with what it calls
    wholes: F64  #: float64[n], value of everything

    def __len__(self) -> int:
        return len(self.wholes)


def least_chance(left: int, right: int) -> float:
    """Return the smallest result that :func:`chances` can have for so many observations a side."""
    return (2 if left == right else 1) / comb(left + right, left)


@dataclass(frozen=True, slots=True)
class Shares:
    """The m functions to compare, each as a share of everything or of the other callees of its caller."""

    functions: I64  #: int64[m], numbers of columns
    callers: I64  #: int64[m], -1 is everything
    least_clarity: float  #: a difference is of interest from so many times its spread


def chances(
    left: SideObservations, right: SideObservations, shares: Shares, smallest_change: float, rng: np.random.Generator
) -> tuple[F64, F64]:
    """Return the probability that chance alone makes any share differ as clearly as each, and the size of each
    difference, float64[m].

    Differences that come to less than ``smallest_change``, a share of everything, are of no interest: they have 1 and
    do not weigh on others.
    """
    totals = np.concatenate((left.totals, right.totals))
    everything = np.concatenate((left.wholes, right.wholes))
    scale = everything.mean()
    wholes = np.column_stack((totals, everything))[:, shares.callers] / scale
    totals = totals[:, shares.functions] / scale
    wholes = np.where(shares.callers < 0, wholes, np.maximum(wholes - totals, 0.0))
    least = smallest_change * everything.sum() / scale / np.maximum(wholes.sum(axis=0), _NOTHING)
    difference, spread = _differences(totals, wholes, _deals(len(left), len(right), rng))
    clarity = np.abs(difference) / (spread + _LEAST_SPREAD * least)
    clarity[(np.abs(difference) < least) | (clarity < shares.least_clarity)] = 0.0
    clearest = clarity.max(axis=1, initial=0.0)
    as_clear: F64 = (clearest[:, None] >= clarity[0] * (1 - 1e-9)).mean(axis=0)
    return np.where(clarity[0] > 0, as_clear, 1.0), difference[0]


def _deals(left: int, right: int, rng: np.random.Generator) -> F64:
    """Return float64[deals, observations] with 1 for those dealt to the right side; the first deal is the real one."""
    count = left + right
    if comb(count, right) <= _MOST_DEALS:
        chosen = np.array(list(combinations(range(count - 1, -1, -1), right)))
    else:
        drawn = rng.random((_MOST_DEALS, count)).argsort(axis=1)[:, :right]
        chosen = np.concatenate((np.arange(left, count)[None, :], drawn))
    deals = np.zeros((len(chosen), count))
    np.put_along_axis(deals, chosen, 1.0, axis=1)
    return deals


def _differences(totals: F64, wholes: F64, deals: F64) -> tuple[F64, F64]:
    """Return the difference of each share between the sides, and its spread, float64[deals, m]."""
    left, right = (_share_and_variance(totals, wholes, side) for side in (1 - deals, deals))
    return right[0] - left[0], np.sqrt(left[1] + right[1])


def _share_and_variance(totals: F64, wholes: F64, side: F64) -> tuple[F64, F64]:
    """Return the share of each function in the observations of a side, and how far it is from that of more of them."""
    count = side.sum(axis=1)[:, None]
    whole = np.maximum(side @ wholes, _NOTHING)
    share = (side @ totals) / whole
    deviations = side @ totals**2 - 2 * share * (side @ (totals * wholes)) + share**2 * (side @ wholes**2)
    return share, np.maximum(deviations, 0.0) / whole**2 * count / (count - 1)
