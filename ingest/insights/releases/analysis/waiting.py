"""Tells a call that waits longer from a call on a busy host.

Thread states measure the wait for a core. If a side has none, that wait is inferred: a thread that waits for a core is
interrupted wherever it computes, so its added wall time is spread like its CPU time. A thread that waits for a server
or a lock spends the added time on a few lines that use almost no CPU time.

In both cases, a wait must grow by more than the host has slowed down, because it may be for work on the same host.
"""

from collections import defaultdict
from collections.abc import Container
from typing import NamedTuple

from ingest.insights.releases.analysis.code_lines import CodePath, PathValues
from ingest.insights.releases.analysis.thresholds import (
    BLOCKING_FACTOR,
    CLEAR_FACTOR,
    HOT_BLOCKING_FACTOR,
    MAJORITY,
    MAX_BLOCKING_FUNCTIONS,
    MAX_HOST_FACTOR,
    MAX_UNEVEN_FACTOR,
    MIN_CHANGE,
    MIN_COVERAGE,
    MIN_DELAY_NS,
    MIN_DURATION_NS,
    MIN_WAIT_TO_CPU_FACTOR,
    UNSAMPLED_STACKS,
)
from ingest.profiles.stacks.thread_states import StateTimes
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.wait_reasons import GIL, RUNNABLE
from phlareweb.common.profiles.call_sites import NO_SITE


class TimedCall(NamedTuple):
    """A handler's mean call, with its wall time, CPU time and thread states by line. Unknown values are empty."""

    summary: CallSummary
    wall: PathValues
    cpu: PathValues
    states: StateTimes
    stack_ns: float  #: the CPU time that one sampled stack stands for

    @property
    def wait_ns(self) -> float:
        """The duration that is not CPU time."""
        return max(0.0, self.summary.mean(Measure.DURATION) - self.summary.mean(Measure.CPU))

    @property
    def unsampled_ns(self) -> float:
        """The CPU time that a line may have used without being sampled."""
        return UNSAMPLED_STACKS * self.stack_ns / self.summary.calls

    @property
    def noise_ns(self) -> float:
        """The wall time up to which a line may seem to block although it computes."""
        return BLOCKING_FACTOR * self.unsampled_ns

    @property
    def runnable_ns(self) -> float:
        """The time on a core or in the queue for one."""
        return sum(times.get(RUNNABLE, 0.0) for times in self.states.values())

    @property
    def has_states(self) -> bool:
        """Whether the states cover the wall time and show the CPU time as runnable.

        They do not if some profiles lack the states, or if the kernel hides the states.
        """
        covered_ns = sum(sum(times.values()) for times in self.states.values())
        return covered_ns >= MIN_COVERAGE * sum(
            self.wall.values()
        ) > 0 and self.runnable_ns + self.noise_ns >= MIN_COVERAGE * sum(self.cpu.values())

    @property
    def blocked(self) -> PathValues:
        """The wall time in which the thread needed neither a core nor the GIL, whose waits depend on the load."""
        fractions = {
            frame: sum(ns for state, ns in times.items() if state not in (RUNNABLE, GIL)) / sum(times.values())
            for frame, times in self.states.items()
        }
        return {path: ns * fractions[path.leaf] for path, ns in self.wall.items() if fractions.get(path.leaf)}


class LongerWaits(NamedTuple):
    """The waiting by line of a short call, and of those functions of a long call that wait longer."""

    short: PathValues
    long: PathValues


