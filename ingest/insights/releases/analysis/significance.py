"""Decides whether two sides differ: releases, the runs of a script, or one host and the others.

Every quantity is a ratio, such as CPU time per call or failures per call. A difference counts if it is

1. large enough to matter,
2. significant: by a permutation test over time, by Fisher's test if the ratio counts independent trials, or without a
   test if the ratio is exact, and
3. general: it is not confined to a short period or to a few instances.
"""

from math import lgamma
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import ArrayLike

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.releases.analysis.permutation_test import Ratios, min_p_value, p_values
from ingest.insights.releases.analysis.thresholds import (
    COUNT_LEVEL,
    INTERVALS,
    LASTING_PERIODS,
    MIN_LASTING_FRACTION,
    MIN_STEPS,
    SIGNIFICANCE_LEVEL,
)
from ingest.profiles.stacks.columns import I64

#: Further terms of Fisher's test are negligible for up to a billion calls.
_MAX_TERMS: Final = 100_000
_SEED: Final = 1
_ROUNDING: Final = 1e-9


class Observed(NamedTuple):
    """The m ratios of one side."""

    steps: Ratios  #: per non-empty time step, in time order
    instances: Ratios
    has_steps: Mask | bool = True  #: whether each ratio is known in enough steps for a permutation test
    #: Numbers of hits and of trials, such as slow calls and all calls. If set, these are tested instead of the steps.
    hits: Ratios | None = None

    @classmethod
    def of_steps(cls, steps: Ratios) -> Observed:
        """Return a side whose instances are unknown."""
        return cls(steps, steps.merged(1))

    @classmethod
    def of_hits(cls, hits: ArrayLike, trials: ArrayLike) -> Observed:
        """Return a side of which only the totals are known."""
        totals = Ratios(*(np.array([column], np.float64) for column in np.broadcast_arrays(hits, trials)))
        return cls(totals, totals, hits=totals)


def significant_signs(
    left: Observed,
    right: Observed,
    least: F64 | float,
    *,
    is_exact: Mask | bool = False,
    intervals: int = INTERVALS,
    level: float = SIGNIFICANCE_LEVEL / 2,
    least_errors: F64 | float = 0.0,
) -> I64:
    """Return a sign for each ratio: 1 if it grew by ``least`` or more, -1 if it shrank as much, and otherwise 0.

    The other arguments are for the permutation test. Adjacent steps are correlated, so it merges each side's steps into
    at most ``intervals``. For ``least_errors``, see :func:`~.permutation_test.p_values`.
    """
    difference = right.steps.overall - left.steps.overall
    least = np.maximum(np.broadcast_to(least, difference.shape) * (1 - _ROUNDING), _ROUNDING)
    if not (is_large := np.abs(difference) >= least).any():
        return np.zeros(len(least), np.int64)
    differs, is_tested = is_large & is_exact, np.isfinite(least) & left.has_steps & right.has_steps
    if left.hits and right.hits:
        differs |= _differ_in_hits(left.hits, right.hits, is_large & ~differs)
        is_tested[:] = False
    if differs.any():
        differs &= _is_usual(left.steps, right.steps)
    is_tested &= ~differs
    if (is_large & is_tested).any():
        before, after = left.steps.of(is_tested), right.steps.of(is_tested)
        limits = least[is_tested], np.broadcast_to(least_errors, least.shape)[is_tested]
        if min(len(before), len(after)) > 1:
            chance = p_values(before.merged(intervals), after.merged(intervals), *limits, np.random.default_rng(_SEED))
            differs[is_tested] = (chance <= level) & _lasts(before, after)
    if differs.any():
        differs &= _across_instances(left.instances, right.instances, least, least_errors)
    signs: I64 = np.sign(difference).astype(np.int64) * differs
    return signs


