"""Compares the CPU time and the SQL queries per call of each route or task.

The same code takes more CPU time on a busy or slower machine. This noise affects all handlers of a process alike, so
each handler is tested against the other handlers in the same time steps and instances. If most handlers change
together, no handlers remain as a reference, and the change is reported only if it is large.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.call_rows import ROUGH_NS
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.profiles.stacks.columns import I64
from ingest.releases.analysis.permutation_test import F64, Ratios, merged_rows
from ingest.releases.analysis.significance import LEAST_STEPS, Observed, lasts, significant_signs

#: The smallest change in a handler's CPU time per call, relative to the other handlers. At least half of it must also
#: show in the handler's plain cost.
LEAST_CHANGE: Final = 0.1
#: The smallest reported change in CPU time per call if most handlers change together. Such a common change must also
#: exceed the variation between intervals and instances by ``_COMMON_DEVIATIONS`` standard deviations.
LEAST_COMMON_CHANGE: Final = 0.3
_COMMON_DEVIATIONS: Final = 3.0
#: Handlers with at least this share of the CPU time have equal weight in the estimate of the machine's speed. Smaller
#: handlers are noisier and weigh less.
_FULL_VOTE: Final = 0.05
#: The common change is the value closest to 0 between these weighted quantiles of the handlers' changes.
_UNDECIDED: Final = (0.4, 0.6)
#: The smallest change in the queries per call, as a factor and as a number.
LEAST_QUERY_FACTOR: Final = 1.5
LEAST_QUERIES: Final = 2.0
#: A handler's change in CPU time must amount to this fraction of the smallest change of a function.
_OF_SMALLEST_CHANGE: Final = 0.25
#: The number of intervals that each side is divided into, for single handlers and for all together.
_INTERVALS: Final = 12
_COMMON_INTERVALS: Final = 6


class CallTotals(NamedTuple):
    """The totals of H handlers in n observations, as float64[n, H]."""

    calls: F64
    cpu_ns: F64
    queries: F64

    def of(self, handlers: NDArray[np.bool_]) -> CallTotals:
        """Return the totals of the given handlers.

        Observations in which none of these handlers has calls or CPU time are omitted.
        """
        rows = (self.calls[:, handlers] + self.cpu_ns[:, handlers]).any(axis=1)
        return CallTotals(*(one[rows][:, handlers] for one in self))

    def merged(self, most: int) -> CallTotals:
        """Merge adjacent observations into groups of nearly equal size. ``most`` is the maximum number of groups."""
        return CallTotals(*(merged_rows(one, most) for one in self))


class CallSide(NamedTuple):
    """The call totals of one side of a comparison, per time step (in time order) and per instance."""

    steps: CallTotals
    instances: CallTotals
    cpu_ns: float  #: the total of the side, including the time outside calls


@dataclass(frozen=True, slots=True)
class MeanCall:
    """One handler's call count and mean cost per call, on one side of a comparison."""

    calls: int
    cpu_ns: float
    queries: float


@dataclass(frozen=True, slots=True)
class HandlerChange:
    """A route or task whose cost per call changed significantly."""

    handler: Handler  #: WHOLE_SERVICE if all handlers changed together; both sides then have the right side's mix
    left: MeanCall
    right: MeanCall
    cpu_sign: int  #: 1 if the CPU time grew significantly, -1 if it shrank, otherwise 0
    query_sign: int
    #: What the change adds at equal traffic, in percent of all CPU time, or of all queries if that is more.
    points: float
    query_source: str = ""  #: ``file:line`` of the code that issues most of the additional queries


def handler_changes(
    handlers: Sequence[Handler], left: CallSide, right: CallSide, smallest_change: float
) -> tuple[HandlerChange, ...] | None:
    """Return the handlers that changed, largest change first, or None if no handler has enough calls on both sides."""
    steps_with_calls = np.minimum(*((one.steps.calls > 0).sum(axis=0) for one in (left, right)))
    is_tested = steps_with_calls >= LEAST_STEPS
    if not is_tested.any():
        return None
    handlers = [one for one, tested in zip(handlers, is_tested, strict=True) if tested]
    sides = [CallSide(one.steps.of(is_tested), one.instances.of(is_tested), one.cpu_ns) for one in (left, right)]
    calls, cpu_ns, queries = (np.array([side.steps[at].sum(axis=0) for side in sides]) for at in range(3))
    cpu_points = _points(cpu_ns, calls, np.array([left.cpu_ns, right.cpu_ns]))
    query_points = _points(queries, calls, queries.sum(axis=1))
    is_material = np.abs(cpu_points) >= 100 * _OF_SMALLEST_CHANGE * smallest_change
    cpu_signs = _cpu_signs(sides, cpu_ns, calls) * (is_material & (cpu_ns.max(axis=0) >= ROUGH_NS))
    query_signs = _query_signs(sides, queries / calls)
    found = [
        HandlerChange(
            handlers[at],
            _mean_call(calls[0, at], cpu_ns[0, at], queries[0, at]),
            _mean_call(calls[1, at], cpu_ns[1, at], queries[1, at]),
            int(cpu_signs[at]),
            int(query_signs[at]),
            float(max(cpu_points[at] * abs(cpu_signs[at]), query_points[at] * abs(query_signs[at]), key=abs)),
        )
        for at in np.flatnonzero(cpu_signs | query_signs).tolist()
    ]
    is_rest = (cpu_signs == 0) & (cpu_ns > 0).all(axis=0)
    if 2 * cpu_ns[0, is_rest].sum() > cpu_ns[0].sum() and (sign := _common_sign(sides, is_rest)):
        points = float(cpu_points[is_rest].sum())
        at_right_mix = [np.sum(one / calls * calls[1], axis=1, where=is_rest) for one in (cpu_ns, queries)]
        means = [_mean_call(calls[1, is_rest].sum(), *totals) for totals in zip(*at_right_mix, strict=True)]
        handler = handlers[0] if len(handlers) == 1 else WHOLE_SERVICE
        if len(handlers) == 1 and found:
            points, query_sign = max(points, found[0].points, key=abs), found.pop().query_sign
        else:
            query_sign = 0
        before = MeanCall(round(calls[0, is_rest].sum()), means[0].cpu_ns, means[0].queries)
        found.append(HandlerChange(handler, before, means[1], sign, query_sign, points))
    return tuple(sorted(found, key=lambda one: -abs(one.points)))


