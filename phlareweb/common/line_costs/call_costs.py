"""Combines all that was measured and sampled of some calls into the costs of their mean."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from phlareweb.common.line_costs.breakdown import split_duration, with_compiled_queries
from phlareweb.common.line_costs.costs import StackCost
from phlareweb.common.line_costs.wait_reasons import StateFractions, with_outgoing_waits, with_wait_reasons


class CallBreakdown(NamedTuple):
    """The costs of the mean of some calls, in nanoseconds."""

    calls: int
    costs: list[StackCost]
    driver_cpu_ns: float = 0.0  #: CPU time inside queries, which ``costs`` has as SQL time


class CallCosts(NamedTuple):
    """The profiles of some calls, each divided by the number of calls."""

    wall: Sequence[StackCost]
    cpu: Sequence[StackCost]
    sql: Sequence[StackCost]
    queries: Sequence[StackCost]
    outgoing: Sequence[StackCost]  #: the numbers, times and errors
    states: StateFractions
    meanwhile: Sequence[StackCost] = ()

    def breakdown(self, calls: int, mean_ns: float) -> CallBreakdown:
        """Split the mean duration into CPU time, SQL time and the kinds of waiting."""
        wall, sql = self.wall, self.sql
        cpu = with_compiled_queries(self.cpu, sql, wall)
        driver_cpu_ns = sum(cost.value for cost in cpu if cost.is_in_query and sql)
        costs = split_duration(mean_ns, with_wait_reasons(wall, self.states), cpu, sql)
        if self.outgoing:
            costs = [*with_outgoing_waits(costs, self.outgoing), *self.outgoing]
        return CallBreakdown(calls, [*costs, *self.queries, *self.meanwhile], driver_cpu_ns)
