"""Estimates stacks for the functions that form a cycle in a call graph.

Shared decorators, middleware, imports and mutual recursion make functions call each other. Such functions form a
strongly connected component. The graph gives the time that enters the component at each function (an *entry*). It also
gives the time that leaves the component at each function (an *exit*), either as self time or through a call to an
outside function. Finally, it gives the total time of each function and edge. These times are used as budgets in three
steps:

1. Calls are added to stacks level by level, largest call first, so stacks are no deeper than the budgets require. A
   re-entrant function that is already on the stack uses no further budget, so a stack can call that function again and
   continue with its callees.
2. The remaining time of each stack is assigned to exits. If an exit is at another function, the stack is extended by
   the shortest path to that function.
3. A function whose total is still wrong is inserted into or removed from stacks. This makes every total exact, and is
   the only step that can produce a call which the graph does not have.

Dividing time proportionally among callers, as outside cycles, would lose the time of the functions in a cycle.
"""

import heapq
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import NamedTuple

from ingest.profiles.formats.call_graph import ROUNDING_NS
from ingest.profiles.formats.errors import too_large


class CycleExit(NamedTuple):
    """A point at which time leaves a call graph cycle: a function's self time, or a call out of the cycle."""

    function: int
    target: int  #: a callee outside the component, or a negative marker for time that ends in `function`


@dataclass(slots=True)
class CycleRoute:
    """The part of a stack that lies within one strongly connected component of the call graph."""

    entry: int
    path: tuple[int, ...]  #: ends with the function of `exit`
    exit: CycleExit
    time_ns: int


@dataclass(frozen=True, slots=True)
class CycleBudgets:
    """The recorded times of one strongly connected component of the call graph, in nanoseconds.

    The time that enters the component equals the time that leaves it. A function's total is at least the time that
    leaves the component through that function. It is at most the time that enters the whole component.
    """

    totals: dict[int, int]
    entries: dict[int, int]
    exits: dict[CycleExit, int]
    edges: dict[int, dict[int, int]]  #: by caller and callee
    callers: dict[int, set[int]]


class StepLimit:
    """Limits the number of computation steps spent on one file.

    Without a limit, that number would be quadratic in the file size.
    """

    def __init__(self, steps: int) -> None:
        self._left = steps

    def charge(self, steps: int) -> None:
        """Count steps; raises ConversionError beyond the limit."""
        self._left -= steps
        if self._left < 0:
            raise too_large(
                "stacks cannot be estimated, because too many functions call each other recursively; profile a "
                "smaller part of the program"
            )


def cycle_routes(budgets: CycleBudgets, limit: StepLimit) -> list[CycleRoute]:
    """Return paths through a call graph cycle, each with an amount of time.

    The amounts add up exactly to the recorded time of every entry point, every exit and every function.
    """
    reentrant = _reentrant(budgets)
    gaps = _CallPlacer(budgets, reentrant, limit).place()
    routes = _fill_with_exits(gaps, budgets, limit)
    _correct_totals(routes, budgets, limit)
    return routes


def _reentrant(budgets: CycleBudgets) -> set[int]:
    """Return the re-entrant functions: those that occur more than once in some stack.

    A function must be re-entrant if its callees' times overlap, that is, add up to more than its own total.
    """
    outgoing = {function: sum(callees.values()) for function, callees in budgets.edges.items()}
    for (function, _), time_ns in budgets.exits.items():
        outgoing[function] += time_ns
    return {function for function, total_ns in budgets.totals.items() if outgoing[function] > total_ns + ROUNDING_NS}


@dataclass(slots=True)
class _Gap:
    """The part of a stack's time that has not yet been assigned to a callee or to an exit from the cycle."""

    path: tuple[int, ...]
    time_ns: int
    #: The functions from which the stack can continue. Each comes with the frames that lead from the stack's leaf back
    #: to that function.
    returns: dict[int, tuple[int, ...]] = field(default_factory=dict)


class _CallPlacer:
    """Builds stacks inside a cycle, adding calls until the time budgets of the functions and edges are used up."""

    def __init__(self, budgets: CycleBudgets, reentrant: set[int], limit: StepLimit) -> None:
        self._budgets, self._reentrant, self._limit = budgets, reentrant, limit
        self._unplaced = {member: total_ns - budgets.entries[member] for member, total_ns in budgets.totals.items()}
        #: By caller: a heap of its edges as (negated remaining time, callee).
        self._calls = {
            caller: sorted((-time_ns, callee) for callee, time_ns in callees.items() if time_ns)
            for caller, callees in budgets.edges.items()
        }

    def place(self) -> list[_Gap]:
        """Add calls to the stacks, and return the stacks that still have unassigned time."""
        entries = sorted(self._budgets.entries.items(), key=lambda entry: -entry[1])
        queue = deque(_Gap((entry,), time_ns) for entry, time_ns in entries if time_ns)
        gaps = []
        while queue:
            gap = queue.popleft()
            queue.extend(self._callees(gap))
            if gap.time_ns:
                gaps.append(gap)
        return gaps

    def _callees(self, gap: _Gap) -> Iterator[_Gap]:
        """Distribute a stack's unassigned time among the calls that can extend the stack, starting with the largest
        call.
        """
        on_stack = set(gap.path)
        gap.returns = self._returns(gap.path[-1], on_stack & self._reentrant)
        self._limit.charge(len(gap.path))
        skipped = []
        while gap.time_ns and (callers := [candidate for candidate in gap.returns if self._calls[candidate]]):
            self._limit.charge(len(gap.returns))
            caller = min(callers, key=lambda candidate: self._calls[candidate][0])
            negated_ns, callee = heapq.heappop(self._calls[caller])
            edge_ns = -negated_ns
            if callee in on_stack and (caller in self._reentrant or callee not in self._reentrant):
                skipped.append((caller, (negated_ns, callee)))
                continue
            # for other callers the edge's time is exact, and cannot be assigned elsewhere
            if caller in self._reentrant:
                edge_ns = max(min(edge_ns, self._unplaced[callee]), 0)
            time_ns = min(edge_ns, gap.time_ns)
            if edge_ns > time_ns:
                heapq.heappush(self._calls[caller], (time_ns - edge_ns, callee))
            if callee not in on_stack:
                self._unplaced[callee] -= time_ns
            if time_ns:
                gap.time_ns -= time_ns
                yield _Gap((*gap.path, *gap.returns[caller], callee), time_ns)
        for caller, call in skipped:
            heapq.heappush(self._calls[caller], call)

    def _returns(self, leaf: int, candidates: set[int]) -> dict[int, tuple[int, ...]]:
        """Return the shortest call path from `leaf` to each function in `candidates` that can be reached.

        `candidates` contains the re-entrant functions. A path may pass only through functions in `candidates`.
        """
        returns: dict[int, tuple[int, ...]] = {leaf: ()}
        queue = deque([leaf] if leaf in candidates else [])
        while queue:
            caller = queue.popleft()
            for callee in sorted((self._budgets.edges[caller].keys() & candidates) - returns.keys()):
                returns[callee] = (*returns[caller], callee)
                queue.append(callee)
        return returns


