"""Distributes each line's time over its stacks, so that trees and graphs agree with the table."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import Samples, Stack
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.common.line_costs.costs import CostKind, StackCost, WaitReason
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

#: The columns of the weights: wall time, and CPU time plus SQL time.
_WALL, _BUSY = 0, 1
_DURATION, _CPU, _WAIT = range(3)


class StackTime(NamedTuple):
    """The times of one stack, in nanoseconds."""

    stack: Stack
    duration_ns: int  #: its part of the duration
    cpu_ns: int  #: includes work in parallel
    wait_ns: int  #: SQL time and waiting, except for a core or the GIL, which depends on what else runs


def stack_times(
    parts: Iterable[StackCost], cpu: Iterable[StackCost], weights: Iterable[Samples], own_code: OwnCode
) -> list[StackTime]:
    """Divide each cost among the stacks that have its line and its leaf, in proportion to their samples.

    ``parts`` add up to the duration, and ``cpu`` to the CPU time. The result has the same sums, apart from rounding.
    """
    stacks: defaultdict[tuple[CallSite, CallSite], list[tuple[Stack, list[int]]]] = defaultdict(list)
    for samples in weights:
        for (stack, _), values in samples.items():
            lines = own_code.lines(stack)
            stacks[lines[-1] if lines else NO_SITE, CallSite(*stack[0]) if stack else NO_SITE].append((stack, values))
    times: defaultdict[Stack, list[float]] = defaultdict(lambda: [0.0, 0.0, 0.0])

    def add(cost: StackCost, weight: int, *columns: int) -> None:
        for stack, share in _shares(stacks[cost.line, cost.leaf], weight) or [(_short_stack(cost), 1.0)]:
            sums = times[stack]
            for column in columns:
                sums[column] += cost.value * share

    for cost in parts:
        if cost.kind is CostKind.SQL:
            add(cost, _BUSY, _DURATION, _WAIT)
        elif cost.kind is CostKind.WAIT and cost.reason not in (WaitReason.CORE, WaitReason.GIL):
            add(cost, _WALL, _DURATION, _WAIT)
        elif cost.kind.is_additive:
            add(cost, _BUSY, _DURATION)
    for cost in cpu:
        add(cost, _BUSY, _CPU)
    rounded = (StackTime(stack, *(max(round(value), 0) for value in sums)) for stack, sums in times.items())
    return [time for time in rounded if any(time[1:])]


def _shares(stacks: list[tuple[Stack, list[int]]], preferred: int) -> list[tuple[Stack, float]]:
    other = _BUSY if preferred == _WALL else _WALL
    for column in (preferred, other):
        if (total := sum(values[column] for _, values in stacks)) > 0:
            return [(stack, values[column] / total) for stack, values in stacks if values[column]]
    return []


def _short_stack(cost: StackCost) -> Stack:
    """Return what is known of a cost without samples, such as the time that was not sampled."""
    return tuple(site for site in dict.fromkeys((cost.leaf, cost.line)) if site != NO_SITE)
