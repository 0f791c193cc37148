"""Tests the CPU time per call of each route or task.

The CPU time of the same code depends on the machine and its load. This noise affects all handlers of a process, so
each handler is tested against the other handlers in the same time steps and instances. If most handlers change
together, no handlers remain as a reference. The change is then reported only if it is large, and a decrease only if
the durations do not contradict it.
"""

import math
from collections.abc import Sequence

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.totals import CallTotals
from ingest.insights.releases.analysis.call_side import CallSide, merged
from ingest.insights.releases.analysis.measure_signs import quantile_signs
from ingest.insights.releases.analysis.permutation_test import Ratios
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_CPU_NS,
    CLEAR_FACTOR,
    COMMON_QUANTILES,
    EVEN_SPREAD,
    FULL_VOTE_SHARE,
    INTERVALS,
    LOW_CHANGE_QUANTILE,
    MAX_MACHINE_FACTOR,
    MAX_UNEVEN_FACTOR,
    MIN_CALLS,
    MIN_CHANGE,
    MIN_COMMON_CHANGE,
    MIN_CPU_CHANGE,
    MIN_HANDLERS,
    MIN_SINGLE_DECREASE,
)
from ingest.profiles.stacks.columns import I64
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.rows import ROUGH_NS


def own_cpu_signs(left: CallSide, right: CallSide) -> I64:
    """Return the sign of each handler's own change, however small its part of the service's CPU time is."""
    own = _clear_signs(left, right)
    if (is_tested := left.has_steps & right.has_steps).any():
        sides, cpu_ns = _tested_sides(left, right, is_tested)
        signs = _relative_signs(sides, cpu_ns, np.array([side.calls for side in sides]))
        own[is_tested] = np.where(signs * (cpu_ns.max(axis=0) >= ROUGH_NS), signs, own[is_tested])
    return own


def common_cpu_signs(left: CallSide, right: CallSide, own: I64) -> I64:
    """Return the sign of a change that most handlers share. It is 0 for the handlers with a sign in ``own``."""
    common = np.zeros_like(own)
    if (is_tested := left.has_steps & right.has_steps).any():
        sides, cpu_ns = _tested_sides(left, right, is_tested)
        is_rest = (own[is_tested] == 0) & (cpu_ns > 0).all(axis=0)
        if 2 * cpu_ns[0, is_rest].sum() > cpu_ns[0].sum():
            common[is_tested] = is_rest * _common_sign(sides, is_rest)
    return common


def _tested_sides(left: CallSide, right: CallSide, is_tested: Mask) -> tuple[list[CallSide], F64]:
    """Return both sides with only the tested handlers, and their CPU time as float64[2, handlers]."""
    sides = [side.of(is_tested) for side in (left, right)]
    return sides, np.array([side.steps[Measure.CPU].sum(axis=0) for side in sides])


def _clear_signs(left: CallSide, right: CallSide) -> I64:
    """Find changes that are too large for a machine to cause. The median duration must confirm them."""
    before, after = (np.maximum(side.mean(Measure.CPU), 1.0) for side in (left, right))
    signs = quantile_signs(left, right, 0.5, CLEAR_FACTOR)
    is_clear = signs * np.log(after / before) >= math.log(CLEAR_FACTOR)
    found: I64 = signs * (is_clear & (np.abs(after - before) * np.minimum(left.calls, right.calls) >= CLEAR_CPU_NS))
    return found


def _relative_signs(sides: Sequence[CallSide], cpu_ns: F64, calls: F64) -> I64:
    """Test whether each handler's CPU time per call changed relative to the other handlers."""
    usual = np.maximum(cpu_ns.sum(axis=0) / calls.sum(axis=0), 1.0)
    before, after = np.maximum(cpu_ns / calls, 1.0)
    changes = np.log(after / before)
    shared = shared_change(changes, cpu_ns[0])
    weights = _reference_weights(usual, calls.sum(axis=0), changes - shared)

    def relative(totals: CallTotals) -> Ratios:
        expected = totals.calls * usual
        others, others_expected = (
            (times @ weights)[:, None] - times * weights for times in (totals[Measure.CPU], expected)
        )
        has_reference = (others >= 1) & (others_expected >= 1)  # not 0, which a rounding error can exceed
        speed = np.divide(others, others_expected, out=np.zeros_like(others), where=has_reference)
        return Ratios(totals[Measure.CPU] * has_reference, expected * speed)

    # A single step may have too few calls of the other handlers to show the machine's speed.
    left, right = (Observed(relative(merged(side.steps, INTERVALS)), relative(side.instances)) for side in sides)
    signs = significant_signs(left, right, MIN_CPU_CHANGE / 2)
    # When one handler changes, the others appear to change relative to it. The change that most handlers have in common
    # shows which handler really changed.
    is_single = not all(side.has_several_instances for side in sides)
    least = np.log1p(np.where(is_single & (signs < 0), MIN_SINGLE_DECREASE, MIN_CPU_CHANGE))
    is_large = signs * changes >= math.log1p(MIN_COMMON_CHANGE)
    least += ~is_large * _unevenness(changes, (MAX_UNEVEN_FACTOR - 1) * shared * signs.astype(np.float64))
    is_own = (signs * (changes - shared) >= least) & (signs * changes >= math.log1p(MIN_CPU_CHANGE / 2))
    is_own &= is_large | (calls.min(axis=0) >= MIN_CALLS)
    is_widespread = is_large & _is_beyond_machine(signs, changes, cpu_ns[0]) & ~_is_contradicted(sides, changes)
    significant: I64 = signs * (is_own | is_widespread)
    return significant


