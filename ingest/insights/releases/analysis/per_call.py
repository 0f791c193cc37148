"""Judges each route and task by its failures, CPU time, queries, duration and SQL time per call."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import compress
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.kinds import CallKind
from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange, UncomparedHandler
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.cpu_time import common_cpu_signs, own_cpu_signs, shared_change
from ingest.insights.releases.analysis.host_speed import DurationControls
from ingest.insights.releases.analysis.measure_signs import duration_signs, mean_signs, replayed_handlers, wait_signs
from ingest.insights.releases.analysis.significance import Observed, significant_signs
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
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary

_MIN_NEW_COST: Final = {Measure.CPU: MIN_NEW_CPU_NS, Measure.QUERIES: MIN_NEW_QUERIES}
#: Maximum number of handlers whose stacks are searched for new work.
_MAX_SUSPECTS: Final = 3

_OTHER_PROFILER: Final = "only one side's profiler measures whole requests by method"
_SHORT_RUN: Final = "The run is short: queries and failures are exact, but only large changes in time can be found."
_RARE_HANDLERS: Final = "Routes and tasks with so few calls that only large changes in time can be found: {}."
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


class _Sides(NamedTuple):
    """The calls of some handlers on both sides."""

    handlers: Sequence[Handler]
    left: CallSide
    right: CallSide
    is_replayed: Mask  #: both sides made the same calls

    def of(self, chosen: Mask) -> _Sides:
        """Return the sides of the ``chosen`` handlers only."""
        handlers = list(compress(self.handlers, chosen))
        return _Sides(handlers, self.left.of(chosen), self.right.of(chosen), self.is_replayed[chosen])


class ChangeProposer:
    """Compares the handlers that have enough calls on both sides, and lists the others.

    Few tests depend on the smallest change, so a further proposal for the same sides costs little.
    """

    def __init__(
        self, handlers: Sequence[Handler], left: CallSide, right: CallSide, kinds: Mapping[Handler, CallKind]
    ) -> None:
        """``kinds`` has the handlers that are not ordinary."""
        is_replayed = replayed_handlers(left, right)
        is_foreign = _is_foreign(handlers, left, right)
        is_stream = np.array([kinds.get(handler) is CallKind.STREAM for handler in handlers], np.bool_)
        is_comparable = (is_replayed | (_has_enough_calls(left) & _has_enough_calls(right))) & ~is_foreign
        whole = _Sides(handlers, left, right, is_replayed)
        warm = _Sides(handlers, left.without_warm_up(), right.without_warm_up(), is_replayed)

        may_be_new = _has_enough_calls(right) & ~is_foreign & ~is_stream
        new = tuple(_new_handlers(handlers, warm.left, warm.right, may_be_new))
        new_handlers = {change.handler for change in new}
        uncompared = tuple(_handlers_without_verdict(whole, is_comparable, is_foreign, new_handlers))
        if is_comparable.any() or new:
            stream_changes, stream_limits = _compare_streams(whole, is_comparable & is_stream)
            self._separate = CallComparison((*new, *stream_changes), uncompared, limits=stream_limits)
        else:
            self._separate = CallComparison(None, uncompared, "No route or task has enough calls on both sides.")

        is_compared = is_comparable & ~is_stream
        is_frequent = is_compared & (np.minimum(left.calls, right.calls) >= MIN_CALLS)
        self._ordinary = _OrdinaryHandlers(warm, is_compared, is_frequent, kinds) if is_compared.any() else None

    def propose(self, smallest_change: float) -> Proposal:
        """Return the changes. ``smallest_change`` is a share of the service's CPU time."""
        if self._ordinary is None:
            return Proposal(self._separate)
        changes, outside_service = self._ordinary.compare(smallest_change)
        return _proposal(self._ordinary.compared, changes, self._separate, outside_service, smallest_change)


class _OrdinaryHandlers:
    """Compares the handlers other than streams.

    A few calls can have any cost. So rare handlers are judged beside the frequent ones, but not the reverse.
    """

    def __init__(self, sides: _Sides, is_compared: Mask, is_frequent: Mask, kinds: Mapping[Handler, CallKind]) -> None:
        points = _handler_points(sides.left, sides.right, is_compared, is_frequent)

        def tests_among(chosen: Mask) -> _HandlerTests:
            return _HandlerTests(sides.of(chosen), {name: column[chosen] for name, column in points.items()}, kinds)

        self._among_all = tests_among(is_compared)
        self._among_frequent: _HandlerTests | None = None
        if is_frequent.any():
            self._among_frequent = self._among_all if (is_frequent == is_compared).all() else tests_among(is_frequent)
        self._rare = frozenset(compress(sides.handlers, ~is_frequent))
        self.compared = self._among_all.sides

    def compare(self, smallest_change: float) -> tuple[Mapping[Handler, HandlerChange], frozenset[Handler]]:
        """Return the changes, and :attr:`Proposal.outside_service`."""
        changes = self._among_all.changes(smallest_change)
        if self._among_frequent is None:
            return changes, frozenset()
        among_frequent = self._among_frequent.changes(smallest_change)
        if self._among_frequent is not self._among_all:
            of_rare = {
                handler: change
                for handler, change in changes.items()
                if handler in self._rare or handler == WHOLE_SERVICE
            }
            changes = of_rare | among_frequent
        return changes, self._rare if WHOLE_SERVICE in among_frequent else frozenset()


