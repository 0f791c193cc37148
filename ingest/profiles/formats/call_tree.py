"""Estimates stacks from a call graph, preserving each function's self time, total time and call count.

Time flows from callers to callees, one strongly connected component at a time. Time that reaches a function from
several stacks is divided proportionally among its self time and its callees. This is an estimate, because the graph
does not record which caller's time went where. All amounts are integers and are only ever split, so the sums stay
exact. Cycles are resolved by :mod:`ingest.profiles.formats.call_cycles`.

Threads, coroutines and hidden functions can cause graphs whose times do not add up. The times recorded for a function
then take precedence over the times recorded for its edges. Time that no callee accounts for goes to a `NOT_PROFILED`
child, and time that no caller accounts for starts a new stack.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from operator import itemgetter

from ingest.profiles.formats.call_cycles import CycleBudgets, CycleExit, CycleRoute, StepLimit, cycle_routes
from ingest.profiles.formats.call_graph import ROUNDING_NS, FunctionStats, apportion, components
from ingest.profiles.formats.errors import too_large
from ingest.profiles.formats.stack_tree import MAX_NODES

#: The parent of the outermost nodes.
NO_CALLER = -1
#: A pseudo-function for time that is neither the parent's self time nor that of a known callee.
NOT_PROFILED = -2
_SELF = -3

#: Amounts below this fraction of the whole profile are assigned to a single stack instead of being split
#: proportionally.
_RESOLUTION = 1 << 13
#: Step limit for all cycles of one file. A cycle of 3,000 functions, as in a pytest run, takes 3 million.
_MAX_STEPS = 20_000_000


@dataclass(slots=True)
class CallNode:
    """A node of the estimated call tree: one function, reached through one particular stack."""

    function: int
    parent: int  #: the index of an earlier node, or `NO_CALLER`
    calls: int = 0
    self_ns: int = 0


def estimate_tree(functions: Sequence[FunctionStats], max_splits: int) -> list[CallNode]:
    """Return the nodes of the estimated stacks, parents first. A function's total must be at least its self time.

    The result has about one stack per function and per edge. Dividing time proportionally among callers adds at most
    `max_splits` more stacks.
    """
    return _TreeBuilder(functions, max_splits).build()


def invented_ns(functions: Sequence[FunctionStats], nodes: Sequence[CallNode]) -> int:
    """Return the total time of the invented stacks. A stack is invented if one of its calls is not in the graph."""
    is_invented: list[bool] = []
    for node in nodes:
        if node.parent == NO_CALLER:
            is_invented.append(False)
        else:
            is_known = node.function == NOT_PROFILED or nodes[node.parent].function in functions[node.function].callers
            is_invented.append(is_invented[node.parent] or not is_known)
    return sum(node.self_ns for node, flag in zip(nodes, is_invented, strict=True) if flag)


class _TreeBuilder:
    def __init__(self, functions: Sequence[FunctionStats], max_splits: int) -> None:
        self._functions = functions
        self._splits_left = max_splits
        self._min_share_ns = max(sum(function.self_ns for function in functions) // _RESOLUTION, 1)
        self._steps = StepLimit(_MAX_STEPS)
        self._nodes: list[CallNode] = []
        self._children: dict[tuple[int, int], int] = {}
        #: For each function, its incoming time by calling node. Storing in a Counter would take several times as long.
        self._arrivals: dict[int, dict[int, int]] = defaultdict(partial(defaultdict, int))
        self._callees: list[dict[int, int]] = [{} for _ in functions]

    def build(self) -> list[CallNode]:
        ordered = list(components(self._functions))
        for component in ordered:
            self._collect_edges(component)
        for component in ordered:
            self._add_component(component)
        self._add_calls(function for component in ordered for function in component)
        return self._nodes

    def _collect_edges(self, component: list[int]) -> None:
        """Collect the edges whose callee is in the given strongly connected component, and index them by caller.

        The time on edges from outside the component is capped at the callee's total time.
        """
        members = set(component)
        for function in component:
            stats = self._functions[function]
            times = {caller: edge.total_ns for caller, edge in stats.callers.items() if caller != function}
            # With several threads, cProfile of Python 3.12 and later lists callers but loses their time.
            if (lost_ns := stats.total_ns - sum(times.values())) > ROUNDING_NS:
                for caller in [caller for caller, time_ns in times.items() if not time_ns]:
                    times[caller] = min(lost_ns, self._functions[caller].total_ns - self._functions[caller].self_ns)
            times |= _cap_times({caller: ns for caller, ns in times.items() if caller not in members}, stats.total_ns)
            for caller, time_ns in times.items():
                self._callees[caller][function] = time_ns

    def _add_component(self, component: list[int]) -> None:
        budgets = self._budgets(component)
        if len(component) == 1:
            routes = [CycleRoute(component[0], (component[0],), *exit_) for exit_ in budgets.exits.items()]
        else:
            routes = cycle_routes(budgets, self._steps)
        by_entry: dict[int, list[CycleRoute]] = defaultdict(list)
        for route in routes:
            if route.time_ns:
                by_entry[route.entry].append(route)
        for entry, its_routes in by_entry.items():
            for parent, route, time_ns in self._match(self._arrivals.pop(entry), its_routes):
                node, path, target = parent, route.path, route.exit.target
                self._steps.charge(len(path))
                for function in path:
                    node = self._child(node, function)
                if target == _SELF:
                    self._nodes[node].self_ns += time_ns
                elif target != NOT_PROFILED:
                    self._arrivals[target][node] += time_ns
                elif budgets.exits[route.exit] > ROUNDING_NS:
                    self._nodes[self._child(node, NOT_PROFILED)].self_ns += time_ns

    def _budgets(self, component: list[int]) -> CycleBudgets:
        """Return the time budgets of a strongly connected component.

        If the recorded times are inconsistent, the times that enter and leave the component are increased to make them
        consistent.
        """
        totals = {function: self._functions[function].total_ns for function in component}
        edges: dict[int, dict[int, int]] = {}
        exits: Counter[CycleExit] = Counter()
        exit_capacity, unexplained = dict(totals), dict(totals)
        for function in component:
            callees, self_ns = self._callees[function], self._functions[function].self_ns
            edges[function] = {callee: ns for callee, ns in callees.items() if callee in totals}
            leaving = _cap_times(
                {callee: ns for callee, ns in callees.items() if callee not in totals}, totals[function] - self_ns
            )
            leaving |= {_SELF: self_ns, NOT_PROFILED: max(totals[function] - self_ns - sum(callees.values()), 0)}
            exits.update({CycleExit(function, target): time_ns for target, time_ns in leaving.items()})
            exit_capacity[function] -= sum(leaving.values())
            for callee, time_ns in edges[function].items():
                unexplained[callee] -= time_ns
        entries = Counter({function: sum(self._arrivals[function].values()) for function in component})
        whole_ns = max(exits.total(), entries.total(), *totals.values())
        largest_first = sorted(component, key=lambda function: -totals[function])
        for function, time_ns in _fill(
            whole_ns - exits.total(), ((member, exit_capacity[member]) for member in largest_first)
        ):
            exits[CycleExit(function, NOT_PROFILED)] += time_ns
        roots = sorted(largest_first, key=lambda function: not self._uncounted_calls(function))
        for ceilings in (unexplained, totals):
            capacities = [(function, ceilings[function] - entries[function]) for function in roots]
            for function, time_ns in _fill(whole_ns - entries.total(), capacities):
                entries[function] += time_ns
                arrivals = self._arrivals[function]
                is_rounding = arrivals and time_ns <= ROUNDING_NS
                arrivals[max(arrivals, key=arrivals.__getitem__) if is_rounding else NO_CALLER] += time_ns
        callers = {function: self._functions[function].callers.keys() & totals.keys() for function in component}
        return CycleBudgets(totals, entries, exits, edges, callers)

    def _match(self, arrivals: dict[int, int], routes: list[CycleRoute]) -> Iterator[tuple[int, CycleRoute, int]]:
        """Distribute each calling node's time among the routes through a strongly connected component.

        The times in ``arrivals`` must add up to the total time of the routes. Large amounts are divided proportionally.
        The remainders are matched to routes in order of size, so that few additional stacks are created.
        """
        largest_first = sorted(arrivals.items(), key=itemgetter(1), reverse=True)
        if len(routes) == 1:
            yield from ((node, routes[0], time_ns) for node, time_ns in largest_first if time_ns)
            return
        whole_ns = sum(arrivals.values())
        routes = sorted(routes, key=lambda route: -route.time_ns)
        open_ns = [route.time_ns for route in routes]
        remainders = []
        for node, arrived_ns in largest_first:
            left_ns = arrived_ns
            for at, route in enumerate(routes if len(arrivals) > 1 else ()):
                share_ns = arrived_ns * route.time_ns // whole_ns
                if share_ns < self._min_share_ns or self._splits_left <= 0:
                    break
                self._splits_left -= 1
                left_ns -= share_ns
                open_ns[at] -= share_ns
                yield node, route, share_ns
            remainders.append((node, left_ns))
        # Pair the remainders of large callers with small routes, and the remainders of small callers with large routes.
        at = len(routes) - 1
        for node, left_ns in remainders:
            while left_ns:
                while not open_ns[at]:
                    at -= 1
                share_ns = min(left_ns, open_ns[at])
                left_ns -= share_ns
                open_ns[at] -= share_ns
                yield node, routes[at], share_ns

    def _add_calls(self, callers_first: Iterable[int]) -> None:
        """Distribute each function's call count over its nodes.

        The count is first divided among the callers according to the call graph. Each caller's part is then divided
        among its stacks in proportion to self time.
        """
        nodes_of: dict[int, list[int]] = defaultdict(list)
        for index, node in enumerate(self._nodes):
            nodes_of[node.function].append(index)
        for function in callers_first:
            stats = self._functions[function]
            calls = {caller: edge.calls for caller, edge in stats.callers.items() if caller != function}
            if not nodes_of[function]:  # it took no time
                parents = (
                    nodes_of[caller][0] for caller in sorted(calls, key=calls.__getitem__)[::-1] if nodes_of[caller]
                )
                nodes_of[function].append(self._child(next(parents, NO_CALLER), function))
            nodes = [self._nodes[index] for index in nodes_of[function]]
            by_caller: dict[int, list[CallNode]] = defaultdict(list)
            for node in [node for node in nodes if node.self_ns] or nodes:
                by_caller[NO_CALLER if node.parent == NO_CALLER else self._nodes[node.parent].function].append(node)
            calls[NO_CALLER] = self._uncounted_calls(function)
            shares = apportion(stats.calls, [calls.get(caller, 0) for caller in by_caller])
            for group, share in zip(by_caller.values(), shares, strict=True):
                for node, count in zip(group, apportion(share, [node.self_ns for node in group]), strict=True):
                    node.calls = count

    def _uncounted_calls(self, function: int) -> int:
        """Return how often a function was called from outside the graph."""
        stats = self._functions[function]
        return max(stats.calls - sum(edge.calls for edge in stats.callers.values()), 0)

    def _child(self, parent: int, function: int) -> int:
        index = self._children.setdefault((parent, function), len(self._nodes))
        if index == len(self._nodes):
            if index == MAX_NODES:
                raise too_large(f"the estimated call tree has more than {MAX_NODES} nodes")
            self._nodes.append(CallNode(function, parent))
        return index


def _cap_times(times: dict[int, int], limit_ns: int) -> dict[int, int]:
    """Return `times`, scaled down if their sum exceeds `limit_ns`."""
    if sum(times.values()) <= limit_ns:
        return times
    return dict(zip(times, apportion(limit_ns, list(times.values())), strict=True))


def _fill(amount: int, capacities: Iterable[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Distribute `amount` over the keys in order, filling each key up to its capacity. Yield the amount for
    each key.
    """
    for key, capacity in capacities:
        if (taken := min(amount, capacity)) > 0:
            amount -= taken
            yield key, taken
