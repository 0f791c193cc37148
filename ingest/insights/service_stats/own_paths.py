"""Sums a table's costs by all lines of application code on their stacks: for inclusive times, and for handlers."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from typing import Final

import numpy as np

from ingest.insights.service_stats.line_table import SourceIndex, line_rows
from ingest.insights.service_stats.stack_costs import ProfileStacks, weighted_stacks
from ingest.profiles.stacks.site_nodes import node_sites
from ingest.profiles.stacks.weighted_stacks import WeightedStacks
from phlareweb.common.line_costs.costs import CostKind, StackCost, mean_sample_value
from phlareweb.common.line_costs.handlers import handler_shares
from phlareweb.common.line_costs.rows import LineRow, paired_rows
from phlareweb.common.profiles.call_sites import CallSite

_Path = tuple[CallSite, ...]

#: A line is listed if the application code that it calls has this share of the duration.
_MIN_SHARE: Final = 0.05
#: A line only passes its caller's time on if the call between them has this share of the time of both.
_PASS_THROUGH_SHARE: Final = 0.9
_MAX_LINES: Final = 8


class OwnPaths:
    """The mean duration of some calls by their lines of application code, outermost first."""

    def __init__(self, costs: Sequence[StackCost]) -> None:
        """``costs`` is a ``CallBreakdown`` of stored profiles."""
        additive = [cost for cost in costs if cost.kind.is_additive]
        self._duration = sum(cost.value for cost in additive)
        self._sample_value = mean_sample_value(additive)
        self._values: defaultdict[_Path, float] = defaultdict(float)
        self._origins: dict[_Path, ProfileStacks] = {}
        profiles = {
            cost.origin.stacks.index: cost.origin.profile for cost in costs if isinstance(cost.origin, ProfileStacks)
        }
        for stacks in weighted_stacks(_without_overlap(additive)):
            for path, stack in _by_own_node(stacks):
                self._values[path] += stack.total
                self._origins[path] = ProfileStacks(profiles[stacks.index], stack)

    def inclusive_costs(self) -> list[StackCost]:
        """Return the time of each line with all that it calls. Recursion counts once."""
        totals: defaultdict[CallSite, float] = defaultdict(float)
        origins: dict[CallSite, ProfileStacks] = {}
        for path, value in sorted(self._values.items(), key=lambda item: item[1]):
            for line in set(path):
                totals[line] += value
                origins[line] = self._origins[path]
        return [
            StackCost(line, line, CostKind.OTHER, value, origin=origins[line], sample_value=self._sample_value)
            for line, value in totals.items()
        ]

    def large_callers(self) -> set[CallSite]:
        """Return the lines that spend much in other application code. Of a chain of them, only the outermost counts."""
        totals = {cost.line: cost.value for cost in self.inclusive_costs()}
        in_callees: defaultdict[CallSite, float] = defaultdict(float)
        calls: defaultdict[tuple[CallSite, CallSite], float] = defaultdict(float)
        for path, value in self._values.items():
            lines = tuple(dict.fromkeys(path))
            for caller, callee in pairwise(lines):
                in_callees[caller] += value
                calls[caller, callee] += value
        passing = {
            callee
            for (caller, callee), value in calls.items()
            if value >= _PASS_THROUGH_SHARE * max(totals[caller], totals[callee])
        }
        return {line for line, value in in_callees.items() if value >= _MIN_SHARE * self._duration} - passing

    def handler_shares(self) -> list[StackCost]:
        """See :func:`handler_shares`."""
        return handler_shares(self._values, self._duration, self._sample_value)


def inclusive_rows(now: OwnPaths, before: OwnPaths) -> list[LineRow]:
    """Return the large callers of either side, each with all that it calls. They overlap, and do not add up."""
    sides = now.inclusive_costs(), before.inclusive_costs()
    callers = now.large_callers(), before.large_callers()
    # The other lines of their functions take part in the pairing, because a line may be large on one side only.
    functions = {line.function for lines in callers for line in lines}
    new, old = ([cost for cost in costs if cost.line.function in functions] for costs in sides)
    rows = paired_rows(new, old, True, SourceIndex, max_rows=len(new) + len(old))
    listed = [
        row for row in rows if any(side.costs and side.site in lines for side, lines in zip(row, callers, strict=True))
    ]
    return sorted(listed, key=lambda row: -max(side.total for side in row))[:_MAX_LINES]


def handler_rows(paths: OwnPaths) -> list[LineRow]:
    """Return the handlers of requests without a route, with their shares of the duration.

    There is no baseline, because a share follows the traffic.
    """
    return line_rows(paths.handler_shares(), [], own_only=True)


def _without_overlap(costs: Sequence[StackCost]) -> list[StackCost]:
    """Reduce the costs with stacks by the overlap that has their line and leaf."""
    gross: defaultdict[tuple[CallSite, CallSite], float] = defaultdict(float)
    net: defaultdict[tuple[CallSite, CallSite], float] = defaultdict(float)
    for cost in costs:
        gross[cost.line, cost.leaf] += max(cost.value, 0.0)
        net[cost.line, cost.leaf] += cost.value
    return [cost.times(net[cost[:2]] / gross[cost[:2]]) for cost in costs if cost.value > 0]


def _by_own_node(stacks: WeightedStacks) -> Iterator[tuple[_Path, WeightedStacks]]:
    """Yield the path of each innermost node of application code, and that node's stack with the sum of its values."""
    index = stacks.index
    totals = np.bincount(index.own[stacks.leaves], stacks.values, index.symbols.node_count)
    nodes = np.unique(index.own[index.own > 0])
    lines = dict(zip(nodes.tolist(), (site.statement for site in node_sites(index.symbols, nodes)), strict=True))
    callers = dict(zip(nodes.tolist(), index.own[index.symbols.node_parent[nodes]].tolist(), strict=True))
    for innermost in nodes[totals[nodes] > 0].tolist():
        path, node = [], innermost
        while node:
            path.append(lines[node])
            node = callers[node]
        stack = WeightedStacks(index, np.array([innermost]), np.array([totals[innermost]], np.float64))
        yield tuple(line for line, _ in groupby(reversed(path))), stack
