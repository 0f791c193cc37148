"""Judges each route and task by its failures, CPU time, queries, duration and SQL time per call."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import compress
from typing import Final

import numpy as np

from ingest.insights.calls.kinds import CallKind
from ingest.insights.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from ingest.insights.calls.summary import CallSummary
from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange, UncomparedHandler
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.cpu_time import cpu_signs, shared_change
from ingest.insights.releases.analysis.host_speed import DurationControls
from ingest.insights.releases.analysis.measure_signs import duration_signs, mean_signs, replayed, wait_signs
from ingest.insights.releases.analysis.permutation_test import F64
from ingest.insights.releases.analysis.significance import Mask, Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_FACTOR,
    MAJORITY,
    MAX_MACHINE_FACTOR,
    MIN_CALLS,
    MIN_CHANGE,
    MIN_CPU_CHANGE,
    MIN_CPU_MATERIALITY,
    MIN_HANDLERS,
    MIN_NEW_CPU_NS,
    MIN_NEW_POINTS,
    MIN_NEW_QUERIES,
)
from ingest.profiles.calls import LABEL_ROUTE, WHOLE_SERVICE, Handler
from ingest.profiles.stacks.columns import I64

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
_STREAMS: Final = "Streams are judged by their failures{} only, because their costs depend on how long clients stay."
_NO_OUTCOMES: Final = "Failures and percentiles were not compared, because only one side's profiler sends them."


@dataclass(frozen=True, slots=True)
class Proposal:
    """A comparison whose changes in duration are not confirmed yet, see
    :mod:`ingest.insights.releases.analysis.tracing`.
    """

    comparison: CallComparison
    #: For each handler, the factor by which the other handlers' durations changed.
    host_factors: dict[Handler, float] = field(default_factory=dict)
    #: Insignificant increases in CPU time, see :mod:`ingest.insights.releases.analysis.new_work`. The whole service is
    #: first.
    suspects: tuple[HandlerChange, ...] = ()
    #: The median of the factors by which the handlers' durations changed.
    duration_factor: float = 1.0
    #: The handlers whose cost depends on the mix of requests, see :mod:`ingest.insights.releases.analysis.mixtures`.
    mixtures: frozenset[Handler] = frozenset()
    #: The handlers that the change of the whole service does not include, because they have too few calls.
    outside_service: frozenset[Handler] = frozenset()


def propose_changes(
    handlers: Sequence[Handler],
    left: CallSide,
    right: CallSide,
    smallest_change: float,
    kinds: Mapping[Handler, CallKind],
) -> Proposal:
    """Compare the handlers that have enough calls on both sides, and list the others.

    ``kinds`` has the handlers that are not ordinary.
    """
    is_replayed = replayed(left, right)
    is_enough = [one.has_steps | (one.calls >= MIN_CALLS) for one in (left, right)]
    is_compared = is_replayed | (is_enough[0] & is_enough[1])
    # Version 0.8 of the profiler sends no method, names routes differently, and measures only a part of a request.
    with_methods = {any(one.method for one in compress(handlers, side.calls)) for side in (left, right)}
    is_foreign = np.array([len(with_methods) > 1 and one.label == LABEL_ROUTE for one in handlers], np.bool_)
    is_compared &= ~is_foreign
    warm = left.without_warm_up(), right.without_warm_up()
    is_stream = np.array([kinds.get(handler) is CallKind.STREAM for handler in handlers], np.bool_)
    separate = list(_new_handlers(handlers, *warm, is_enough[1] & ~is_foreign & ~is_stream))
    skipped = tuple(
        UncomparedHandler(
            handlers[at], _OTHER_PROFILER if is_foreign[at] else _too_few(left.calls[at], right.calls[at])
        )
        for at in np.flatnonzero(~is_compared & (right.calls + left.calls * ~is_foreign > 0)).tolist()
        if handlers[at] not in {one.handler for one in separate}
    )
    if not is_compared.any() and not separate:
        return Proposal(CallComparison(None, skipped, "No route or task has enough calls on both sides."))
    stream_limits: tuple[str, ...] = ()
    if (streams := is_compared & is_stream).any():
        sides = left.of(streams), right.of(streams)
        separate += _stream_changes(list(compress(handlers, streams)), *sides, is_replayed[streams])
        has_first_bytes = all(side.total(Measure.FIRST_BYTE_TIME) for side in sides)
        stream_limits = (_STREAMS.format(" and the time to their first bytes" if has_first_bytes else ""),)
        is_compared &= ~is_stream
    if not is_compared.any():
        return Proposal(CallComparison(tuple(separate), skipped, limits=stream_limits))
    is_frequent = is_compared & (np.minimum(left.calls, right.calls) >= MIN_CALLS)
    points = _handler_points(*warm, is_compared, is_frequent)

    def changes_among(chosen: Mask) -> dict[Handler, HandlerChange]:
        before, after = (side.of(chosen) for side in warm)
        sizes = {measure: column[chosen] for measure, column in points.items()}
        names = list(compress(handlers, chosen))
        return {
            one.handler: one
            for one in _changes(names, before, after, is_replayed[chosen], sizes, smallest_change, kinds)
        }

    # A few calls can have any cost. So rare handlers are judged beside the frequent ones, but not the reverse.
    by_handler, rare = changes_among(is_compared), frozenset(compress(handlers, ~is_frequent))
    of_frequent = by_handler if is_frequent.any() else {}
    if is_frequent.any() and (is_frequent != is_compared).any():
        of_frequent = changes_among(is_frequent)
        by_handler = {
            name: one for name, one in by_handler.items() if name in rare or name == WHOLE_SERVICE
        } | of_frequent
    changes = (*by_handler.values(), *separate)
    handlers, (left, right) = list(compress(handlers, is_compared)), (one.of(is_compared) for one in warm)
    reported = {one.handler for one in changes if Measure.CPU in one.sizes}
    common = _cpu_factor(left, right, np.array([one not in reported and not one.is_mixture for one in handlers])) - 1
    limits = {
        _COMMON_RISE.format(100 * common): common >= MIN_CPU_CHANGE and WHOLE_SERVICE not in reported,
        _COMMON_FALL.format(-100 * common): common <= -MIN_CPU_CHANGE,
        _SHORT_RUN: not (left.has_steps & right.has_steps).any(),
        _NO_OUTCOMES: left.has_outcomes.any() != right.has_outcomes.any(),
    }
    suspects = tuple(_suspects(handlers, left, right, changes, smallest_change))
    comparison = CallComparison(changes, skipped, limits=(*compress(limits, limits.values()), *stream_limits))
    controls = DurationControls(left, right)
    hosts = {handler: controls.host_factor(at) for at, handler in enumerate(handlers) if handler in by_handler}
    mixtures = frozenset(one for one in compress(handlers, ~is_replayed[is_compared]) if one.is_mixture)
    if len(mixtures) == len(handlers):
        mixtures |= {WHOLE_SERVICE}
    outside_service = rare if WHOLE_SERVICE in of_frequent else frozenset()
    return Proposal(comparison, hosts, suspects, controls.median_factor, mixtures, outside_service)


def _too_few(before: float, after: float) -> str:
    return "too few calls" if before and after else "no calls in the baseline" if after else "no longer called"


def _changes(
    handlers: Sequence[Handler],
    left: CallSide,
    right: CallSide,
    is_replayed: Mask,
    points: Mapping[Measure, F64],
    smallest_change: float,
    kinds: Mapping[Handler, CallKind],
) -> Iterator[HandlerChange]:
    is_material = np.abs(points[Measure.CPU]) >= 100 * MIN_CPU_MATERIALITY * smallest_change
    cpu, common_cpu = cpu_signs(left, right, is_material)
    has_latency = [kinds.get(handler, CallKind.ORDINARY).has_latency for handler in handlers]
    durations = duration_signs(left, right, is_replayed, (cpu | common_cpu) != 0) * has_latency

    def signs_of(measure: Measure) -> I64:
        match MEASURE_TABLE[measure].kind:
            case MeasureKind.OUTCOME | MeasureKind.COUNT:
                return mean_signs(left, right, measure, is_replayed)
            case MeasureKind.WAIT:
                return wait_signs(left, right, measure, durations)
            case MeasureKind.DURATION:
                return durations
            case MeasureKind.DELAY:
                return mean_signs(left, right, measure, is_replayed) * has_latency
            case MeasureKind.CPU:
                return cpu | common_cpu if len(handlers) == 1 else cpu

    signs = {measure: signs_of(measure) for measure in Measure}
    has_routes = any(handler.label == LABEL_ROUTE and not handler.is_mixture for handler in handlers)
    for at, handler in enumerate(handlers):
        measures = measures_of(MeasureKind.OUTCOME) if has_routes and handler.is_mixture else Measure
        if sizes := {measure: float(points[measure][at]) for measure in measures if signs[measure][at]}:
            yield HandlerChange(handler, left.summary(at), right.summary(at), sizes, {})
    common = {Measure.CPU: common_cpu, Measure.DURATION: _common_durations(left, right, durations)}
    together = next((sign != 0 for sign in common.values() if sign.any()), None)
    if len(handlers) > 1 and together is not None:
        sizes = {measure: float(points[measure][together].sum()) for measure in common if common[measure].any()}
        before, after = (side.of(together).mixed_summary(right.calls[together]) for side in (left, right))
        yield HandlerChange(WHOLE_SERVICE, before, after, sizes, {})


def _stream_changes(
    handlers: Sequence[Handler], left: CallSide, right: CallSide, is_replayed: Mask
) -> Iterator[HandlerChange]:
    """Judge streams by their outcomes and first bytes. Their other measures depend on how long their clients stay."""
    measures = (*measures_of(MeasureKind.OUTCOME), Measure.FIRST_BYTE_TIME)
    signs = {measure: mean_signs(left, right, measure, is_replayed) for measure in measures}
    for at, handler in enumerate(handlers):
        if sizes := {measure: float(_points(left, right, measure)[at]) for measure in signs if signs[measure][at]}:
            yield HandlerChange(handler, left.summary(at), right.summary(at), sizes, {})


def _suspects(
    handlers: Sequence[Handler],
    left: CallSide,
    right: CallSide,
    changes: Sequence[HandlerChange],
    smallest_change: float,
) -> Iterator[HandlerChange]:
    before, after, points = left.mean(Measure.CPU), right.mean(Measure.CPU), _points(left, right, Measure.CPU)
    known = {one.handler for one in changes if one.sizes.keys() & {Measure.CPU, *measures_of(MeasureKind.COUNT)}}
    has_grown = (after > before) & right.has_steps
    if (
        len(handlers) >= MIN_HANDLERS
        and WHOLE_SERVICE not in known
        and has_grown.mean() >= MAJORITY
        and points.sum() > 0
    ):
        was, now = (side.mixed_summary(right.calls) for side in (left, right))
        yield HandlerChange(WHOLE_SERVICE, was, now, {Measure.CPU: float(points.sum())}, {})
    has_grown &= points >= 100 * smallest_change
    has_grown &= [one not in known and not one.is_mixture for one in handlers]
    # On a slower machine all handlers grow, so those that grew beyond the median come first.
    excess_ns = (after - before * np.median(after / np.maximum(before, 1.0))) * right.calls
    for at in sorted(np.flatnonzero(has_grown).tolist(), key=lambda at: -excess_ns[at])[:_MAX_SUSPECTS]:
        yield HandlerChange(handlers[at], left.summary(at), right.summary(at), {Measure.CPU: float(points[at])}, {})


def _common_durations(left: CallSide, right: CallSide, signs: I64) -> I64:
    """Return the same sign for all handlers if most of their durations changed in that direction, otherwise zeros.

    Handlers that changed together excuse each other, so whatever can serve as an excuse counts here too.
    """
    before, after = (float(one.mean(Measure.DURATION) @ right.calls) for one in (left, right))
    sign = int(np.sign(after - before)) if abs(after - before) >= MIN_CHANGE * min(before, after) else 0
    has_changed = (signs == sign) | (sign * DurationControls(left, right).proven >= np.log1p(MIN_CHANGE))
    is_common = (signs == sign).any() and has_changed.sum() >= max(2, MAJORITY * len(signs))
    return np.full_like(signs, sign * is_common)


def _new_handlers(
    handlers: Sequence[Handler], left: CallSide, right: CallSide, is_eligible: Mask
) -> Iterator[HandlerChange]:
    """Yield the expensive handlers that have calls only on the right side."""
    # A rare handler may be missing from one side by chance.
    is_one_sided = (left.calls == 0) | (right.calls == 0)
    was, now = (Observed.of_hits(side.calls * is_one_sided, side.calls.sum()) for side in (left, right))
    signs = significant_signs(was, now, 0.0)
    # The mix of a test suite says nothing about real traffic, so there a new handler must clearly cost more than usual.
    # Otherwise it must only not clearly cost less.
    factor = CLEAR_FACTOR if replayed(left, right).any() else 1 / CLEAR_FACTOR
    # The mean of a rare handler is mostly its first call.
    usual = left.calls * is_eligible if left.calls[is_eligible].any() else left.calls
    for at in np.flatnonzero(is_eligible & (signs > 0)).tolist():
        sizes = {}
        for measure, least in _MIN_NEW_COST.items():
            before, cost = left.mean(measure), right.mean(measure)[at]
            typical = min(
                np.average(before, weights=usual), np.quantile(before, 0.5, weights=usual, method="inverted_cdf")
            )
            points = float(100 * cost * right.calls[at] / (right.mean(measure) @ (right.calls * is_eligible) or 1.0))
            is_expensive = cost >= max(least, factor * typical)
            if is_expensive and points >= MIN_NEW_POINTS and not (MAX_MACHINE_FACTOR * before[signs < 0] >= cost).any():
                sizes[measure] = points
        if sizes:
            yield HandlerChange(handlers[at], CallSummary(), right.summary(at), sizes, {})


def _cpu_factor(left: CallSide, right: CallSide, is_reference: Mask) -> float:
    """Return the factor by which the CPU time of most handlers changed, as it does with the speed of the machine."""
    before, after = left.mean(Measure.CPU), right.mean(Measure.CPU)
    is_known = left.has_steps & right.has_steps & (before > 0) & (after > 0)
    if 2 * (is_known & is_reference).sum() <= is_known.sum():
        return 1.0
    is_known &= is_reference
    change = shared_change(np.log(after[is_known] / before[is_known]), (before * left.calls)[is_known])
    return float(np.exp(change))


def _handler_points(left: CallSide, right: CallSide, is_compared: Mask, is_frequent: Mask) -> dict[Measure, F64]:
    """Return :func:`_points` of the compared handlers, and 0 for the others.

    If a frequent handler's cost has multiplied, the total excludes rare handlers, whose one long call could dwarf it.
    """
    compared = left.of(is_compared), right.of(is_compared)
    points = {measure: np.zeros(len(is_compared)) for measure in Measure}
    for measure, column in points.items():
        column[is_compared] = _points(*compared, measure)
    if not is_frequent.any():
        return points
    is_rare = ~is_frequent & (np.maximum(left.calls, right.calls) < MIN_CALLS)

    def without_rare(side: CallSide) -> CallSide:
        rare_ns = (side.whole or side.steps)[Measure.CPU][:, is_rare].sum()
        return side.of(is_frequent)._replace(cpu_ns=side.cpu_ns - rare_ns)

    before, after = without_rare(left), without_rare(right)
    for measure, column in points.items():
        has_multiplied = after.mean(measure) >= CLEAR_FACTOR * before.mean(measure)
        column[is_frequent] = np.where(has_multiplied, _points(before, after, measure), column[is_frequent])
    return points


def _points(left: CallSide, right: CallSide, measure: Measure) -> F64:
    """Return the size of each handler's change, see :attr:`HandlerChange.sizes`.

    The change is weighted by the handler's traffic. Each side gives its own weight, and the larger of the two is used.
    """
    points: F64 = 100 * (right.mean(measure) - left.mean(measure))
    if MEASURE_TABLE[measure].kind is not MeasureKind.OUTCOME:
        points *= np.maximum(*(one.calls / (one.total(measure) or np.inf) for one in (left, right)))
    return points