def _mean_call(calls: float, cpu_ns: float, queries: float) -> MeanCall:
    return MeanCall(round(calls), float(cpu_ns / calls), float(queries / calls))


def _points(totals: F64, calls: F64, wholes: F64) -> F64:
    """Return each handler's change in cost per call, in percentage points of the total cost.

    The change is weighted by the handler's traffic. Each side of the comparison gives its own weight, and the larger of
    the two is used.
    """
    before, after = totals / calls
    weights = calls / np.where(wholes > 0, wholes, np.inf)[:, None]
    points: F64 = 100 * (after - before) * weights.max(axis=0)
    return points


def _cpu_signs(sides: Sequence[CallSide], cpu_ns: F64, calls: F64) -> I64:
    """Test whether each handler's CPU time per call changed relative to the other handlers."""
    usual = cpu_ns.sum(axis=0) / calls.sum(axis=0)

    def relative(totals: CallTotals) -> Ratios:
        expected = totals.calls * usual
        others, others_expected = (one.sum(axis=1, keepdims=True) - one for one in (totals.cpu_ns, expected))
        has_reference = (others > 0) & (others_expected > 0)
        speed = np.divide(others, others_expected, out=np.zeros_like(others), where=has_reference)
        return Ratios(totals.cpu_ns * has_reference, expected * speed)

    # A single step may have too few calls of the other handlers to show the machine's speed.
    left, right = (Observed(relative(side.steps.merged(_INTERVALS)), relative(side.instances)) for side in sides)
    signs = significant_signs(left, right, _INTERVALS, np.full(len(usual), LEAST_CHANGE / 2), 0.0)
    # When one handler changes, the others appear to change relative to it. The change that most handlers have in common
    # shows which handler really changed.
    before, after = np.maximum(cpu_ns / calls, 1.0)
    changes = np.log(after / before)
    shared = _shared_change(changes, cpu_ns[0])
    is_own = signs * (changes - shared) >= math.log1p(LEAST_CHANGE)
    least = np.log1p(np.where(is_own, LEAST_CHANGE / 2, LEAST_COMMON_CHANGE))
    significant: I64 = signs * (signs * changes >= least)
    return significant


def _shared_change(changes: F64, cpu_ns: F64) -> float:
    """Return the change that most handlers have in common, as a weighted median.

    If the handlers' changes disagree, the value nearest to 0 is preferred.
    """
    votes = np.clip(cpu_ns / (cpu_ns.sum() or 1.0), 1e-9, _FULL_VOTE)
    return float(np.clip(0.0, *np.quantile(changes, _UNDECIDED, weights=votes, method="inverted_cdf")))


def _query_signs(sides: Sequence[CallSide], per_call: F64) -> I64:
    """Test each handler's queries per call. Unlike CPU time, the number of queries does not depend on the machine."""
    left, right = (
        Observed(*(Ratios(one.queries, one.calls) for one in (side.steps, side.instances))) for side in sides
    )
    least = np.maximum(LEAST_QUERIES, (LEAST_QUERY_FACTOR - 1) * per_call.min(axis=0))
    return significant_signs(left, right, _INTERVALS, least * (1 - 1e-9), 0.0)


def _common_sign(sides: Sequence[CallSide], handlers: NDArray[np.bool_]) -> int:
    """Test whether the combined CPU time per call of ``handlers`` changed, corrected for the mix of calls."""
    steps, instances = ([one.of(handlers) for one in both] for both in zip(*(side[:2] for side in sides), strict=True))
    usual = steps[0].cpu_ns.sum(axis=0) / steps[0].calls.sum(axis=0)

    def index(totals: CallTotals) -> Ratios:
        return Ratios(totals.cpu_ns.sum(axis=1, keepdims=True), totals.calls @ usual[:, None])

    left, right = map(index, steps)
    change = math.log(right.overall[0] / left.overall[0])
    # The load of a machine drifts, so more intervals do not average it out. More instances do.
    over_time = np.mean([_log_variance(one.merged(_COMMON_INTERVALS)) for one in (left, right)])
    over_instances = sum(_log_variance(index(one)) / len(one.calls) for one in instances)
    least = max(math.log1p(LEAST_COMMON_CHANGE), _COMMON_DEVIATIONS * math.sqrt(over_time + over_instances))
    return int(np.sign(change)) if abs(change) >= least and lasts(left, right)[0] else 0


def _log_variance(index: Ratios) -> float:
    """Return the variance of the logarithm of a single ratio. Observations are weighted by their denominators."""
    ratios = index.each[:, 0]
    is_known = ratios > 0
    if is_known.sum() < 2:
        return 0.0
    return float(np.cov(np.log(ratios[is_known]), aweights=index.denominators[is_known, 0]))
