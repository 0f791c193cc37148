"""Judges each route and task by its failures, CPU time, queries, duration and SQL time per call."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import compress
from typing import Final

import numpy as np

from ingest.profiles.calls import LABEL_ROUTE, WHOLE_SERVICE, Handler
from ingest.profiles.stacks.columns import I64
from ingest.releases.analysis.call_changes import CallComparison, HandlerChange, MeanCall, Measure, UncomparedHandler
from ingest.releases.analysis.call_totals import CallSide, Mask
from ingest.releases.analysis.cpu_time import cpu_signs, shared_change
from ingest.releases.analysis.durations import duration_signs, host_factors, least_change_ns, median_factor
from ingest.releases.analysis.exact_counts import failure_signs, query_signs, replayed
from ingest.releases.analysis.permutation_test import F64
from ingest.releases.analysis.significance import fisher_p_value
from ingest.releases.analysis.thresholds import (
    COUNT_LEVEL,
    MIN_CALLS,
    MIN_CPU_MATERIALITY,
    MIN_DURATION_CHANGE,
    MIN_NEW_CPU_NS,
    MIN_NEW_POINTS,
    MIN_NEW_QUERIES,
    MIN_NOTED_COMMON_CHANGE,
    MIN_RENAMED_FRACTION,
    MIN_TOGETHER_FRACTION,
    NEW_FACTOR,
    NEW_FACTOR_IN_TESTS,
    SUSPECT_FACTOR,
    SUSPECT_NS,
)

_MIN_NEW_COST: Final = {Measure.CPU: MIN_NEW_CPU_NS, Measure.QUERIES: MIN_NEW_QUERIES}
#: Maximum number of handlers whose stacks are searched for new work.
_MAX_SUSPECTS: Final = 3

_OTHER_PROFILER: Final = "only one side's profiler measures whole requests by method"
_SHORT_RUN: Final = "The run is short: queries and failures are exact, but only large changes in time can be found."
_COMMON_RISE: Final = "Most routes and tasks take {:.0f} % more CPU time per call; a slower machine can cause that too."
_COMMON_FALL: Final = (
    "Most routes and tasks take {:.0f} % less CPU time per call; "
    "a faster machine can cause that too, and can hide a small regression."
)
_NO_OUTCOMES: Final = "Failures and percentiles were not compared, because only one side's profiler sends them."


@dataclass(frozen=True, slots=True)
class Proposal:
    """A comparison whose changes in duration are not confirmed yet, see :mod:`ingest.releases.analysis.tracing`."""

    comparison: CallComparison
    #: For each handler, the factor by which the other handlers' durations changed.
    host_factors: dict[Handler, float] = field(default_factory=dict)
    #: Insignificant increases in CPU time, see :mod:`ingest.releases.analysis.new_work`. The whole service is first.
    suspects: tuple[HandlerChange, ...] = ()
    #: The median of the factors by which the handlers' durations changed.
    duration_factor: float = 1.0
    #: The handlers whose cost depends on the mix of requests, see :mod:`ingest.releases.analysis.mixtures`.
    mixtures: frozenset[Handler] = frozenset()


def propose_changes(handlers: Sequence[Handler], left: CallSide, right: CallSide, smallest_change: float) -> Proposal:
    """Compare the handlers that have enough calls on both sides, and list the others."""
    is_replayed = replayed(left, right)
    is_enough = [one.has_steps | (one.calls >= MIN_CALLS) for one in (left, right)]
    is_compared = is_replayed | (is_enough[0] & is_enough[1])
    # Version 0.8 of the profiler sends no method, names routes differently, and measures only a part of a request.
    with_methods = {any(one.method for one in compress(handlers, side.calls)) for side in (left, right)}
    is_foreign = np.array([len(with_methods) > 1 and one.label == LABEL_ROUTE for one in handlers], np.bool_)
    is_compared &= ~is_foreign
    warm = left.without_warm_up(), right.without_warm_up()
    new = list(_new_handlers(handlers, *warm, is_enough[1] & ~is_foreign))
    skipped = tuple(
        UncomparedHandler(
            handlers[at], _OTHER_PROFILER if is_foreign[at] else _too_few(left.calls[at], right.calls[at])
        )
        for at in np.flatnonzero(~is_compared & (right.calls + left.calls * ~is_foreign > 0)).tolist()
        if handlers[at] not in {one.handler for one in new}
    )
    if not is_compared.any() and not new:
        return Proposal(CallComparison(None, skipped, "No route or task has enough calls on both sides."))
    if not is_compared.any():
        return Proposal(CallComparison(tuple(new), skipped))
    handlers, (left, right) = list(compress(handlers, is_compared)), (one.of(is_compared) for one in warm)
    changes = (*_changes(handlers, left, right, is_replayed[is_compared], smallest_change), *new)
    reported = {one.handler for one in changes if Measure.CPU in one.sizes}
    common = _cpu_factor(left, right, np.array([one not in reported and not one.is_mixture for one in handlers])) - 1
    limits = {
        _COMMON_RISE.format(100 * common): common >= MIN_NOTED_COMMON_CHANGE and WHOLE_SERVICE not in reported,
        _COMMON_FALL.format(-100 * common): common <= -MIN_NOTED_COMMON_CHANGE,
        _SHORT_RUN: not (left.has_steps & right.has_steps).any(),
        _NO_OUTCOMES: left.has_outcomes.any() != right.has_outcomes.any(),
    }
    suspects = tuple(_suspects(handlers, left, right, changes, smallest_change))
    comparison = CallComparison(changes, skipped, limits=tuple(compress(limits, limits.values())))
    hosts = dict(zip(handlers, host_factors(left, right).tolist(), strict=True))
    mixtures = frozenset(one for one in compress(handlers, ~is_replayed[is_compared]) if one.is_mixture)
    if len(mixtures) == len(handlers):
        mixtures |= {WHOLE_SERVICE}
    return Proposal(comparison, hosts, suspects, median_factor(left, right), mixtures)


def _too_few(before: float, after: float) -> str:
    return "too few calls" if before and after else "no calls in the baseline" if after else "no longer called"


def _changes(
    handlers: Sequence[Handler], left: CallSide, right: CallSide, is_replayed: Mask, smallest_change: float
) -> Iterator[HandlerChange]:
    points = {one: _points(left, right, one) for one in Measure}
    is_material = np.abs(points[Measure.CPU]) >= 100 * MIN_CPU_MATERIALITY * smallest_change
    cpu, common_cpu = cpu_signs(left, right, is_material)
    durations, sql_ns = duration_signs(left, right), [one.mean(Measure.SQL_TIME) for one in (left, right)]
    added_ns = np.abs(right.mean(Measure.DURATION) - left.mean(Measure.DURATION))
    least_sql_ns = np.maximum(least_change_ns(*sql_ns), MIN_DURATION_CHANGE * added_ns)
    signs = {
        Measure.FAILURES: failure_signs(left, right, is_replayed),
        Measure.CPU: cpu | common_cpu if len(handlers) == 1 else cpu,
        Measure.QUERIES: query_signs(left, right, is_replayed),
        Measure.DURATION: durations,
        Measure.SQL_TIME: durations * (durations * (sql_ns[1] - sql_ns[0]) >= least_sql_ns),
    }
    has_routes = any(one.label == LABEL_ROUTE and not one.is_mixture for one in handlers)
    for at, handler in enumerate(handlers):
        measures = [Measure.FAILURES] if has_routes and handler.is_mixture else list(Measure)
        if sizes := {one: float(points[one][at]) for one in measures if signs[one][at]}:
            yield HandlerChange(handler, _mean_call(left, at), _mean_call(right, at), sizes, {})
    common = {Measure.CPU: common_cpu, Measure.DURATION: _common_durations(left, right, durations)}
    together = next((one != 0 for one in common.values() if one.any()), None)
    if len(handlers) > 1 and together is not None:
        sizes = {one: float(points[one][together].sum()) for one in common if common[one].any()}
        before, after = (_mixed_call(one.of(together), right.calls[together]) for one in (left, right))
        yield HandlerChange(WHOLE_SERVICE, before, after, sizes, {})


def _suspects(
    handlers: Sequence[Handler],
    left: CallSide,
    right: CallSide,
    changes: Sequence[HandlerChange],
    smallest_change: float,
) -> Iterator[HandlerChange]:
    before, after, points = left.mean(Measure.CPU), right.mean(Measure.CPU), _points(left, right, Measure.CPU)
    known = {one.handler for one in changes if one.sizes.keys() & {Measure.CPU, Measure.QUERIES}}
    has_grown = (after >= SUSPECT_FACTOR * before) & right.has_steps
    if len(handlers) > 2 and WHOLE_SERVICE not in known and has_grown.mean() >= 0.5 and points.sum() > 0:
        was, now = (_mixed_call(one, right.calls) for one in (left, right))
        yield HandlerChange(WHOLE_SERVICE, was, now, {Measure.CPU: float(points.sum())}, {})
    has_grown &= ((after - before) * right.calls >= SUSPECT_NS) & (points >= 100 * smallest_change)
    has_grown &= [one not in known and not one.is_mixture for one in handlers]
    # On a slower machine all handlers grow, so those that grew beyond the median come first.
    excess_ns = (after - before * np.median(after / np.maximum(before, 1.0))) * right.calls
    for at in sorted(np.flatnonzero(has_grown).tolist(), key=lambda at: -excess_ns[at])[:_MAX_SUSPECTS]:
        yield HandlerChange(
            handlers[at], _mean_call(left, at), _mean_call(right, at), {Measure.CPU: float(points[at])}, {}
        )


def _common_durations(left: CallSide, right: CallSide, signs: I64) -> I64:
    """Return the same sign for all handlers if most of their durations changed in that direction, otherwise zeros."""
    before, after = (float(one.mean(Measure.DURATION) @ right.calls) for one in (left, right))
    sign = int(np.sign(after - before)) if abs(after - before) >= MIN_DURATION_CHANGE * min(before, after) else 0
    return np.full_like(signs, sign if (signs == sign).sum() >= max(3, MIN_TOGETHER_FRACTION * len(signs)) else 0)


def _new_handlers(
    handlers: Sequence[Handler], left: CallSide, right: CallSide, is_eligible: Mask
) -> Iterator[HandlerChange]:
    """Yield the expensive handlers that have calls only on the right side."""

    def only_on(side: CallSide, other: CallSide) -> list[int]:
        """Return the handlers that are too frequent on ``side`` to be missing from ``other`` by chance."""
        wholes = round(side.calls.sum()), round(other.calls.sum())
        return [
            at
            for at in np.flatnonzero((side.calls > 0) & (other.calls == 0)).tolist()
            if fisher_p_value((round(side.calls[at]), wholes[0]), (0, wholes[1])) <= COUNT_LEVEL
        ]

    gone, factor = only_on(left, right), NEW_FACTOR_IN_TESTS if replayed(left, right).any() else NEW_FACTOR
    # The mean of a rare handler is mostly its first call.
    usual = left.calls * is_eligible if left.calls[is_eligible].any() else left.calls
    for at in filter(is_eligible.__getitem__, only_on(right, left)):
        sizes = {}
        for measure, least in _MIN_NEW_COST.items():
            before, cost = left.mean(measure), right.mean(measure)[at]
            typical = min(
                np.average(before, weights=usual), np.quantile(before, 0.5, weights=usual, method="inverted_cdf")
            )
            points = float(100 * cost * right.calls[at] / (right.mean(measure) @ (right.calls * is_eligible) or 1.0))
            is_expensive = cost >= max(least, factor * typical)
            if is_expensive and points >= MIN_NEW_POINTS and not (before[gone] >= MIN_RENAMED_FRACTION * cost).any():
                sizes[measure] = points
        if sizes:
            yield HandlerChange(handlers[at], MeanCall(0, 0.0, 0.0), _mean_call(right, at), sizes, {})


def _mean_call(side: CallSide, at: int) -> MeanCall:
    is_chosen, histogram = np.arange(len(side.histograms)) == at, side.histograms[at]
    return replace(
        _mixed_call(side.of(is_chosen), np.ones(1)), median_ns=histogram.quantile(0.5), p95_ns=histogram.quantile(0.95)
    )


def _mixed_call(side: CallSide, mix: F64) -> MeanCall:
    """Return the mean call of all handlers, if their calls were in the proportions of ``mix``."""
    mean = {one: float(np.average(side.mean(one), weights=mix)) for one in Measure}
    return MeanCall(
        round(side.calls.sum()),
        mean[Measure.CPU],
        float(np.average(side.reported_queries, weights=mix)),
        mean[Measure.SQL_TIME],
        mean[Measure.DURATION] or None,
        failure_rate=mean[Measure.FAILURES] if side.has_outcomes.all() else None,
    )


def _cpu_factor(left: CallSide, right: CallSide, is_reference: Mask) -> float:
    """Return the factor by which the CPU time of most handlers changed, as it does with the speed of the machine."""
    before, after = left.mean(Measure.CPU), right.mean(Measure.CPU)
    is_known = left.has_steps & right.has_steps & (before > 0) & (after > 0)
    if 2 * (is_known & is_reference).sum() <= is_known.sum():
        return 1.0
    is_known &= is_reference
    change = shared_change(np.log(after[is_known] / before[is_known]), (before * left.calls)[is_known])
    return float(np.exp(change))


def _points(left: CallSide, right: CallSide, measure: Measure) -> F64:
    """Return the size of each handler's change, see :attr:`HandlerChange.sizes`.

    The change is weighted by the handler's traffic. Each side gives its own weight, and the larger of the two is used.
    """
    points: F64 = 100 * (right.mean(measure) - left.mean(measure))
    if measure is not Measure.FAILURES:
        points *= np.maximum(*(one.calls / (one.total(measure) or np.inf) for one in (left, right)))
    return points