def _differ_in_hits(left: Ratios, right: Ratios, is_tested: Mask) -> Mask:
    """Apply Fisher's test with Bonferroni's correction. A ratio without any hit cannot raise a false alarm."""
    before, after = (
        np.rint([side.numerators.sum(axis=0), side.denominators.sum(axis=0)]).astype(np.int64) for side in (left, right)
    )
    level, differs = COUNT_LEVEL / max(1, int(np.count_nonzero(before[0] + after[0]))), is_tested.copy()
    for at in np.flatnonzero(is_tested).tolist():
        differs[at] = fisher_p_value(before[:, at].tolist(), after[:, at].tolist()) <= level
    return differs


def _is_usual(left: Ratios, right: Ratios) -> Mask:
    """Return whether each difference shows in half of the higher side's periods. With too few steps, it does.

    Unlike :func:`_lasts`, this allows for rare events, which are missing from some periods by chance.
    """
    before, after = left.overall, right.overall
    is_usual = np.ones(len(before), np.bool_)
    for side, own, other in ((left, before, after), (right, after, before)):
        periods = side.merged(2 * LASTING_PERIODS).each
        showing = (periods - other >= MIN_LASTING_FRACTION * (own - other)).sum(axis=0)
        is_rare = 2 * showing < (~np.isnan(periods)).sum(axis=0)
        is_usual &= ~(is_rare & (own > other) & ((side.denominators > 0).sum(axis=0) >= MIN_STEPS))
    return is_usual


def _across_instances(left: Ratios, right: Ratios, least: F64, least_errors: F64 | float) -> Mask:
    """Test each ratio with instances as observations. With too few instances, every ratio passes."""
    if min(len(left), len(right)) < 2 or min_p_value(len(left), len(right)) > SIGNIFICANCE_LEVEL / 2:
        return np.ones(len(least), np.bool_)
    return p_values(left, right, least, least_errors, np.random.default_rng(_SEED)) <= SIGNIFICANCE_LEVEL


def fisher_p_value(left: tuple[int, int], right: tuple[int, int]) -> float:
    """Return the one-sided p-value of Fisher's exact test. Each side is a number of hits and a number of trials."""
    if not (left[1] and right[1]):
        return 1.0
    (few, few_of), (many, many_of) = sorted(
        ((min(pair), pair[1]) for pair in (left, right)), key=lambda pair: pair[0] / pair[1]
    )
    observed = _log_choose(few_of, few) + _log_choose(many_of, many) - _log_choose(few_of + many_of, few + many)
    moved = np.arange(min(few, many_of - many, _MAX_TERMS), dtype=np.float64)
    ratios = (few - moved) * (many_of - many - moved) / ((few_of - few + moved + 1) * (many + moved + 1))
    return float(np.exp(observed) * (1 + np.cumprod(ratios).sum()))


def _log_choose(n: int, k: int) -> float:
    return lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1)


def _lasts(left: Ratios, right: Ratios) -> Mask:
    """Return, for each ratio, whether the difference between the sides is persistent. Inputs have one row per step.

    A difference is temporary if it is absent in the last period, as after a warm-up or a finished job. A periodic job
    that happens to run at the end of one side is temporary too. Such a job is recognized by two signs: the difference
    is absent in an earlier period, and the other side has a step with an equally high value.
    """
    before, after = left.overall, right.overall
    difference, has_grown = after - before, after > before
    least = MIN_LASTING_FRACTION * difference**2
    # Comparisons with NaN are false, so a period without data contradicts nothing.
    left_lacks = (after - left.merged(LASTING_PERIODS).each) * difference < least
    right_lacks = (right.merged(LASTING_PERIODS).each - before) * difference < least
    higher_lacks = np.where(has_grown, right_lacks.any(axis=0), left_lacks.any(axis=0))
    lower_reaches = np.where(has_grown, (left.each >= after).any(axis=0), (right.each >= before).any(axis=0))
    is_temporary: Mask = right_lacks[-1] | (left_lacks[-1] & ~has_grown) | (higher_lacks & lower_reaches)
    return ~is_temporary
