"""Sums some stacks of a profile by the library functions below their application code, and by the callers above it."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, StackProfile, Symbols
from ingest.profiles.stacks.site_nodes import nearest_boundaries, node_sites
from phlareweb.common.profiles.call_sites import CallSite, FunctionKey, function_key

#: Markers, statements, generated code, the import machinery and the profiler explain nothing.
_NO_FUNCTION_FILE: Final = re.compile(r"$|<(?!frozen (?!importlib))|.*/phlareweb/agent/")
_MAX_CALLERS: Final = 8


class FunctionTotal(NamedTuple):
    """The value of a function and its callees."""

    value: float
    depth: float  #: of its outermost frame below the application code, as a mean over its stacks
    file: str  #: as recorded


class StackIndex:
    """What sums over a profile's stacks need to know of its nodes. The symbols must still have locations."""

    def __init__(self, symbols: Symbols, more_packages: frozenset[str] = frozenset()) -> None:
        self.symbols = symbols
        self.own, self.boundaries = nearest_boundaries(symbols, more_packages)

    @cached_property
    def functions(self) -> tuple[I64, list[tuple[FunctionKey, str]]]:
        """Each node's index into a list of keys with their files, or -1. A comprehension counts as its function."""
        _, first, inverse = np.unique(self.symbols.node_location[1:], return_index=True, return_inverse=True)
        numbers: dict[FunctionKey, tuple[int, str]] = {}
        of_location = []
        for name, file, _ in node_sites(self.symbols, first + 1):
            key = function_key(name.partition(".<locals>.<")[0], file)
            is_function = not _NO_FUNCTION_FILE.match(file)
            of_location.append(numbers.setdefault(key, (len(numbers), file))[0] if is_function else -1)
        of_node = np.append(-1, np.array(of_location, np.int64)[inverse])
        return of_node, [(key, file) for key, (_, file) in numbers.items()]

    def callers(self, own_nodes: I64) -> list[tuple[CallSite, ...]]:
        """Return the lines of application code that lead to each of some nodes of application code, nearest first."""
        levels: list[list[CallSite]] = []
        nodes = own_nodes
        while len(levels) < _MAX_CALLERS and (nodes := self.own[self.symbols.node_parent[nodes]]).any():
            levels.append(node_sites(self.symbols, nodes))
        chains = zip(*levels, strict=True) if levels else [()] * len(own_nodes)
        return [tuple(site for site in chain if site.function) for chain in chains]


class WeightedStacks(msgspec.Struct, frozen=True):
    """Some stacks of one profile, each with a value."""

    index: StackIndex
    leaves: I64
    values: NDArray[np.float64]

    @classmethod
    def of(cls, profile: StackProfile, divisor: float, more_packages: frozenset[str] = frozenset()) -> WeightedStacks:
        """Return all stacks of a profile, with their values divided by ``divisor``."""
        leaves = np.flatnonzero(profile.node_self)
        return cls(StackIndex(profile.symbols, more_packages), leaves, profile.node_self[leaves] / divisor)

    @property
    def total(self) -> float:
        """The sum of the values."""
        return float(self.values.sum())

    def at(self, is_wanted: Callable[[CallSite], bool]) -> WeightedStacks:
        """Return the stacks whose innermost line of application code, or ``NO_SITE``, is wanted."""
        own, inverse = np.unique(self.index.own[self.leaves], return_inverse=True)
        mask = np.array(list(map(is_wanted, node_sites(self.index.symbols, own))), np.bool_)[inverse]
        return WeightedStacks(self.index, self.leaves[mask], self.values[mask])

    def without_profiler(self) -> WeightedStacks:
        """Return the stacks that do not end in the profiler's own code."""
        mask = np.array([not leaf.is_in_profiler for leaf in node_sites(self.index.symbols, self.leaves)], np.bool_)
        return WeightedStacks(self.index, self.leaves[mask], self.values[mask])

    def through(self, key: FunctionKey) -> WeightedStacks:
        """Return the stacks that have a library function below their application code."""
        stacks, functions, _ = _outermost_frames(self)
        chosen = stacks[np.array([other == key for other, _ in self.index.functions[1]], np.bool_)[functions]]
        return WeightedStacks(self.index, self.leaves[chosen], self.values[chosen])


def function_totals(parts: Iterable[WeightedStacks]) -> dict[FunctionKey, FunctionTotal]:
    """Return the totals of the library functions between each stack's leaf and its application code or dispatcher."""
    totals: dict[FunctionKey, FunctionTotal] = {}
    for part in parts:
        keys = part.index.functions[1]
        stacks, functions, depths = _outermost_frames(part)
        values = np.bincount(functions, part.values[stacks], len(keys))
        depth_sums = np.bincount(functions, part.values[stacks] * depths, len(keys))
        for function in np.flatnonzero(values > 0).tolist():
            key, file = keys[function]
            value, depth, _ = totals.get(key, (0.0, 0.0, ""))
            total = value + float(values[function])
            totals[key] = FunctionTotal(total, (value * depth + float(depth_sums[function])) / total, file)
    return totals


def caller_totals(parts: Iterable[WeightedStacks]) -> dict[tuple[CallSite, ...], float]:
    """Return the values by the application code that leads to each stack's innermost line of it, nearest first."""
    totals: dict[tuple[CallSite, ...], float] = defaultdict(float)
    for part in parts:
        own, inverse = np.unique(part.index.own[part.leaves], return_inverse=True)
        columns = (
            node_sites(part.index.symbols, own),
            part.index.callers(own),
            np.bincount(inverse, part.values).tolist(),
        )
        for site, callers, value in zip(*columns, strict=True):
            if site != site.statement:  # a comprehension or lambda is not called from its own line, but a part of it
                callers = tuple(caller for caller in callers if caller.statement != site.statement)
            totals[callers] += value
    return totals


def _outermost_frames(part: WeightedStacks) -> tuple[I64, I64, I64]:
    """Return the stack, function and depth of each library frame. A recursive function counts once per stack."""
    (function_of, keys), parents = part.index.functions, part.index.symbols.node_parent
    stacks, nodes, ends = np.arange(len(part.leaves)), part.leaves, part.index.boundaries[part.leaves]
    lengths, levels = np.zeros(len(stacks), np.int64), [np.zeros((3, 0), np.int64)]
    while (is_inside := nodes != ends[stacks]).any():
        stacks, nodes = stacks[is_inside], nodes[is_inside]
        levels.append(np.stack((stacks, function_of[nodes], lengths[stacks])))
        lengths[stacks] += 1
        nodes = parents[nodes].astype(np.int64)
    frames = np.concatenate(levels[::-1], axis=1)
    stacks, functions, heights = frames[:, frames[1] >= 0]
    outermost = np.unique(stacks * len(keys) + functions, return_index=True)[1]
    return stacks[outermost], functions[outermost], (lengths[stacks] - heights)[outermost]