class _HandlerTests:
    """Tests some handlers against each other. The smallest change only decides whose own change in CPU time counts."""

    def __init__(self, sides: _Sides, points: Mapping[Measure, F64], kinds: Mapping[Handler, CallKind]) -> None:
        self.sides, self._points, self._kinds = sides, points, kinds
        self._own_cpu = own_cpu_signs(sides.left, sides.right)
        self._changes: dict[bytes, dict[Handler, HandlerChange]] = {}  #: by the signs that count

    def changes(self, smallest_change: float) -> dict[Handler, HandlerChange]:
        is_material = np.abs(self._points[Measure.CPU]) >= 100 * MIN_CPU_MATERIALITY * smallest_change
        cpu = self._own_cpu * is_material
        if (key := cpu.tobytes()) not in self._changes:
            changes = _changes(self.sides, self._points, cpu, self._kinds)
            self._changes[key] = {change.handler: change for change in changes}
        return self._changes[key]


def _has_enough_calls(side: CallSide) -> Mask:
    return side.has_steps | (side.calls >= MIN_CALLS)


def _is_foreign(handlers: Sequence[Handler], left: CallSide, right: CallSide) -> Mask:
    """Return which handlers the two sides measure differently: all routes, if only one side has methods.

    Profiles without methods name routes differently, and measure only a part of a request.
    """
    had_methods, has_methods = (
        any(handler.method for handler in compress(handlers, side.calls)) for side in (left, right)
    )
    return np.array([had_methods != has_methods and handler.label == LABEL_ROUTE for handler in handlers], np.bool_)


def _handlers_without_verdict(
    sides: _Sides, is_comparable: Mask, is_foreign: Mask, new: Collection[Handler]
) -> Iterator[UncomparedHandler]:
    """Yield the handlers that have calls, but no verdict."""
    before, after = sides.left.calls, sides.right.calls
    has_calls = after + before * ~is_foreign > 0
    for at in np.flatnonzero(has_calls & ~is_comparable).tolist():
        if sides.handlers[at] not in new:
            reason = _OTHER_PROFILER if is_foreign[at] else _too_few(before[at], after[at])
            yield UncomparedHandler(sides.handlers[at], reason)


def _compare_streams(sides: _Sides, is_stream: Mask) -> tuple[tuple[HandlerChange, ...], tuple[str, ...]]:
    """Return the changes of streams, and the sentence on what is not judged for them."""
    if not is_stream.any():
        return (), ()
    streams = sides.of(is_stream)
    has_first_bytes = all(side.total(Measure.FIRST_BYTE_TIME) for side in (streams.left, streams.right))
    limit = _STREAMS.format(" and the time to their first bytes" if has_first_bytes else "")
    return tuple(_stream_changes(streams)), (limit,)


def _proposal(
    compared: _Sides,
    by_handler: Mapping[Handler, HandlerChange],
    separate: CallComparison,
    outside_service: frozenset[Handler],
    smallest_change: float,
) -> Proposal:
    """Join the changes of ordinary handlers with those of new handlers and streams, and add what confirms them."""
    handlers, left, right, _ = compared
    changes = (*by_handler.values(), *(separate.changes or ()))
    controls = DurationControls(left, right)
    return Proposal(
        replace(separate, changes=changes, limits=(*_limits(compared, changes), *separate.limits)),
        host_factors={
            handler: controls.host_factor(at) for at, handler in enumerate(handlers) if handler in by_handler
        },
        suspects=tuple(_suspects(handlers, left, right, changes, smallest_change)),
        duration_factor=controls.median_factor,
        mixtures=_mixtures(compared),
        outside_service=outside_service,
    )


def _limits(compared: _Sides, changes: Sequence[HandlerChange]) -> Iterator[str]:
    """Yield the sentences on what could not be judged."""
    handlers, left, right, _ = compared
    reported = {change.handler for change in changes if Measure.CPU in change.sizes}
    is_reference = np.array([handler not in reported and not handler.is_mixture for handler in handlers])
    common_change = _cpu_factor(left, right, is_reference) - 1
    if common_change >= MIN_CPU_CHANGE and WHOLE_SERVICE not in reported:
        yield _COMMON_RISE.format(100 * common_change)
    if common_change <= -MIN_CPU_CHANGE:
        yield _COMMON_FALL.format(-100 * common_change)
    if not (left.has_steps & right.has_steps).any():
        yield _SHORT_RUN
    elif rare := int((~(_has_enough_calls(left) & _has_enough_calls(right))).sum()):
        yield _RARE_HANDLERS.format(rare)
    if left.has_outcomes.any() != right.has_outcomes.any():
        yield _NO_OUTCOMES