def _is_beyond_machine(signs: I64, changes: F64, cpu_ns: F64) -> Mask:
    """Return whether each change is more than the machine explains, judged by the handlers that changed least."""
    lowest, highest = _voted_quantiles(changes, cpu_ns, (LOW_CHANGE_QUANTILE, 1 - LOW_CHANGE_QUANTILE))
    explained = MAX_UNEVEN_FACTOR * np.where(signs > 0, lowest, -highest)
    found: Mask = signs * changes - explained >= math.log1p(MIN_CPU_CHANGE)
    return found


def _is_contradicted(sides: Sequence[CallSide], changes: F64) -> Mask:
    """Return, for each change in CPU time, whether it is a decrease although most handlers wait longer.

    A core that idles between requests may lose its caches and its frequency. So when the load of a host rises, calls
    can take less CPU time and still end later. An increase is never dismissed: a release may replace waiting by work.
    """
    before, after = (side.mean(Measure.DURATION) for side in sides)
    cpu_before, cpu_after = (side.mean(Measure.CPU) for side in sides)
    cores = np.maximum(1.0, cpu_before / np.maximum(before, 1.0))
    expected = before + (cpu_after - cpu_before) / cores
    is_known = np.minimum.reduce([before, after, expected]) > 0
    if is_known.sum() < MIN_HANDLERS:  # a release may trade the CPU time of one or two handlers for waiting
        return np.zeros_like(changes, np.bool_)
    waiting = float(np.median(np.log(after[is_known] / expected[is_known])))
    is_opposite = (changes < 0) & (waiting >= math.log1p(MIN_CHANGE))
    found: Mask = is_opposite & (np.abs(changes) < math.log(MAX_MACHINE_FACTOR))
    return found


def _unevenness(changes: F64, most: F64) -> F64:
    """Return, for each handler, how much the other handlers' changes differ beyond noise, up to ``most``."""
    found = np.zeros(len(changes))
    for at in np.flatnonzero(most > 0).tolist() if len(changes) > 1 else ():
        found[at] = np.clip(np.ptp(np.delete(changes, at)) - EVEN_SPREAD, 0.0, most[at])
    return found


def _reference_weights(usual_ns: F64, calls: F64, own_changes: F64) -> F64:
    """Return the weight of each handler's CPU time in the estimate of the machine's speed.

    No call weighs more than the median call, because a few long calls would make the estimate noisy. Handlers that
    seem to have changed are left out, unless too few others remain.
    """
    weights: F64 = np.minimum(1.0, np.quantile(usual_ns, 0.5, weights=calls, method="inverted_cdf") / usual_ns)
    is_steady = np.abs(own_changes) < math.log1p(MIN_CPU_CHANGE)
    return weights * is_steady if is_steady.sum() >= MIN_HANDLERS else weights


def shared_change(changes: F64, cpu_ns: F64) -> float:
    """Return the change that most handlers have in common, as a weighted median.

    If the handlers' changes disagree, the value nearest to 0 is preferred.
    """
    return float(np.clip(0.0, *_voted_quantiles(changes, cpu_ns, COMMON_QUANTILES)))


def _voted_quantiles(changes: F64, cpu_ns: F64, quantiles: tuple[float, float]) -> F64:
    votes = np.clip(cpu_ns / (cpu_ns.sum() or 1.0), 1e-9, FULL_VOTE_SHARE)
    return np.quantile(changes, quantiles, weights=votes, method="inverted_cdf")


def _common_sign(sides: Sequence[CallSide], handlers: Mask) -> int:
    """Test whether the combined CPU time per call of ``handlers`` changed, corrected for the mix of calls."""
    chosen = [side.of(handlers) for side in sides]
    usual = chosen[0].mean(Measure.CPU)

    def index(totals: CallTotals) -> Ratios:
        return Ratios(totals[Measure.CPU].sum(axis=1, keepdims=True), totals.calls @ usual[:, None])

    left, right = (Observed(index(side.steps), index(side.instances)) for side in chosen)
    [sign] = significant_signs(left, right, MIN_COMMON_CHANGE * np.minimum(1.0, right.steps.overall))
    return 0 if _is_contradicted(sides, np.log(right.steps.overall))[0] else int(sign)
