"""Tells a call that waits longer from a call on a busy host.

A thread that waits for a core is interrupted wherever it computes, so its added wall time is spread like its CPU time.
A thread that waits for a server or a lock spends the added time on a few lines that use almost no CPU time.
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from ingest.calls.measures import Measure
from ingest.calls.summary import CallSummary
from ingest.profiles.stacks.call_sites import NO_SITE
from ingest.releases.analysis.code_lines import CodePath, PathValues
from ingest.releases.analysis.thresholds import (
    BLOCKING_FACTOR,
    HOT_BLOCKING_FACTOR,
    MAX_BLOCKING_FUNCTIONS,
    MAX_HOST_FACTOR,
    MIN_DURATION_CHANGE,
    MIN_LIBRARY_WAIT_NS,
    MIN_TAIL_CHANGE,
    MIN_WAIT_TO_CPU_FACTOR,
    UNSAMPLED_NS,
)


class TimedCall(NamedTuple):
    """A handler's mean call, with its wall time and CPU time by line. The values are empty if they are unknown."""

    summary: CallSummary
    wall: PathValues
    cpu: PathValues

    @property
    def wait_ns(self) -> float:
        """The duration that is not CPU time."""
        return max(0.0, self.summary.mean(Measure.DURATION) - self.summary.mean(Measure.CPU))


def longer_waits(short: TimedCall, long: TimedCall, host_factor: float) -> PathValues | None:
    """Return the lines on which ``long`` waits longer than ``short``, or None if a busy host can explain the change.

    ``host_factor`` is the factor by which other handlers got slower. The result is empty if there are no stacks.
    """
    added_ns, host_factor = long.wait_ns - short.wait_ns, max(1.0, host_factor)
    if added_ns <= 0:
        return None
    if not long.wall:
        least_ns = max(
            short.wait_ns * ((1 + MIN_DURATION_CHANGE) * host_factor - 1),
            MIN_WAIT_TO_CPU_FACTOR * long.summary.mean(Measure.CPU),
        )
        return {} if added_ns >= least_ns else None
    floor_ns = UNSAMPLED_NS / long.summary.calls
    all_cpu_ns = sum(long.cpu.values()) + floor_ns

    def least_wall_ns(path: CodePath) -> float:
        cpu_ns = long.cpu.get(path, 0.0) + long.cpu.get(path._replace(is_collection=True), 0.0)
        return max(BLOCKING_FACTOR * (cpu_ns + floor_ns), HOT_BLOCKING_FACTOR * cpu_ns * cpu_ns / all_cpu_ns)

    blocking = {one: ns for one, ns in long.wall.items() if ns >= least_wall_ns(one)}
    before, after = _by_functions(short.wall), _by_functions(blocking)
    growth = {one: after[one] - before[one] for one in after}
    grown = [one for one in growth if growth[one] > (0 if one[0] != NO_SITE.function else MIN_LIBRARY_WAIT_NS)]
    grown = sorted(grown, key=growth.__getitem__)[-MAX_BLOCKING_FUNCTIONS:]
    was, now = (sum(side[one] for one in grown) for side in (before, after))
    # The rest of the call shows the state of the host too, even if there is no other handler.
    rest_before, rest_after = sum(short.wall.values()) - was, sum(long.wall.values()) - now
    rest_factor = (rest_after + BLOCKING_FACTOR * floor_ns) / (rest_before + BLOCKING_FACTOR * floor_ns)
    host_factor = max(host_factor, min(rest_factor, MAX_HOST_FACTOR))
    is_beyond_host = now >= (1 + MIN_DURATION_CHANGE) * host_factor * was or has_longer_tail(
        short.summary, long.summary, host_factor
    )
    if 2 * (now - was) < added_ns or not is_beyond_host:
        return None
    return {one: ns for one, ns in blocking.items() if _functions(one) in grown}


def has_longer_tail(short: CallSummary, long: CallSummary, host_factor: float) -> bool:
    """Return whether the 95th percentile grew clearly more than ``host_factor``."""
    return bool(short.p95_ns and long.p95_ns and long.p95_ns >= (1 + MIN_TAIL_CHANGE) * host_factor * short.p95_ns)


def _functions(path: CodePath) -> tuple[str, str]:
    return path.own.function, path.leaf.function


def _by_functions(values: PathValues) -> dict[tuple[str, str], float]:
    found: dict[tuple[str, str], float] = defaultdict(float)
    for path, value in values.items():
        found[_functions(path)] += value
    return found
