"""Decides how many stacks the workers of one service take, and for which handlers.

Most of the profiler's cost grows with the number of stacks, and a busy, steady handler shows the same ones in every
upload. ``native/budget.c`` applies the plan. Whatever the plan does not mention is sampled at the full rate.

A steady service has a budget for stacks. Counting every call and query is cheap; reading, decoding and encoding stacks
is not, and tuning those saves only about a tenth. The uploader sets the periods, because only it sees all workers. The
budget counts stacks, not their CPU time, so that a slow machine does not also get worse profiles. We rejected profiling
only some processes or minutes, which loses the exact counts.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Mapping
from math import sqrt
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.schemas import NO_ROUTE

#: The budget for CPU and wall stacks together, and its floor per second of elapsed time.
STACKS_PER_CPU_SECOND, MIN_STACKS_PER_SECOND = 20, 5
#: The part for CPU stacks in a service whose calls mostly wait, and in one whose calls only compute.
_MIN_CPU_SHARE, _MAX_CPU_SHARE = 1 / 3, 2 / 3
#: So that a quiet handler has enough stacks within minutes.
MIN_STACKS_PER_UPLOAD = 4
MAX_CPU_PERIOD_NS, MAX_WALL_PERIOD_NS = 100_000_000, 500_000_000
#: Outside calls. A thread that works for several periods without a sample counts as one that cannot be sampled.
MAX_OTHER_PERIOD_NS = 50_000_000
#: The uploads that show the usual duration of a handler, and those that show its load.
_HISTORY_UPLOADS, _RECENT_UPLOADS = 18, 3
#: The usual duration of a handler with fewer calls in the history is not known.
_MIN_CALLS = 10
#: A call is slow from this multiple of its handler's usual 90th percentile.
_SLOW_FACTOR = 2
#: By a number of latest uploads: a handler has slowed down if each has a mean of this multiple of its earlier highs.
_SLOWDOWN_FACTORS = {1: 1.4, 3: 1.15}
_MIN_SLOWDOWN_CALLS, _SLOWDOWN_UPLOADS = 3, 12

#: Stands for the work outside calls.
NO_HANDLER: LabelPairs = ()


class HandlerPlan(NamedTuple):
    """The time that one sample of a handler represents. A period below that of the full rate has no effect."""

    cpu_period_ns: int
    wall_period_ns: int
    slow_after_ns: int  #: an older call is sampled at the full rate


class SamplingPlan(NamedTuple):
    """The sampling periods until the next upload."""

    other_cpu_period_ns: int  #: outside calls
    handlers: Mapping[LabelPairs, HandlerPlan]


FULL_RATE = HandlerPlan(0, 0, 0)


class _Usage(NamedTuple):
    """What a handler did during one upload interval."""

    calls: int
    cpu_ns: int
    wall_ns: int
    p90_ns: int


class StackBudget:
    """The workers add what they measure to :attr:`durations` and :attr:`cpu_ns`, by the labels of the handler."""

    def __init__(self, upload_seconds: int) -> None:
        self.durations: defaultdict[LabelPairs, list[int]] = defaultdict(list)
        self.cpu_ns: Counter[LabelPairs] = Counter()
        self._upload_seconds = upload_seconds
        self._history: defaultdict[LabelPairs, deque[_Usage]] = defaultdict(lambda: deque(maxlen=_HISTORY_UPLOADS))
        self._uploads = 0
        self._full_rate_until: dict[LabelPairs, int] = {}  #: a value of ``_uploads``

    def end_upload(self) -> None:
        """Move the measurements into the history."""
        self._uploads += 1
        for handler in {*self._history, *self.durations, *self.cpu_ns}:
            durations, history = sorted(self.durations.get(handler, ())), self._history[handler]
            p90_ns = durations[len(durations) * 9 // 10] if durations else 0
            usage = _Usage(len(durations), self.cpu_ns[handler], sum(durations), p90_ns)
            if _has_slowed_down(usage, history):
                self._full_rate_until[handler] = self._uploads + _SLOWDOWN_UPLOADS
            history.append(usage)
            if not any(map(any, history)):
                del self._history[handler]
                self._full_rate_until.pop(handler, None)
        self.durations.clear()
        self.cpu_ns.clear()

    def plan(self) -> SamplingPlan:
        """Divide the budget among the handlers."""
        cpu_ns = {handler: _predict([usage.cpu_ns for usage in past]) for handler, past in self._history.items()}
        wall_ns = {handler: _predict([usage.wall_ns for usage in past]) for handler, past in self._history.items()}
        stacks = max(STACKS_PER_CPU_SECOND * sum(cpu_ns.values()) / 1e9, MIN_STACKS_PER_SECOND * self._upload_seconds)
        computing = min(sum(cpu_ns.values()) / max(sum(wall_ns.values()), 1), 1)
        cpu_share = _MIN_CPU_SHARE + computing * (_MAX_CPU_SHARE - _MIN_CPU_SHARE)
        cpu_periods = _periods(cpu_ns, cpu_share * stacks, MAX_CPU_PERIOD_NS)
        wall_periods = _periods(wall_ns, (1 - cpu_share) * stacks, MAX_WALL_PERIOD_NS)
        plans: dict[LabelPairs, HandlerPlan] = {}
        for handler in self._history.keys() - {NO_HANDLER}:
            slow_after_ns = self._slow_after_ns(handler)
            plan = HandlerPlan(cpu_periods[handler], wall_periods[handler], slow_after_ns)
            # A call may still turn out to be this handler's. If its beginning were sampled more sparsely than the
            # rest, a rare handler would mostly have no sample of it, and the rest would get its time.
            for name in (handler, *_provisional_names(handler)):
                plans[name] = _densest(plans.get(name, plan), plan if slow_after_ns else FULL_RATE)
        thinned = {name: plan for name, plan in plans.items() if plan.wall_period_ns or plan.cpu_period_ns}
        return SamplingPlan(min(cpu_periods.get(NO_HANDLER, 0), MAX_OTHER_PERIOD_NS), thinned)

    def _slow_after_ns(self, handler: LabelPairs) -> int:
        """Return the age from which a call is unusual. It is 0 for a rare handler, and for one that has slowed down."""
        history = self._history[handler]
        if sum(usage.calls for usage in history) < _MIN_CALLS or self._uploads < self._full_rate_until.get(handler, 0):
            return 0
        percentiles = sorted(usage.p90_ns for usage in history if usage.calls)
        return _SLOW_FACTOR * percentiles[len(percentiles) // 2]


def _has_slowed_down(latest: _Usage, history: deque[_Usage]) -> bool:
    if latest.calls < _MIN_SLOWDOWN_CALLS:
        return False
    means = [usage.wall_ns / usage.calls for usage in (*history, latest) if usage.calls]
    # The highest earlier mean is left out, because the slowdown may have begun during that upload.
    return 2 * len(means) > _HISTORY_UPLOADS and any(
        min(means[-uploads:]) > factor * sorted(means[:-uploads])[-2] for uploads, factor in _SLOWDOWN_FACTORS.items()
    )


def _predict(amounts: list[int]) -> float:
    """Predict the next amount. It follows a drop at once, because too high a prediction would leave too few samples."""
    recent = amounts[-_RECENT_UPLOADS:]
    return min(sum(recent) / len(recent), 2 * amounts[-1])


def _periods(times_ns: Mapping[LabelPairs, float], stacks: float, max_period_ns: int) -> dict[LabelPairs, int]:
    """Return periods that give each handler stacks in proportion to the square root of its time.

    That is halfway between equal precision for each handler and the best precision for the whole service.
    """
    scale = sum(map(sqrt, times_ns.values())) / stacks
    return {
        handler: int(min(scale * sqrt(time_ns), time_ns / MIN_STACKS_PER_UPLOAD, max_period_ns))
        for handler, time_ns in times_ns.items()
    }


def _provisional_names(handler: LabelPairs) -> list[LabelPairs]:
    """Return the labels that a request has before it is routed, and before it gets its variant."""
    if handler[0][0] != "route":
        return []
    return [(NO_ROUTE, *handler[1:2]), tuple(pair for pair in handler if pair[0] != "variant")]


def _densest(first: HandlerPlan, second: HandlerPlan) -> HandlerPlan:
    return HandlerPlan(
        min(first.cpu_period_ns, second.cpu_period_ns),
        min(first.wall_period_ns, second.wall_period_ns),
        max(first.slow_after_ns, second.slow_after_ns),
    )
