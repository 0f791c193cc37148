"""Tests operations and outcomes per call. Both are exact, and neither depends on the speed of the machine."""

from __future__ import annotations

import numpy as np

from ingest.insights.calls.measures import Measure
from ingest.insights.releases.analysis.call_side import CallSide, Mask
from ingest.insights.releases.analysis.significance import fisher_p_value, is_consistent, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CALL_INTERVALS,
    CLEAR_FAILURE_RATE,
    COUNT_LEVEL,
    MIN_FAILURE_CHANGE,
    MIN_FAILURE_RATE,
    MIN_QUERIES,
    MIN_QUERY_CHANGE,
    MIN_REPLAYED_FRACTION,
    MIN_UNTESTED_QUERY_CHANGE,
)
from ingest.profiles.stacks.columns import I64


def replayed(left: CallSide, right: CallSide) -> Mask:
    """Return the handlers that received the same calls on both sides, as in two runs of a test suite.

    Their counts can be compared directly, however few calls there are.
    """
    is_equal: Mask = (left.calls == right.calls) & (left.calls > 0)
    return is_equal & bool(left.calls[is_equal].sum() >= MIN_REPLAYED_FRACTION * left.calls.sum())


def count_signs(left: CallSide, right: CallSide, measure: Measure, is_replayed: Mask) -> I64:
    """Return 1 for each handler whose count per call grew, -1 if it shrank, and otherwise 0."""
    before, after = left.mean(measure), right.mean(measure)
    has_steps = left.has_steps & right.has_steps
    fraction = np.where(has_steps | is_replayed, MIN_QUERY_CHANGE, MIN_UNTESTED_QUERY_CHANGE)
    least = np.maximum(MIN_QUERIES, fraction * np.minimum(before, after)) * (1 - 1e-9)
    is_direct = (is_replayed | ~has_steps) & (np.abs(after - before) >= least)
    is_direct &= is_consistent(left.observed(measure), right.observed(measure), least)
    signs: I64 = np.sign(after - before).astype(np.int64) * is_direct
    if (is_tested := has_steps & ~is_direct).any():
        was, now = (side.of(is_tested).observed(measure) for side in (left, right))
        signs[is_tested] = significant_signs(was, now, CALL_INTERVALS, least[is_tested], 0.0)
    return signs


def outcome_signs(left: CallSide, right: CallSide, measure: Measure, is_replayed: Mask) -> I64:
    """Return 1 for each handler whose rate of an outcome grew, -1 if it shrank, and otherwise 0."""
    before, after = left.mean(measure), right.mean(measure)
    least = np.maximum(MIN_FAILURE_RATE, MIN_FAILURE_CHANGE * np.minimum(before, after))
    has_changed = left.has_outcomes & right.has_outcomes & (np.abs(after - before) >= least)
    has_changed &= is_consistent(left.observed(measure), right.observed(measure), least)
    # Handlers that never fail cannot raise a false alarm, so they do not count as comparisons.
    level = COUNT_LEVEL / max(1, int(np.count_nonzero(before + after)))
    is_certain = is_replayed & (np.abs(after - before) >= CLEAR_FAILURE_RATE) & (np.minimum(before, after) == 0)
    for at in np.flatnonzero(has_changed & ~is_certain).tolist():
        was, now = (
            (round(side.steps[measure][:, at].sum()), round(side.steps.measured_calls(measure)[:, at].sum()))
            for side in (left, right)
        )
        has_changed[at] = fisher_p_value(was, now) <= level
    signs: I64 = np.sign(after - before).astype(np.int64) * has_changed
    return signs
