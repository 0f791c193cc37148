"""Decides whether a difference between the two sides of a comparison is statistically significant and persistent.

Significance is tested both over time and across instances.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64
from ingest.releases.analysis.permutation_test import F64, Ratios, min_p_value, p_values

#: The significance level. Each quantity is tested in two ways, which share it evenly.
SIGNIFICANCE_LEVEL: Final = 0.05
#: The minimum number of non-empty steps per side.
LEAST_STEPS: Final = 5
#: A side is divided into this many periods to see whether a difference lasts.
_PERIODS: Final = 4
#: A period shows a difference if it has this fraction of it. The rest allows for noise.
_VISIBLE: Final = 1 / 3
_SEED: Final = 1


class Observed(NamedTuple):
    """The ratios of one side of a comparison, per non-empty time step (in time order) and per instance."""

    steps: Ratios
    instances: Ratios


def significant_signs(left: Observed, right: Observed, intervals: int, least: F64, least_errors: F64 | float) -> I64:
    """Return a sign for each ratio: 1 if it grew significantly, -1 if it shrank significantly, and 0 otherwise.

    Adjacent steps are correlated, so each side's steps are merged into longer intervals; ``intervals`` is their maximum
    number. If there are enough instances, a change must also be significant across instances. For ``least`` and
    ``least_errors``, see :func:`~ingest.releases.analysis.permutation_test.p_values`.
    """

    def tested(before: Ratios, after: Ratios) -> F64:
        return p_values(before, after, least, least_errors, np.random.default_rng(_SEED))

    is_significant = tested(left.steps.merged(intervals), right.steps.merged(intervals)) <= SIGNIFICANCE_LEVEL / 2
    is_significant &= lasts(left.steps, right.steps)
    if is_significant.any() and min_p_value(len(left.instances), len(right.instances)) <= SIGNIFICANCE_LEVEL / 2:
        is_significant &= tested(left.instances, right.instances) <= SIGNIFICANCE_LEVEL
    return np.where(is_significant, np.sign(right.steps.overall - left.steps.overall), 0).astype(np.int64)


def lasts(left: Ratios, right: Ratios) -> NDArray[np.bool_]:
    """Return, for each ratio, whether the difference between the sides is persistent. Inputs have one row per step.

    A difference is temporary if it is absent in the last period, as after a warm-up or a finished job. A periodic job
    that happens to run at the end of one side is temporary too. Such a job is recognized by two signs: the difference
    is absent in an earlier period, and the other side has a step with an equally high value.
    """
    before, after = left.overall, right.overall
    difference, has_grown = after - before, after > before
    least = _VISIBLE * difference**2
    # Comparisons with NaN are false, so a period without data contradicts nothing.
    left_lacks = (after - left.merged(_PERIODS).each) * difference < least
    right_lacks = (right.merged(_PERIODS).each - before) * difference < least
    higher_lacks = np.where(has_grown, right_lacks, left_lacks)
    lower_reaches = np.where(has_grown, (left.each >= after).any(axis=0), (right.each >= before).any(axis=0))
    is_temporary: NDArray[np.bool_] = right_lacks[-1] | higher_lacks[-1] | (higher_lacks.any(axis=0) & lower_reaches)
    return ~is_temporary
