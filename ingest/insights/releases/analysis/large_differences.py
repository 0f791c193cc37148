"""Looks at every cost of every handler without a significance test, so that "no change" covers all of them.

The tests of the other modules need many calls, and each may pass over a difference for a reason of its own. The
invariant is that a large difference ends as one of three things: a change, an undecided change, which makes the verdict
``unsure``, or a discounted one, whose measured cause is not the code. Only small differences go unmentioned.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.kinds import CallKind
from ingest.insights.releases.analysis.call_changes import (
    CallComparison,
    DiscountedChange,
    HandlerChange,
    UndecidedChange,
)
from ingest.insights.releases.analysis.call_side import CallSide, per_call
from ingest.insights.releases.analysis.measure_signs import replayed_handlers
from ingest.insights.releases.analysis.per_call import Proposal, change_points
from ingest.insights.releases.analysis.permutation_test import Ratios
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_CPU_NS,
    CLEAR_FACTOR,
    MAX_HOST_FACTOR,
    MIN_CALLS,
    MIN_CHANGE,
    MIN_DELAY_NS,
    MIN_DURATION_NS,
    MIN_NEW_POINTS,
    MIN_NEW_QUERIES,
    MIN_QUERIES,
    MIN_RUNS,
    MIN_UNTESTED_DELAY_NS,
    MIN_UNTESTED_TOTAL_NS,
)
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of

#: The smallest difference of each kind: per call, and in all calls of a handler together.
_SMALLEST: Final = {
    MeasureKind.OUTCOME: (MIN_CHANGE, 0.0),
    MeasureKind.COUNT: (MIN_QUERIES, 0.0),
    MeasureKind.CPU: (0.0, MIN_UNTESTED_TOTAL_NS),
    MeasureKind.DURATION: (MIN_DURATION_NS, MIN_UNTESTED_TOTAL_NS),
    MeasureKind.WAIT: (MIN_DURATION_NS, MIN_UNTESTED_TOTAL_NS),
    MeasureKind.DELAY: (MIN_DELAY_NS, MIN_UNTESTED_TOTAL_NS),
}
#: The measures that say something about each kind of call.
_MEASURES: Final = {
    CallKind.ORDINARY: tuple(Measure),
    CallKind.RUN: tuple(Measure),
    CallKind.HEALTH_CHECK: measures_of(MeasureKind.OUTCOME, MeasureKind.CPU, MeasureKind.COUNT),
    CallKind.STREAM: (Measure.FAILURES, Measure.FIRST_BYTE_TIME),
}
#: What the same calls must add or save together for a verdict without a test.
_CLEAR_TOTAL_NS: Final = {Measure.CPU: CLEAR_CPU_NS, Measure.DURATION: MIN_UNTESTED_DELAY_NS}
#: The least total of a new handler that matters.
_NEW_TOTAL: Final = {
    Measure.CPU: MIN_UNTESTED_TOTAL_NS,
    Measure.QUERIES: MIN_NEW_QUERIES,
    Measure.DURATION: MIN_UNTESTED_TOTAL_NS,
}
_INCIDENTAL: Final = "the time went into imports, garbage collection or waiting for a core"

#: Each handler's incidental time in all its calls, as float64[2, H], by the measure that includes it. That is time
#: which hits one call or another by chance: imports, garbage collection, and the wait for a core.
IncidentalTimes = Mapping[Measure, F64]


class _Difference(NamedTuple):
    """A measure of one handler. The means are those of the left and of the right side."""

    column: int
    measure: Measure
    means: tuple[float, float]
    own_means: tuple[float, float]  #: without the incidental time

    @property
    def sign(self) -> int:
        return 1 if self.means[1] > self.means[0] else -1


class LargeDifferences:
    """The differences between two sides that are too large to go unmentioned."""

    def __init__(
        self,
        handlers: Sequence[Handler],
        sides: Sequence[CallSide],
        kinds: Mapping[Handler, CallKind],
        smallest_change: float,
        read_incidental: Callable[[], IncidentalTimes],
    ) -> None:
        """``read_incidental`` costs several queries, and is called at most once, if a time differs."""
        self._handlers, self._smallest_points = handlers, 100 * smallest_change
        self._kinds = [kinds.get(handler, CallKind.ORDINARY) for handler in handlers]
        self._read_incidental = cache(read_incidental)
        left, right = self._sides = [side.without_warm_up() for side in sides]
        self._calls = np.array([left.calls, right.calls])
        self._means = {measure: np.array([left.mean(measure), right.mean(measure)]) for measure in Measure}
        self._points = {measure: change_points(left, right, measure) for measure in Measure}
        self._is_replayed = replayed_handlers(*sides)
        self._is_ordinary, is_script = (
            np.array([kind is wanted for kind in self._kinds], np.bool_) for wanted in (CallKind.ORDINARY, CallKind.RUN)
        )
        self._is_tested = left.has_steps & right.has_steps & (self._calls.min(axis=0) >= MIN_CALLS)
        self._is_tested |= is_script & (self._calls.min(axis=0) >= MIN_RUNS)
        whole_ns, warm_ns = ([side.steps[Measure.CPU].sum(axis=0) for side in pair] for pair in (sides, self._sides))
        self._warm_up_ns = np.subtract(whole_ns, warm_ns)
        self._differences = [difference for measure in Measure for difference in self._differences_in(measure)]

    def with_clear_changes(self, proposal: Proposal) -> Proposal:
        """Add the changes in time that need no test: the same calls were made, and no noise is that large."""
        changes = {change.handler: change for change in proposal.comparison.changes or ()}
        if not (clear := [difference for difference in self._differences if self._is_clear(difference)]):
            return proposal
        for column, measure, _, _ in clear:
            handler = self._handlers[column]
            left, right = (side.summary(column) for side in self._sides)
            known = changes.get(handler) or HandlerChange(handler, left, right, {}, {})
            changes[handler] = replace(known, sizes={measure: float(self._points[measure][column]), **known.sizes})
        return replace(proposal, comparison=replace(proposal.comparison, changes=tuple(changes.values())))

    def with_undecided(self, comparison: CallComparison) -> CallComparison:
        """Add the large differences that ``comparison`` does not report, one per handler, the increases first."""
        changes = {change.handler: change for change in comparison.changes or ()}
        undecided: dict[Handler, UndecidedChange] = {}
        discounted = {increase.handler: increase for increase in comparison.discounted}
        for difference in sorted(self._differences, key=lambda difference: -difference.sign):
            column, measure, means, own_means = difference
            handler = self._handlers[column]
            if self._is_reported(difference, changes):
                continue
            if self._is_large(column, measure, own_means[:: difference.sign]):
                undecided.setdefault(handler, self._undecided(column, measure))
            elif difference.sign > 0 and means[0] and handler not in changes:
                discounted.setdefault(handler, DiscountedChange(handler, measure, *means, _INCIDENTAL))
        one_sided = (change for change in (*self._new(), *self._gone()) if change.handler not in changes)
        return replace(
            comparison,
            undecided=tuple(sorted((*undecided.values(), *one_sided), key=lambda change: not change.may_be_worse)),
            discounted=tuple(increase for increase in discounted.values() if increase.handler not in undecided),
        )

    def _differences_in(self, measure: Measure) -> Iterator[_Difference]:
        ratios = [per_call(side.steps, measure) for side in self._sides]
        is_known = np.minimum(*(side.denominators.sum(axis=0) for side in ratios)) > 0
        if measure is Measure.DURATION:  # a profiler may count calls without timing them
            is_known &= self._means[measure].min(axis=0) > 0
        smaller, larger = np.sort(self._means[measure], axis=0)
        for column in np.flatnonzero(is_known & (larger > 0) & (larger >= CLEAR_FACTOR * smaller)).tolist():
            before, after = self._means[measure][:, column].tolist()
            sign = 1 if after > before else -1
            if measure not in _MEASURES[self._kinds[column]]:
                continue
            if not self._is_large(column, measure, (before, after)[::sign]):
                continue
            usual = self._usual_values(column, measure, ratios)
            if usual is None or self._is_large(column, measure, usual[::sign]):
                yield _Difference(column, measure, (before, after), self._own_means(column, measure))

    def _usual_values(self, column: int, measure: Measure, ratios: Sequence[Ratios]) -> Sequence[float] | None:
        """Return each side's median, if a test has had enough data. One incident must not leave its verdict open."""
        if self._is_tested[column]:
            return [float(np.nanmedian(side.each[:, column])) for side in ratios]
        if measure is Measure.DURATION and self._calls[:, column].min() >= MIN_CALLS:
            return self._median_durations(column)
        return None

    def _median_durations(self, column: int) -> tuple[float, float] | None:
        left, right = (side.histograms[column].quantile(0.5) for side in self._sides)
        return (left, right) if left and right else None

    def _is_large(self, column: int, measure: Measure, means: Sequence[float]) -> bool:
        """Return whether the second of two means exceeds the first by enough to matter."""
        smaller, larger = means
        least, least_total = _SMALLEST[MEASURE_TABLE[measure].kind]
        if larger - smaller < max(least, least_total / self._calls[:, column].min()):
            return False
        # A few calls of real traffic often differ twofold, and so does the time in a queue. A test suite's do not.
        is_steady = self._is_replayed.any() and MEASURE_TABLE[measure].kind is not MeasureKind.DELAY
        is_material = abs(self._points[measure][column]) >= self._smallest_points
        factor = CLEAR_FACTOR if is_steady and is_material and not self._is_tested[column] else MAX_HOST_FACTOR
        return larger >= max(factor, CLEAR_FACTOR * self._host_factor(column, measure)) * smaller

    def _host_factor(self, column: int, measure: Measure) -> float:
        """Return the factor by which the durations of the other frequent handlers changed in the same direction."""
        if MEASURE_TABLE[measure].kind not in (MeasureKind.DURATION, MeasureKind.WAIT):
            return 1.0
        before, after = self._means[Measure.DURATION]
        is_control = (self._calls.min(axis=0) >= MIN_CALLS) & (np.minimum(before, after) > 0)
        is_control[column] = False
        if not is_control.any():
            return 1.0
        factor = np.median(after[is_control] / before[is_control]) ** np.sign(self._points[measure][column])
        return float(np.clip(factor, 1.0, MAX_HOST_FACTOR))

    def _own_means(self, column: int, measure: Measure) -> tuple[float, float]:
        means = self._means[measure][:, column]
        if measure in (Measure.CPU, Measure.DURATION):
            # The means lack the warm-up already, and with it most imports.
            incidental_ns = np.maximum(self._read_incidental()[measure] - self._warm_up_ns, 0.0)[:, column]
            means = np.maximum(means - incidental_ns / np.maximum(self._calls[:, column], 1.0), 0.0)
        return float(means[0]), float(means[1])

    def _is_clear(self, difference: _Difference) -> bool:
        column, measure, means, own_means = difference
        is_untested = self._is_replayed[column] and not self._is_tested[column]
        if not (is_untested and measure in _CLEAR_TOTAL_NS and self._kinds[column] is not CallKind.RUN):
            return False
        pairs = [means, own_means]
        if measure is Measure.DURATION:  # one call of several may have met a hiccup of the network
            pairs.append(self._median_durations(column) or means)
        return all(
            larger >= max(MAX_HOST_FACTOR * smaller, smaller + _CLEAR_TOTAL_NS[measure] / self._calls[0, column])
            for smaller, larger in (pair[:: difference.sign] for pair in pairs)
        )

    def _is_reported(self, difference: _Difference, changes: Mapping[Handler, HandlerChange]) -> bool:
        """Return whether a reported change has this difference, or already says all that a gate needs to know."""
        own = changes.get(self._handlers[difference.column])
        for change in filter(None, (own, changes.get(WHOLE_SERVICE))):
            if change.signs.get(difference.measure) == difference.sign or change.points >= self._smallest_points:
                return True
        # A handler may trade one part of its duration for another.
        return own is not None and (difference.sign < 0 or MEASURE_TABLE[difference.measure].kind is MeasureKind.WAIT)

    def _new(self) -> Iterator[UndecidedChange]:
        """Yield the expensive new handlers that the test of new handlers has not judged.

        That needs many calls, and knows nothing of the duration, in which a renamed handler may differ.
        """
        is_new, is_gone = self._only_on(1), self._only_on(0)
        for column in np.flatnonzero(is_new).tolist():
            calls = self._calls[1, column]
            for measure, least_total in _NEW_TOTAL.items():
                totals = (self._means[measure] * self._calls) @ self._is_ordinary
                if calls < MIN_CALLS:
                    least = CLEAR_FACTOR * totals[0] / max(1.0, self._calls[0] @ self._is_ordinary)
                elif is_gone.any():
                    least = MAX_HOST_FACTOR * self._means[measure][0, is_gone].max()
                else:
                    continue
                least = max(least, least_total / calls, MIN_NEW_POINTS / 100 * totals[1] / calls)
                if self._means[measure][1, column] >= least and self._own_means(column, measure)[1] >= least:
                    yield self._undecided(column, measure)
                    break

    def _gone(self) -> Iterator[UndecidedChange]:
        """Yield the handlers of the left side only, if they had much of its work and no new ones have taken that."""
        is_new, is_gone = self._only_on(1), self._only_on(0)
        for measure in (Measure.DURATION, Measure.CPU):
            before, after = self._means[measure] * self._calls * self._is_ordinary
            lost_share = before @ is_gone / (before.sum() or 1.0) - after @ is_new / (after.sum() or 1.0)
            if lost_share >= MIN_CHANGE and before @ is_gone >= MIN_UNTESTED_TOTAL_NS:
                columns = sorted(np.flatnonzero(is_gone).tolist(), key=lambda column: -before[column])
                yield from (self._undecided(column, measure) for column in columns)
                return

    def _only_on(self, side: int) -> Mask:
        is_one_sided: Mask = self._is_ordinary & (self._calls[side] > 0) & (self._calls[1 - side] == 0)
        return is_one_sided

    def _undecided(self, column: int, measure: Measure) -> UndecidedChange:
        before, after = self._means[measure][:, column].tolist()
        left_calls, right_calls = map(round, self._calls[:, column].tolist())
        return UndecidedChange(self._handlers[column], measure, before, after, left_calls, right_calls)
