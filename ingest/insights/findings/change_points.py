"""Decides whether a series has risen, and since when. One procedure serves every measure and length of step.

It is a CUSUM test. Each step gets a score, the log-likelihood ratio of a higher level to the usual one. A rise starts
at the step from which the scores add up to the most, and counts if that sum is large enough. Real noise has heavier
tails than any model, so a :class:`RisePattern` limits what a single step or a short burst can contribute.

Every rise is found by one CUSUM test, which adds up evidence and so decides early when the trouble is large. It needs
no evidence from stacks: users wait for a busy host too. Minutes, not calls, are the observations, because slow and
failed calls come in bursts. Severity is read from the histogram, because one timeout can multiply a mean. A threshold
changes only together with the scoreboard.
"""

from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.findings.series import StepTotals, UsualLevel, median
from ingest.insights.findings.thresholds import (
    BURST_MS,
    CLEAR_SCORE,
    MAX_BASELINE_HIGH,
    MAX_SCORED_FACTOR,
    MIN_BASELINE_CALLS,
    MIN_BASELINE_FRACTION,
    RisePattern,
    RiseSize,
)
from phlareweb.common.time_units import MS_PER_MINUTE

#: The start, the baseline and the new level depend on each other. They nearly always settle in two iterations.
_MAX_ITERATIONS: Final = 3
_BURST_STEPS: Final = BURST_MS // MS_PER_MINUTE


class ChangePoint(NamedTuple):
    """A series, divided at the start of a rise."""

    baseline: StepTotals  #: without earlier incidents
    usual: UsualLevel
    since: StepTotals
    level: float  #: the higher level that is scored against the usual one
    scores: F64  #: of the steps in ``since``

    @property
    def episodes(self) -> list[slice]:
        """The parts of ``since`` between its recoveries. There are several if the check came late."""
        is_high = np.ones(len(self.scores), np.bool_)
        for run in true_runs(self.scores <= -CLEAR_SCORE):
            is_high[run] = run.stop - run.start < _BURST_STEPS
        return true_runs(is_high)


def find_rise(steps: StepTotals, model: type[UsualLevel], size: RiseSize, pattern: RisePattern) -> ChangePoint | None:
    """Return the rise of at least ``size`` that lasts until the end of a series, or None if there is none."""
    if (point := _likeliest_rise(steps, model, size, pattern)) is None:
        return None
    baseline, usual, since, level, scores = point
    if len(baseline) < MIN_BASELINE_FRACTION * len(steps):
        # The series only begins with a dip, or the rise is so old that its level is the usual one.
        return find_rise(since, model, size, pattern)
    high = since[scores > 0] if pattern.has_pauses else since
    if baseline.calls.sum() < MIN_BASELINE_CALLS or high.mean < size.above(usual.mean):
        return None
    if np.mean(usual.scores(baseline, high.mean) >= CLEAR_SCORE) > MAX_BASELINE_HIGH:
        return None
    if since.means[-2:].min() < pattern.above_peak * baseline.means.max():
        return None
    if pattern.ignores_burst:  # small errors of the baseline add up over the many steps that such a pattern needs
        scores = clip_scores(usual.upper_bound(baseline).scores(since, level), pattern)
        evidence = evidence_besides_burst(since, scores)
    else:
        evidence = clip_scores(scores, pattern).sum()
    return point if evidence >= pattern.min_evidence else None


def strongest_suffix(scores: F64) -> tuple[int, float]:
    """Return the index from which the scores have the largest sum, and that sum."""
    sums = scores[::-1].cumsum()
    length = int(sums.argmax())
    return len(scores) - 1 - length, float(sums[length])


def true_runs(mask: Mask) -> list[slice]:
    """Return the runs of consecutive true values."""
    padded = np.concatenate(([False], mask, [False]))
    edges = np.flatnonzero(padded[1:] != padded[:-1]).tolist()
    return list(map(slice, edges[::2], edges[1::2], strict=False))


def may_have_risen(steps: StepTotals, size: RiseSize) -> bool:
    """Return whether one of the last two steps is high. This is cheap, and rules out most series."""
    return len(steps) > 2 and max(steps.means[-2:].tolist()) >= size.above(steps.lowest_quarter.mean)


def _likeliest_rise(
    steps: StepTotals, model: type[UsualLevel], size: RiseSize, pattern: RisePattern
) -> ChangePoint | None:
    if not may_have_risen(steps, size):
        return None
    usual, point = steps.lowest_quarter.usual(model), None
    level = size.above(usual.mean)
    for _ in range(_MAX_ITERATIONS):
        scores = usual.scores(steps, level)
        start, evidence = strongest_suffix(clip_scores(scores, pattern))
        if start == 0 or evidence < (pattern.min_evidence if pattern.ignores_burst else CLEAR_SCORE):
            return None
        if pattern.ignores_burst and steps.ends[-1] - steps.starts[start] <= BURST_MS:
            return None
        if point is not None and len(point.since) == len(steps) - start:
            break
        baseline, since = _without_incidents(steps[:start], scores[:start]), steps[start:]
        usual, level = model.fit(baseline), min(since.mean, median(since.means[scores[start:] > 0]))
        if not pattern.ignores_burst:
            # Too low a level takes the baseline's noise into the rise. Too high a level leaves its first steps out.
            level = min(max(level, since[-2:].mean / 2), 2 * MAX_SCORED_FACTOR * usual.mean)
        level = max(level, size.above(usual.mean))
        point = ChangePoint(baseline, usual, since, level, usual.scores(since, level))
    return point if point is not None and point.scores.max() > 0 else None


def clip_scores(scores: F64, pattern: RisePattern) -> F64:
    """Clip the scores to what one step may count."""
    return np.minimum(np.maximum(scores, pattern.min_score), pattern.max_score)


def _without_incidents(steps: StepTotals, scores: F64) -> StepTotals:
    """Drop the runs of high steps that outlast two bursts. A run at the start may be the usual level, and stays."""
    is_usual = np.ones(len(steps), np.bool_)
    for run in true_runs(scores >= CLEAR_SCORE):
        is_usual[run] = run.start == 0 or run.stop - run.start < 2 * _BURST_STEPS
    return steps[is_usual]


def evidence_besides_burst(steps: StepTotals, scores: F64, burst_ms: int = BURST_MS) -> float:
    """Return the sum of the scores, without the largest part that one burst can account for."""
    sums = np.concatenate(([0.0], np.maximum(scores, 0).cumsum()))
    return float(scores.sum() - (sums[steps.ends.searchsorted(steps.ends + burst_ms)] - sums[:-1]).max())
