"""Finds the step at which a handler's duration or failure rate rose and stayed up. Arrays have one entry per step."""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.totals import F64
from ingest.insights.findings.thresholds import (
    MAX_SPIKE_FRACTION,
    MIN_BASELINE_FRACTION,
    MIN_BASELINE_STEPS,
    MIN_DURATION_RISE_FACTOR,
    MIN_DURATION_RISE_NS,
    MIN_FAILURE_RISE,
    MIN_FAILURE_RISE_FACTOR,
    MIN_RISE_CALLS,
    MIN_RISE_ERRORS,
    MIN_RISE_STEP_FRACTION,
    MIN_RISE_STEPS,
    RISE_LEVEL,
    SPIKE_STEPS,
)
from ingest.insights.releases.analysis.significance import fisher_p_value


class ChangePoint(NamedTuple):
    """The first step at the higher level, and the mean per call before and from that step."""

    step: int
    before: float
    after: float


def duration_rise(calls: F64, duration_ns: F64) -> ChangePoint | None:
    """Return the start of a lasting rise in the mean duration, if there is one.

    Steps, not calls, are the observations: the calls of one minute share the state of the host and its caches.
    """
    steps = np.flatnonzero((calls > 0) & (duration_ns > 0))
    levels = np.log(duration_ns[steps] / calls[steps])
    if (split := _best_split(levels, np.ones(len(steps)))) is None:
        return None
    earlier, later = levels[:split], levels[split:]
    usual, level = float(np.median(earlier)), float(np.median(later))
    spikes = max(SPIKE_STEPS, int(MAX_SPIKE_FRACTION * len(earlier)))
    capped = np.minimum(earlier, np.sort(earlier)[-1 - spikes])
    error = float(capped.std(ddof=1)) * math.sqrt(1 / len(earlier) + 1 / len(later))
    usual_mean = float(np.average(np.exp(capped), weights=calls[steps[:split]]))
    point = _change_point(calls, duration_ns, int(steps[split]))
    is_large = level - usual >= max(math.log(MIN_DURATION_RISE_FACTOR), MIN_RISE_ERRORS * error)
    is_large &= point.after >= max(MIN_DURATION_RISE_FACTOR * usual_mean, point.before + MIN_DURATION_RISE_NS)
    is_high = later >= (usual + level) / 2
    is_lasting = is_high[-1] and is_high.mean() >= MIN_RISE_STEP_FRACTION
    has_calls = min(calls[: point.step].sum(), calls[point.step :].sum()) >= MIN_RISE_CALLS
    return point if is_large and is_lasting and has_calls else None


def failure_rise(calls: F64, failures: F64) -> ChangePoint | None:
    """Return the start of a lasting rise in the failure rate, if there is one."""
    steps = np.flatnonzero(calls > 0)
    rates = failures[steps] / calls[steps]
    if (split := _best_split(rates, calls[steps])) is None:
        return None
    # Failures come in bursts, which a test of single calls takes for a rise. So the worst steps are left out.
    earlier, later = steps[:split], steps[split:][np.argsort(rates[split:])[:-SPIKE_STEPS]]
    before, after = ((round(failures[part].sum()), round(calls[part].sum())) for part in (earlier, later))
    usual, rate = before[0] / before[1], after[0] / after[1]
    is_large = rate >= max(MIN_FAILURE_RISE_FACTOR * usual, usual + MIN_FAILURE_RISE)
    is_high = rates[split:] >= (usual + rate) / 2
    is_lasting = is_high[-2:].any() and is_high.sum() >= MIN_RISE_STEPS
    if is_large and is_lasting and fisher_p_value(before, after) <= RISE_LEVEL:
        return _change_point(calls, failures, int(steps[split]))
    return None


def _best_split(values: F64, weights: F64) -> int | None:
    """Return the index from which the weighted mean is most clearly higher, if both parts are long enough."""
    if len(values) < MIN_BASELINE_STEPS + MIN_RISE_STEPS:
        return None
    before, total = np.cumsum(weights)[:-1], weights.sum()
    sums = np.cumsum(values * weights)
    rise = (sums[-1] - sums[:-1]) / (total - before) - sums[:-1] / before
    split = 1 + int(np.argmax(rise * np.sqrt(before * (total - before))))
    min_baseline = max(MIN_BASELINE_STEPS, MIN_BASELINE_FRACTION * len(values))
    return split if min_baseline <= split <= len(values) - MIN_RISE_STEPS else None


def _change_point(calls: F64, totals: F64, step: int) -> ChangePoint:
    before, after = (float(totals[part].sum() / calls[part].sum()) for part in (slice(step), slice(step, None)))
    return ChangePoint(step, before, after)
