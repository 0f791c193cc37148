"""Divides the waiting time of each line by what it waited for.

With each wall sample of a call, the profiler asks the kernel for the thread's state. A thread is *runnable* while it
runs, is queued for a core, or is throttled by its cgroup. Runnable time that is not CPU time was spent without a core.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from phlareweb.common.line_costs.costs import CostKind, StackCost, WaitReason
from phlareweb.common.profiles.call_sites import CallSite

#: The thread runs, is queued for a core, or is throttled by its cgroup.
RUNNABLE: Final = "[runnable]"
GIL: Final = "[GIL]"
LOCK: Final = "[lock]"
SLEEP: Final = "[sleep]"

_REASONS: Final = {RUNNABLE: WaitReason.CORE, GIL: WaitReason.GIL, LOCK: WaitReason.LOCK, SLEEP: WaitReason.SLEEP}

#: For each innermost frame of the wall samples, the fraction of its time in each state.
StateFractions = Mapping[CallSite, Mapping[WaitReason, float]]


def state_fractions(states: Mapping[CallSite, Mapping[str, float]]) -> StateFractions:
    """Convert the times of a profile of the type ``THREAD_STATES``, by frame and state."""
    fractions: dict[CallSite, dict[WaitReason, float]] = defaultdict(lambda: defaultdict(float))
    for frame, times in states.items():
        for state, time_ns in times.items():
            fractions[frame][_REASONS.get(state, WaitReason.UNKNOWN)] += time_ns / sum(times.values())
    return dict(fractions)


def with_wait_reasons(wall: Iterable[StackCost], fractions: StateFractions) -> list[StackCost]:
    """Split wall samples by the states of their innermost frames, as the input of ``split_duration``."""
    return [
        cost._replace(value=cost.value * fraction, reason=reason)
        for cost in wall
        for reason, fraction in fractions.get(cost.leaf, {WaitReason.UNKNOWN: 1.0}).items()
    ]


def with_outgoing_waits(costs: Sequence[StackCost], outgoing: Iterable[StackCost]) -> list[StackCost]:
    """Attribute each line's waiting to its outgoing calls, up to their measured time.

    Only waiting for a core or the GIL keeps its reason. A client may wait on a lock, or sleep before it retries.
    """
    measured: dict[CallSite, float] = defaultdict(float)
    for cost in outgoing:
        measured[cost.line] += cost.value * (cost.kind is CostKind.OUTGOING_TIME)
    split = []
    for cost in sorted(costs, key=lambda cost: (cost.reason is not WaitReason.UNKNOWN, cost.reason)):
        is_eligible = cost.kind is CostKind.WAIT and cost.reason not in (WaitReason.CORE, WaitReason.GIL)
        if is_eligible and (taken := min(cost.value, measured[cost.line])) > 0:
            measured[cost.line] -= taken
            split.append(cost._replace(value=taken, reason=WaitReason.OUTGOING))
            cost = cost._replace(value=cost.value - taken)
        split.append(cost)
    return split
