"""A call graph with execution times, as written by profilers that record each function's callers but not
whole stacks.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, pairwise
from typing import NamedTuple

#: A function's figures may disagree by this much because files store seconds as floats.
ROUNDING_NS = 100


class CallEdge(NamedTuple):
    """An edge of the call graph: all calls from one caller to one callee."""

    calls: int
    total_ns: int  #: including callees


@dataclass(slots=True)
class FunctionStats:
    """One function of a call graph. Functions refer to each other by their index in a list."""

    calls: int = 0
    self_ns: int = 0
    total_ns: int = 0  #: time during which the function is on the stack; recursion counts once
    callers: dict[int, CallEdge] = field(default_factory=dict)


def components(functions: Sequence[FunctionStats]) -> Iterator[list[int]]:
    """Yield the strongly connected components, callers before callees.

    Uses an iterative version of the path-based strong component algorithm, following edges from callee to caller.
    """
    position: dict[int, int] = {}  # in `path`
    done: set[int] = set()
    path: list[int] = []
    boundaries: list[int] = []  # where the candidates for a component start in `path`
    pending = [(-1, iter(range(len(functions))))]
    while pending:
        function, callers = pending[-1]
        caller = next(callers, None)
        if caller is None:
            pending.pop()
            if pending and boundaries[-1] == position[function]:
                component = path[boundaries.pop() :]
                del path[position[function] :]
                done.update(component)
                yield component
        elif caller not in position:
            position[caller] = len(path)
            boundaries.append(len(path))
            path.append(caller)
            pending.append((caller, iter(functions[caller].callers)))
        elif caller not in done:
            while boundaries[-1] > position[caller]:
                boundaries.pop()


def apportion(total: int, weights: Sequence[int]) -> list[int]:
    """Split `total` into integers that are proportional to `weights`. If all weights are 0, split it evenly."""
    ends = list(accumulate(weights if any(weights) else [1] * len(weights), initial=0))
    return [total * end // ends[-1] - total * start // ends[-1] for start, end in pairwise(ends)]