def _fill_with_exits(gaps: list[_Gap], budgets: CycleBudgets, limit: StepLimit) -> list[CycleRoute]:
    """Assign the remaining time of each stack to the exits from the cycle, and return the resulting routes."""
    open_exits: dict[int, dict[CycleExit, int]] = {function: {} for function in budgets.totals}
    for exit_, time_ns in budgets.exits.items():
        if time_ns:
            open_exits[exit_.function][exit_] = time_ns
    routes = []

    def fill(gap: _Gap, function: int, frames: tuple[int, ...]) -> None:
        exits = open_exits[function]
        while exits and gap.time_ns:
            exit_, left_ns = exits.popitem()
            time_ns = min(left_ns, gap.time_ns)
            routes.append(CycleRoute(gap.path[0], gap.path + frames, exit_, time_ns))
            gap.time_ns -= time_ns
            if left_ns > time_ns:
                exits[exit_] = left_ns - time_ns

    # Handle the most constrained cases first: gaps that can reach few functions, and functions that are on few stacks.
    for gap in sorted(gaps, key=lambda gap: len(gap.returns)):
        for function in sorted(gap.returns, key=budgets.totals.__getitem__):
            fill(gap, function, gap.returns[function])
    unfilled = [gap for gap in gaps if gap.time_ns]
    for function, exits in open_exits.items():
        if exits:
            limit.charge(len(budgets.totals) + len(unfilled))
            steps = _steps_towards(function, budgets.callers)
            unfilled.sort(key=lambda gap: -steps[gap.path[-1]][0])
        while exits:
            frames = [unfilled[-1].path[-1]]
            while frames[-1] != function:
                frames.append(steps[frames[-1]][1])
            fill(unfilled[-1], function, tuple(frames[1:]))
            if not unfilled[-1].time_ns:
                unfilled.pop()
    return routes


def _steps_towards(end: int, callers: dict[int, set[int]]) -> dict[int, tuple[int, int]]:
    """For each function, return its distance to `end` and the next callee on a shortest call path to `end`."""
    steps = {end: (0, end)}
    queue = deque([end])
    while queue:
        callee = queue.popleft()
        for caller in callers[callee]:
            if caller not in steps:
                steps[caller] = (steps[callee][0] + 1, callee)
                queue.append(caller)
    return steps


def _correct_totals(routes: list[CycleRoute], budgets: CycleBudgets, limit: StepLimit) -> None:
    """Adjust and split routes so that they reproduce each function's recorded total time.

    The times of the routes that contain a function must add up to its total. Correcting one function does not change
    the total of any other function.
    """
    missing = dict(budgets.totals)
    for route in routes:
        for function in set(route.path):
            missing[function] -= route.time_ns
    for function, missing_ns in missing.items():
        if not missing_ns:
            continue
        limit.charge(len(routes) // 8)
        if missing_ns > 0:
            chosen = [route for route in routes if function not in route.path]
            chosen.sort(key=lambda route: budgets.callers[function].isdisjoint(route.path))
        else:
            chosen = [route for route in routes if function in route.path and route.exit.function != function]
        left_ns = abs(missing_ns)
        for route in chosen:
            if route.time_ns > left_ns:
                routes.append(replace(route, time_ns=route.time_ns - left_ns))
                route.time_ns = left_ns
            if missing_ns > 0:
                route.path = _with_function(route.path, function, budgets.edges)
            else:
                route.path = tuple(frame for frame in route.path if frame != function)
            left_ns -= route.time_ns
            if not left_ns:
                break


def _with_function(path: tuple[int, ...], function: int, edges: dict[int, dict[int, int]]) -> tuple[int, ...]:
    """Return `path` with `function` inserted.

    The position is chosen to minimize the number of calls in the path that do not exist in the call graph.
    """
    for at, (caller, callee) in enumerate(pairwise(path), 1):
        if function in edges[caller] and callee in edges[function]:
            return (*path[:at], function, *path[at:])
    callers = [at for at, frame in enumerate(path) if function in edges[frame]]
    at = next((at for at in callers if path[at] in edges[function]), callers[0] if callers else 0)
    return (*path[: at + 1], function, *path[at:])
