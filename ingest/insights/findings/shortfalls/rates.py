"""Statistics of counts per minute. ``observed`` is the fraction of each minute for which the counts are known.

A rate is compared with its own last half hour, and earlier days can only excuse a fall. A forecast from earlier weeks
would also notice traffic that fails to begin, but would report every holiday, and need weeks to learn.
"""

import math
from typing import Any

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.series import median
from ingest.insights.findings.shortfalls.thresholds import BASELINE_MINUTES, MIN_MISSING, MIN_RATE_MINUTES, MIN_RATE_Z


def mean_rate(counts: F64, observed: F64, steps: slice) -> float:
    """Return the count per observed minute in some steps."""
    return float(counts[steps].sum() / max(observed[steps].sum(), 1e-9))


def _deviance(before: Any, before_minutes: Any, after: Any, after_minutes: Any) -> F64:
    """Return twice the log-likelihood ratio of two Poisson rates to one, or 0 where the later rate is not lower.

    The arguments are numbers or arrays.
    """

    def term(count: F64, minutes: F64) -> F64:
        return count * np.log(np.maximum(count, 1e-9) / np.maximum(minutes, 1e-9))

    ratio = (
        term(before, before_minutes) + term(after, after_minutes) - term(before + after, before_minutes + after_minutes)
    )
    return np.where(after * before_minutes < before * after_minutes, 2 * np.maximum(ratio, 0), 0)


def fall_z_score(counts: F64, observed: F64, before: slice, after: slice) -> float:
    """Return by how many standard errors the rate has fallen. Real traffic varies more than a Poisson process."""
    usual = counts[before][observed[before] > 0]
    deviance = float(_deviance(usual.sum(), observed[before].sum(), counts[after].sum(), observed[after].sum()))
    # What adjacent minutes have in common does not average out. One standard error of its estimate is chance.
    deviations, variance = usual - usual.mean(), float(usual.var())
    drift = max(0.0, float(deviations[1:] @ deviations[:-1]) / len(usual) - variance / math.sqrt(len(usual)))
    deviance /= max(1.0, (variance + drift * float(observed[after].sum())) / max(float(usual.mean()), 1e-9))
    if not counts[after].any():  # however much the counts vary, an empty minute may be rare
        empty = (np.count_nonzero(usual == 0) + 1) / (len(usual) + 1)
        deviance = max(deviance, -2 * math.log(empty) * float(observed[after].sum()))
    return math.sqrt(deviance)


def rate_until_fall(counts: F64, observed: F64) -> F64 | None:
    """Return the counts that would have continued the rate before its clearest fall, or None if there is no fall."""
    sums, minutes = (np.concatenate(([0.0], values.cumsum())) for values in (counts, observed))
    splits = np.arange(len(counts))
    firsts = np.maximum(splits - BASELINE_MINUTES, 0)
    before, before_minutes = sums[splits] - sums[firsts], minutes[splits] - minutes[firsts]
    after, after_minutes = sums[-1] - sums[splits], minutes[-1] - minutes[splits]
    is_lower = after * before_minutes < (1 - MIN_MISSING.added) * before * after_minutes
    scores = _deviance(before, before_minutes, after, after_minutes) * is_lower
    split = int(scores.argmax())
    if scores[split] < MIN_RATE_Z**2 or before_minutes[split] < MIN_RATE_MINUTES:
        return None
    usual = counts[firsts[split] : split][observed[firsts[split] : split] > 0]
    # The median ignores a spike.
    return np.where(splits >= firsts[split], min(float(usual.mean()), median(usual)) * observed, 0)
