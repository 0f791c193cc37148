"""Tests the durations of calls.

A busy host prolongs calls although the code is unchanged, and does so significantly. The tests here therefore only
propose changes. A change counts if CPU time or queries explain it, or if
:mod:`ingest.insights.releases.analysis.waiting` finds the line that waits.
"""

from __future__ import annotations

import math

import numpy as np

from ingest.insights.calls.measures import Measure
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.permutation_test import F64
from ingest.insights.releases.analysis.significance import fisher_p_value, is_consistent, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CALL_INTERVALS,
    COUNT_LEVEL,
    MAX_HOST_FACTOR,
    MIN_CALLS,
    MIN_DELAY_CHANGE,
    MIN_DELAY_NS,
    MIN_DURATION_CHANGE,
    MIN_DURATION_NS,
    MIN_STEPS,
    MIN_TAIL_CHANGE,
    MIN_UNTESTED_DELAY_NS,
)
from ingest.profiles.stacks.columns import I64


def _min_change_ns(before: F64, after: F64) -> F64:
    """Return the smallest difference between two mean times that is reported."""
    min_ns: F64 = np.maximum(MIN_DURATION_NS, MIN_DURATION_CHANGE * np.minimum(before, after))
    return min_ns


def wait_signs(left: CallSide, right: CallSide, measure: Measure, durations: I64) -> I64:
    """Return the signs ``durations`` of the handlers in which a wait accounts for much of that change, otherwise 0."""
    before, after = left.mean(measure), right.mean(measure)
    added_ns = np.abs(right.mean(Measure.DURATION) - left.mean(Measure.DURATION))
    min_ns = np.maximum(_min_change_ns(before, after), MIN_DURATION_CHANGE * added_ns)
    return durations * (durations * (after - before) >= min_ns)


def delay_signs(left: CallSide, right: CallSide, measure: Measure) -> I64:
    """Return 1 for each handler whose time before its calls grew, -1 if it shrank, and otherwise 0.

    That time depends on the traffic and on the number of workers, so only a large change counts.
    """
    before, after = left.mean(measure), right.mean(measure)
    measured = [side.steps.measured_calls(measure) for side in (left, right)]
    is_known = np.minimum(*(calls.sum(axis=0) for calls in measured)) >= MIN_CALLS
    has_steps = np.minimum(*((calls > 0).sum(axis=0) for calls in measured)) >= MIN_STEPS
    min_ns = np.maximum(
        np.where(has_steps, MIN_DELAY_NS, MIN_UNTESTED_DELAY_NS), MIN_DELAY_CHANGE * np.minimum(before, after)
    )
    has_changed = is_known & (np.abs(after - before) >= min_ns)
    has_changed &= is_consistent(left.observed(measure), right.observed(measure), min_ns)
    signs: I64 = np.sign(after - before).astype(np.int64) * has_changed
    if (is_tested := has_changed & has_steps).any():
        was, now = (side.of(is_tested).observed(measure) for side in (left, right))
        signs[is_tested] = significant_signs(was, now, CALL_INTERVALS, min_ns[is_tested], 0.0)
    return signs


def duration_signs(left: CallSide, right: CallSide) -> I64:
    """Return 1 for each handler whose mean, median or 95th percentile grew, -1 if it shrank, and otherwise 0."""
    before, after = left.mean(Measure.DURATION), right.mean(Measure.DURATION)
    signs = np.zeros(len(before), np.int64)
    if (is_tested := left.has_steps & right.has_steps & (before > 0) & (after > 0)).any():
        was, now = (one.of(is_tested).observed(Measure.DURATION) for one in (left, right))
        signs[is_tested] = significant_signs(was, now, CALL_INTERVALS, _min_change_ns(before, after)[is_tested], 0.0)
    for q, least in ((0.5, MIN_DURATION_CHANGE), (0.95, MIN_TAIL_CHANGE)):
        signs = np.where(signs, signs, quantile_signs(left, right, q, least))
    return signs


def quantile_signs(left: CallSide, right: CallSide, q: float, least_change: float) -> I64:
    """Test a quantile of each handler, by counting the calls that are longer than a value between the two sides'.

    This needs many calls, but not many steps, and a few outliers do not affect it.
    """
    signs = np.zeros(len(left.histograms), np.int64)
    for at, both in enumerate(zip(left.histograms, right.histograms, strict=True)):
        before, after = (one.quantile(q) for one in both)
        if before and after and abs(after - before) >= max(MIN_DURATION_NS, least_change * min(before, after)):
            was, now = ((one.calls_above(math.sqrt(before * after)), one.calls) for one in both)
            signs[at] = np.sign(after - before) * (fisher_p_value(was, now) <= COUNT_LEVEL / len(signs))
    if signs.any():
        least = np.full(len(signs), (1 - q) * MIN_DURATION_NS)
        signs *= is_consistent(left.observed(Measure.DURATION), right.observed(Measure.DURATION), least)
        signs *= signs * (right.mean(Measure.DURATION) - left.mean(Measure.DURATION)) > 0
    return signs


def median_factor(left: CallSide, right: CallSide) -> float:
    """Return the factor by which the duration of the median handler has changed, or 1 if durations are unknown."""
    before, after = left.mean(Measure.DURATION), right.mean(Measure.DURATION)
    is_known = (before > 0) & (after > 0)
    return float(np.median(after[is_known] / before[is_known])) if is_known.any() else 1.0


def host_factors(left: CallSide, right: CallSide) -> F64:
    """Return, for each handler, the factor by which the median of the other handlers' durations has changed."""
    before, after = left.mean(Measure.DURATION), right.mean(Measure.DURATION)
    known = np.flatnonzero((before > 0) & (after > 0))
    factors = np.ones(len(before))
    if len(known) > 1:
        changes = np.log(after[known] / before[known])
        factors[known] = np.exp([np.median(np.delete(changes, at)) for at in range(len(known))])
    return np.clip(factors, 1 / MAX_HOST_FACTOR, MAX_HOST_FACTOR)