def longer_waits(
    short: TimedCall, long: TimedCall, host_factor: float, may_have_moved: bool = False
) -> LongerWaits | None:
    """Return the lines on which ``long`` waits longer than ``short``, or None if a busy host can explain the change.

    ``host_factor`` is the factor by which other handlers got slower. The values are empty if there are no stacks.
    With ``may_have_moved``, a line has grown only by what the other lines have not lost.
    """
    added_ns, host_factor = long.wait_ns - short.wait_ns, max(1.0, host_factor)
    if added_ns < MAJORITY * MIN_DURATION_NS:
        return None
    if not long.wall:
        least_ns = max(
            short.wait_ns * ((1 + MIN_CHANGE) * host_factor - 1),
            MIN_WAIT_TO_CPU_FACTOR * long.summary.mean(Measure.CPU),
        )
        return LongerWaits({}, {}) if added_ns >= least_ns else None
    is_measured = short.has_states and long.has_states
    before, after = (short.blocked, long.blocked) if is_measured else (short.wall, _inferred_blocking(long))
    grown = _grown_functions(before, after)
    was, now = _time_in(grown, before), _time_in(grown, after)
    if not is_measured:  # `after` lacks the lines on which these functions compute
        computing = {path: ns for path, ns in long.cpu.items() if path._replace(is_collection=False) not in after}
        was -= min(was, _time_in(grown, short.cpu), _time_in(grown, computing))
    moved_ns = _lost_time(before, after) if may_have_moved else 0.0
    was += moved_ns
    is_material = 2 * (now - was) >= added_ns
    if is_measured:
        host_factor = max(host_factor, _queueing_factor(short, long))
        # A longer wait also counts if the host has added still more, provided that it would count on an idle host.
        idle_ns = short.summary.mean(Measure.CPU) + sum(before.values())
        least_ns = max(MIN_DURATION_NS, MIN_CHANGE * idle_ns, long.noise_ns)
        is_material |= now - host_factor * was >= least_ns
    else:
        # The rest of the call shows the state of the host too, even if there is no other handler.
        rest_before, rest_after = sum(short.wall.values()) - was, sum(long.wall.values()) - now
        # Wall samples can miss a short rest altogether, but it has lasted at least as long as it computed.
        rest_before = max(rest_before, sum(short.cpu.values()) - _time_in(grown, short.cpu))
        rest_factor = (rest_after + long.noise_ns) / (rest_before + long.noise_ns)
        host_factor = max(host_factor, min(rest_factor, MAX_HOST_FACTOR))
    is_beyond_host = now >= (1 + MIN_CHANGE) * host_factor * was or has_longer_tail(
        short.summary, long.summary, host_factor
    )
    if not (is_material and is_beyond_host):
        return None
    if 2 * moved_ns > now - was:  # the line that grew most may be the one to which time has moved
        return LongerWaits({}, {})
    return LongerWaits(before, {path: ns for path, ns in after.items() if _functions(path) in grown})


def has_longer_tail(short: CallSummary, long: CallSummary, host_factor: float) -> bool:
    """Return whether the 95th percentile grew clearly more than ``host_factor``."""
    return bool(short.p95_ns and long.p95_ns and long.p95_ns >= CLEAR_FACTOR * host_factor * short.p95_ns)


def _queueing_factor(short: TimedCall, long: TimedCall) -> float:
    """Return the factor by which the added wait for a core can prolong a wait for other work on the host."""
    noise_ns = min(short.noise_ns, long.noise_ns)
    before, after = (
        max(1.0, (call.runnable_ns + noise_ns) / (sum(call.cpu.values()) + noise_ns)) for call in (short, long)
    )
    return 1 + MAX_UNEVEN_FACTOR * (after / before - 1)


def _inferred_blocking(call: TimedCall) -> PathValues:
    """Return the wall time of the lines that use almost no CPU time."""
    all_cpu_ns = sum(call.cpu.values()) + call.unsampled_ns

    def least_wall_ns(path: CodePath) -> float:
        cpu_ns = call.cpu.get(path, 0.0) + call.cpu.get(path._replace(is_collection=True), 0.0)
        return max(BLOCKING_FACTOR * cpu_ns + call.noise_ns, HOT_BLOCKING_FACTOR * cpu_ns * cpu_ns / all_cpu_ns)

    return {path: ns for path, ns in call.wall.items() if ns >= least_wall_ns(path)}


def _grown_functions(before: PathValues, after: PathValues) -> list[tuple[str, str]]:
    """Return the few pairs of an application function and a leaf function whose waiting grew most."""
    was = _by_functions(before)
    growth = {pair: ns - was[pair] for pair, ns in _by_functions(after).items()}
    grown = [pair for pair in growth if growth[pair] > (0 if pair[0] != NO_SITE.function else MIN_DELAY_NS)]
    return sorted(grown, key=growth.__getitem__)[-MAX_BLOCKING_FUNCTIONS:]


def _lost_time(before: PathValues, after: PathValues) -> float:
    now = _by_functions(after)
    return sum(max(0.0, ns - now[pair]) for pair, ns in _by_functions(before).items())


def _time_in(pairs: Container[tuple[str, str]], values: PathValues) -> float:
    return sum(ns for path, ns in values.items() if _functions(path) in pairs)


def _functions(path: CodePath) -> tuple[str, str]:
    return path.own.function, path.leaf.function


def _by_functions(values: PathValues) -> dict[tuple[str, str], float]:
    found: dict[tuple[str, str], float] = defaultdict(float)
    for path, value in values.items():
        found[_functions(path)] += value
    return found
