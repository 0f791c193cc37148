"""Merges the two profiles of a comparison into one call tree, whose values are shares of each profile's total."""

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.alignment import aligned
from ingest.insights.releases.analysis.thresholds import PASS_THROUGH_FRACTION
from ingest.profiles.flamegraph.cut_tree import cut_tree
from ingest.profiles.stacks.columns import I64, StackProfile
from ingest.profiles.stacks.projection import by_name
from ingest.profiles.stacks.symbols import SymbolStore

#: Marks the lambdas and comprehensions of a Python function. Callers are reported by the enclosing function's name.
_UNNAMED: Final = ".<locals>.<"
#: Maximum number of nodes analysed. Enough for stacks of any depth down to a thousandth of a profile.
_MAX_NODES: Final = 8192
#: Each side's values are scaled to this total.
_PARTS: Final = 10**9


@dataclass(frozen=True, slots=True)
class SharedTree:
    """Two profiles merged into one call tree of N nodes and F functions. Values are shares of each side's total."""

    names: list[str]
    parents: I64  #: int64[N], parents first; 0 is the root
    functions: I64  #: int64[N], index into ``names``; F for the root and for truncated nodes
    totals: F64  #: float64[2, N], before and after
    is_outermost: NDArray[np.bool_]  #: the node has a function, and no ancestor has the same one

    def of_functions(self, values: F64) -> F64:
        """Sum per-node values by function, into float64[F]. Only the outermost frame of a recursion counts."""
        return self.by_function(np.flatnonzero(self.is_outermost), values)

    def by_function(self, nodes: I64, values: F64) -> F64:
        """Sum the values of ``nodes`` by function, into float64[F]."""
        return _sums(self.functions[nodes], values[nodes], len(self.names))

    def own(self, totals: F64) -> F64:
        """Return the self value of each node, given the totals."""
        own: F64 = np.maximum(totals - np.bincount(self.parents[1:], totals[1:], len(totals)), 0.0)
        return own

    def below(self, chosen: NDArray[np.bool_]) -> NDArray[np.bool_]:
        """Return a mask of the chosen nodes and their descendants."""
        found = chosen.copy()
        above = self.parents.copy()
        while above.any():  # pointer jumping: each iteration looks twice as far up
            found |= found[above]
            above = above[above]
        return found

    def contexts(self) -> I64:
        """Return each node's *context*: its nearest ancestor that does significant work besides calling this node.

        If there is no such ancestor, the context is the root.
        """
        cost = self.totals.sum(axis=0)
        above = self.parents.copy()
        while (passes_on := (above != 0) & (cost > PASS_THROUGH_FRACTION * cost[above])).any():
            above[passes_on] = self.parents[above[passes_on]]
        return above

    def callers(self, function: int, side: int) -> list[str]:
        """Return the callers of a function in one of the two profiles, sorted by descending contribution."""
        nodes = np.flatnonzero(self.is_outermost & (self.functions == function) & (self.totals[side] > 0))
        above = self.functions[self.parents[nodes]]
        sums = _sums(above, self.totals[side, nodes], len(self.names))
        found = (self.names[at] for at in np.argsort(-sums, kind="stable").tolist() if sums[at] > 0)
        return list(dict.fromkeys(name.partition(_UNNAMED)[0] or name for name in found))


def shared_tree(left: StackProfile, right: StackProfile) -> SharedTree:
    """Merge two non-empty profiles into one tree."""
    left, right = aligned(by_name(left), by_name(right))
    store = SymbolStore(like=left.symbols)
    nodes = store.merge(left.symbols), store.merge(right.symbols)
    symbols = store.columns()
    values = np.zeros((2, symbols.node_count), np.int64)
    for side, profile in enumerate((left, right)):
        values[side, nodes[side]] = profile.node_self / profile.node_self.sum() * _PARTS
    tree = cut_tree(symbols, values, _MAX_NODES, keep_other=False)
    names = [name.decode("utf-8", "replace") for name in tree.names]
    parents, functions = tree.parents.astype(np.int64), tree.node_names.astype(np.int64)
    functions[functions == tree.other] = len(names)  # a truncated node represents many functions
    functions[0] = len(names)
    is_outermost = _outermost(parents, functions) & (functions < len(names))
    return SharedTree(names, parents, functions, tree.totals / _PARTS, is_outermost)


def _outermost(parents: I64, functions: I64) -> NDArray[np.bool_]:
    found = np.ones(len(parents), np.bool_)
    above = parents.copy()
    while above.any():
        found &= (above == 0) | (functions[above] != functions)
        above = parents[above]
    return found


def _sums(functions: I64, values: F64, count: int) -> F64:
    """Sum the values by function into float64[count], excluding the root."""
    return np.bincount(functions, values, count + 1)[:-1].astype(np.float64)
