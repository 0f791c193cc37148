"""Decides whether a difference between the two sides of a comparison is statistically significant and persistent.

Significance is tested both over time and across instances.
"""

from __future__ import annotations

from math import lgamma
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.releases.analysis.permutation_test import F64, Ratios, min_p_value, p_values
from ingest.insights.releases.analysis.thresholds import (
    LASTING_PERIODS,
    MIN_LASTING_FRACTION,
    MIN_STEPS,
    SIGNIFICANCE_LEVEL,
)
from ingest.profiles.stacks.columns import I64

#: Further terms of Fisher's test are negligible for up to a billion calls.
_MAX_TERMS: Final = 100_000
_SEED: Final = 1


class Observed(NamedTuple):
    """The ratios of one side of a comparison, per non-empty time step (in time order) and per instance."""

    steps: Ratios
    instances: Ratios


def significant_signs(left: Observed, right: Observed, intervals: int, least: F64, least_errors: F64 | float) -> I64:
    """Return a sign for each ratio: 1 if it grew significantly, -1 if it shrank significantly, and 0 otherwise.

    Adjacent steps are correlated, so each side's steps are merged into longer intervals; ``intervals`` is their maximum
    number. If there are enough instances, a change must also be significant across instances. For ``least`` and
    ``least_errors``, see :func:`~ingest.insights.releases.analysis.permutation_test.p_values`.
    """
    if not (np.abs(right.steps.overall - left.steps.overall) >= least).any():
        return np.zeros(len(least), np.int64)
    before, after = left.steps.merged(intervals), right.steps.merged(intervals)
    is_significant = (
        p_values(before, after, least, least_errors, np.random.default_rng(_SEED)) <= SIGNIFICANCE_LEVEL / 2
    )
    is_significant &= lasts(left.steps, right.steps)
    if is_significant.any():
        is_significant &= _across_instances(left.instances, right.instances, least, least_errors)
    return np.where(is_significant, np.sign(right.steps.overall - left.steps.overall), 0).astype(np.int64)


def is_consistent(left: Observed, right: Observed, least: F64) -> NDArray[np.bool_]:
    """Return, for each ratio, whether the difference is more than one incident or one instance.

    It must be visible in at least half of the higher side's periods. A ratio with too few steps to tell passes.
    """
    before, after = left.steps.overall, right.steps.overall
    found = _across_instances(left.instances, right.instances, least, 0.0)
    for side, own, other in ((left.steps, before, after), (right.steps, after, before)):
        periods = side.merged(2 * LASTING_PERIODS).each
        is_rare = 2 * (periods - other >= MIN_LASTING_FRACTION * (own - other)).sum(axis=0) < (~np.isnan(periods)).sum(
            axis=0
        )
        found &= ~(is_rare & (own > other) & ((side.denominators > 0).sum(axis=0) >= MIN_STEPS))
    return found


def _across_instances(left: Ratios, right: Ratios, least: F64, least_errors: F64 | float) -> NDArray[np.bool_]:
    """Test each ratio with instances as observations. With too few instances, every ratio passes."""
    if min(len(left), len(right)) < 2 or min_p_value(len(left), len(right)) > SIGNIFICANCE_LEVEL / 2:
        return np.ones(len(least), np.bool_)
    return p_values(left, right, least, least_errors, np.random.default_rng(_SEED)) <= SIGNIFICANCE_LEVEL


def fisher_p_value(left: tuple[int, int], right: tuple[int, int]) -> float:
    """Return the one-sided p-value of Fisher's exact test. Each side is a number of hits and a number of trials."""
    if not (left[1] and right[1]):
        return 1.0
    (few, few_of), (many, many_of) = sorted(
        ((min(one), one[1]) for one in (left, right)), key=lambda one: one[0] / one[1]
    )
    observed = _log_choose(few_of, few) + _log_choose(many_of, many) - _log_choose(few_of + many_of, few + many)
    moved = np.arange(min(few, many_of - many, _MAX_TERMS), dtype=np.float64)
    ratios = (few - moved) * (many_of - many - moved) / ((few_of - few + moved + 1) * (many + moved + 1))
    return float(np.exp(observed) * (1 + np.cumprod(ratios).sum()))


def _log_choose(n: int, k: int) -> float:
    return lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1)


def lasts(left: Ratios, right: Ratios) -> NDArray[np.bool_]:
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
    higher_lacks = np.where(has_grown, right_lacks, left_lacks)
    lower_reaches = np.where(has_grown, (left.each >= after).any(axis=0), (right.each >= before).any(axis=0))
    is_temporary: NDArray[np.bool_] = right_lacks[-1] | higher_lacks[-1] | (higher_lacks.any(axis=0) & lower_reaches)
    return ~is_temporary
