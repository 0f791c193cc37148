"""Sums the profiler's stacks by their innermost line of application code and their leaf, in bounded memory."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import lru_cache
from typing import Final, NamedTuple

from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.schemas import TRUNCATED
from phlareweb.cli.run_summary.own_code import own_lines
from phlareweb.common.line_costs.costs import CostKind, StackCost, runs_query
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

#: The sums of one program. Beyond this number, new ones lose their leaf, and beyond twice as many also their line.
MAX_SUMS: Final = 10_000


class _Position(NamedTuple):
    line: CallSite
    leaf: CallSite
    is_in_query: bool


_OVERFLOW: Final = _Position(NO_SITE, CallSite(*TRUNCATED), False)


class Quota:
    """Counts the entries of all tables of a program, which share one limit."""

    def __init__(self, limit: int = MAX_SUMS) -> None:
        self._limit, self._used = limit, 0

    def reserve(self, is_urgent: bool = False) -> bool:
        """Return whether a table may have one more entry. Urgent entries may use twice the limit."""
        has_room = self._used < self._limit * (1 + is_urgent)
        self._used += has_room
        return has_room


class _Sum:
    """The values of the stacks that have the same line and leaf, by their names."""

    __slots__ = ("_largest_value", "_stack", "values")

    def __init__(self) -> None:
        self.values: Counter[str] = Counter()
        self._stack: Stack = ()
        self._largest_value = 0

    def add(self, stack: Stack, values: Mapping[str, int]) -> None:
        self.values.update(values)
        if (value := max(values.values())) > self._largest_value:
            self._stack, self._largest_value = stack, value

    def largest(self) -> list[CallSite]:
        """Return the stack of the largest sample, leaf first."""
        return [CallSite(*frame) for frame in self._stack]


class StackSums:
    """Several named values, such as CPU time and the number of queries, by line and leaf."""

    def __init__(self, quota: Quota) -> None:
        self._quota = quota
        self._sums: dict[_Position, _Sum] = {}

    def add(self, stack: Stack, values: Mapping[str, int], packages: tuple[str, ...]) -> None:
        """Add a sample. ``packages`` are the installed packages that count as application code."""
        position = _position(stack, packages)
        if position not in self._sums and not self._quota.reserve():
            position, stack = position._replace(leaf=position.line), ()
            if position not in self._sums and not self._quota.reserve(is_urgent=True):
                position = _OVERFLOW
        if position not in self._sums:
            self._sums[position] = _Sum()
        self._sums[position].add(stack, values)

    def costs(self, name: str, kind: CostKind, divisor: float = 1.0) -> list[StackCost]:
        """Return the costs of one value, each divided by ``divisor``."""
        return [
            StackCost(line, leaf, kind, total.values[name] / divisor, is_in_query, total)
            for (line, leaf, is_in_query), total in self._sums.items()
            if total.values[name]
        ]


@lru_cache(maxsize=1024)
def _position(stack: Stack, packages: tuple[str, ...]) -> _Position:
    is_in_query = any(runs_query(file, function) for function, file, _ in stack)
    lines = own_lines(stack, packages)
    return _Position(lines[-1] if lines else NO_SITE, CallSite(*stack[0]) if stack else NO_SITE, is_in_query)