def _mixtures(compared: _Sides) -> frozenset[Handler]:
    """Return :attr:`Proposal.mixtures`. If every handler is one, so is the whole service."""
    mixtures = frozenset(
        handler for handler in compress(compared.handlers, ~compared.is_replayed) if handler.is_mixture
    )
    if len(mixtures) == len(compared.handlers):
        return mixtures | {WHOLE_SERVICE}
    return mixtures


def _too_few(before: float, after: float) -> str:
    return "too few calls" if before and after else "no calls in the baseline" if after else "no longer called"


def _changes(
    sides: _Sides, points: Mapping[Measure, F64], cpu: I64, kinds: Mapping[Handler, CallKind]
) -> Iterator[HandlerChange]:
    """Yield the changes in all measures. ``cpu`` has the signs of the handlers' own changes in CPU time."""
    handlers, left, right, is_replayed = sides
    common_cpu = common_cpu_signs(left, right, cpu)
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


def _stream_changes(sides: _Sides) -> Iterator[HandlerChange]:
    """Judge streams by their outcomes and first bytes. Their other measures depend on how long their clients stay."""
    handlers, left, right, is_replayed = sides
    measures = (*measures_of(MeasureKind.OUTCOME), Measure.FIRST_BYTE_TIME)
    signs = {measure: mean_signs(left, right, measure, is_replayed) for measure in measures}
    for at, handler in enumerate(handlers):
        if sizes := {
            measure: float(change_points(left, right, measure)[at]) for measure in signs if signs[measure][at]
        }:
            yield HandlerChange(handler, left.summary(at), right.summary(at), sizes, {})


def _suspects(
    handlers: Sequence[Handler],
    left: CallSide,
    right: CallSide,
    changes: Sequence[HandlerChange],
    smallest_change: float,
) -> Iterator[HandlerChange]:
    before, after, points = left.mean(Measure.CPU), right.mean(Measure.CPU), change_points(left, right, Measure.CPU)
    known = {
        change.handler for change in changes if change.sizes.keys() & {Measure.CPU, *measures_of(MeasureKind.COUNT)}
    }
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
    has_grown &= [handler not in known and not handler.is_mixture for handler in handlers]
    # On a slower machine all handlers grow, so those that grew beyond the median come first.
    excess_ns = (after - before * np.median(after / np.maximum(before, 1.0))) * right.calls
    for at in sorted(np.flatnonzero(has_grown).tolist(), key=lambda at: -excess_ns[at])[:_MAX_SUSPECTS]:
        yield HandlerChange(handlers[at], left.summary(at), right.summary(at), {Measure.CPU: float(points[at])}, {})


def _common_durations(left: CallSide, right: CallSide, signs: I64) -> I64:
    """Return the same sign for all handlers if most of their durations changed in that direction, otherwise zeros.

    Handlers that changed together excuse each other, so whatever can serve as an excuse counts here too.
    """
    before, after = (float(side.mean(Measure.DURATION) @ right.calls) for side in (left, right))
    sign = int(np.sign(after - before)) if abs(after - before) >= MIN_CHANGE * min(before, after) else 0
    if not (sign and (signs == sign).any()):
        return np.zeros_like(signs)
    has_changed = (signs == sign) | (sign * DurationControls(left, right).significant_changes >= np.log1p(MIN_CHANGE))
    return np.full_like(signs, sign * (has_changed.sum() >= max(2, MAJORITY * len(signs))))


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
    factor = CLEAR_FACTOR if replayed_handlers(left, right).any() else 1 / CLEAR_FACTOR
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
    """Return :func:`change_points` of the compared handlers, and 0 for the others.

    If a frequent handler's cost has multiplied, the total excludes rare handlers, whose one long call could dwarf it.
    """
    compared = left.of(is_compared), right.of(is_compared)
    points = {measure: np.zeros(len(is_compared)) for measure in Measure}
    for measure, column in points.items():
        column[is_compared] = change_points(*compared, measure)
    if not is_frequent.any():
        return points
    is_rare = ~is_frequent & (np.maximum(left.calls, right.calls) < MIN_CALLS)

    def without_rare(side: CallSide) -> CallSide:
        rare_ns = (side.whole or side.steps)[Measure.CPU][:, is_rare].sum()
        return side.of(is_frequent)._replace(cpu_ns=side.cpu_ns - rare_ns)

    before, after = without_rare(left), without_rare(right)
    for measure, column in points.items():
        has_multiplied = after.mean(measure) >= CLEAR_FACTOR * before.mean(measure)
        column[is_frequent] = np.where(has_multiplied, change_points(before, after, measure), column[is_frequent])
    return points


def change_points(left: CallSide, right: CallSide, measure: Measure) -> F64:
    """Return the size of each handler's change, see :attr:`HandlerChange.sizes`.

    The change is weighted by the handler's traffic. Each side gives its own weight, and the larger of the two is used.
    """
    points: F64 = 100 * (right.mean(measure) - left.mean(measure))
    if MEASURE_TABLE[measure].kind is not MeasureKind.OUTCOME:
        points *= np.maximum(*(side.calls / (side.total(measure) or np.inf) for side in (left, right)))
    return points
