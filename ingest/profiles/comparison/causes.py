"""Separates the functions that caused a change from the functions that changed only as a side effect.

A function's share is its fraction of the profile's total. When one function grows, the shares of its callers grow too,
and the shares of all other functions shrink. Values are therefore first normalized to the unchanged code. A function
that has grown even after normalization is a cause in three cases. It is new under an existing caller; or its callees do
not explain its growth; or it is called more often, so that its own code and its callees grew evenly.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.flamegraph.cut_tree import cut_tree
from ingest.profiles.stacks.columns import I64, StackProfile
from ingest.profiles.stacks.projection import by_name
from ingest.profiles.stacks.symbols import SymbolStore

F64 = NDArray[np.float64]

#: Marks the lambdas and comprehensions of a Python function. Callers are reported by the enclosing function's name.
_UNNAMED: Final = ".<locals>.<"
#: Maximum number of nodes analysed. Enough for stacks of any depth down to a thousandth of a profile.
_MAX_NODES: Final = 8192
#: Each side's values are scaled to this total.
_PARTS: Final = 10**9
#: Cap on one function's weight, as a share, when estimating the unchanged code. That function may be the one that
#: changed.
_MAX_WEIGHT: Final = 0.02
#: A function below this share counts as absent. A few samples may come from a warm-up or from the previous release.
ABSENT: Final = 0.001
#: Changes below this fraction of the largest are not reported as causes, because the workload always varies slightly.
_MINOR: Final = 0.2
#: A function must account for this fraction of a growth to be its cause.
_MOSTLY: Final = 0.5
#: A function counts as called more often if its parts deviate from even growth by less than this fraction of the
#: growth.
_EVENLY: Final = 0.25
#: A function has a context if at least this fraction of its value comes from one caller.
_MOST_CALLS: Final = 0.8
#: A function with this fraction of its value in one callee only passes on that callee's growth.
_ONE_PART: Final = 0.9


@dataclass(frozen=True, slots=True)
class Calls:
    """Two profiles merged into one call tree of N nodes and F functions. Values are shares of each side's total."""

    names: list[str]
    parents: I64  #: int64[N], parents first; 0 is the root
    functions: I64  #: int64[N], index into ``names``; F for the root and for truncated nodes
    totals: F64  #: float64[2, N], before and after
    is_outermost: NDArray[np.bool_]  #: the node has a function, and no ancestor has the same one

    def of_functions(self, values: F64) -> F64:
        """Sum per-node values by function, into float64[F]. For a recursive function, only the outermost
        frame counts.
        """
        outermost = self.is_outermost
        return _sums(self.functions[outermost], values[outermost], len(self.names))

    def callers(self, function: int, side: int) -> list[str]:
        """Return the callers of a function in one of the two profiles, sorted by descending contribution."""
        nodes = np.flatnonzero(self.is_outermost & (self.functions == function) & (self.totals[side] > 0))
        above = self.functions[self.parents[nodes]]
        sums = _sums(above, self.totals[side, nodes], len(self.names))
        found = (self.names[at] for at in np.argsort(-sums, kind="stable").tolist() if sums[at] > 0)
        return list(dict.fromkeys(name.partition(_UNNAMED)[0] or name for name in found))


def calls_of(left: StackProfile, right: StackProfile) -> Calls:
    """Merge two non-empty profiles into one tree."""
    left, right = by_name(left), by_name(right)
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
    return Calls(names, parents, functions, tree.totals / _PARTS, is_outermost)


def contexts(calls: Calls) -> dict[str, str]:
    """Map each function to its context, which is the caller that the function's cost is compared with.

    The context is found by following each function's main caller upwards, until a caller also does other work.
    Functions without such a caller are omitted.
    """
    count = len(calls.names)
    nodes = np.flatnonzero(calls.is_outermost)
    cost = calls.totals.sum(axis=0)
    key = calls.functions[nodes] * (count + 1) + calls.functions[calls.parents[nodes]]
    edges, inverse = np.unique(key, return_inverse=True)
    weight = np.bincount(inverse, cost[nodes])
    function, caller = np.divmod(edges, count + 1)
    whole = calls.of_functions(cost)
    mostly = weight >= _MOST_CALLS * whole[function]
    above = np.full(count + 1, count)
    above[function[mostly]] = caller[mostly]
    found = {}
    for at in range(count):
        context, steps = above[at], 0
        while context != count and whole[at] > _ONE_PART * whole[context] and steps < count:
            context, steps = above[context], steps + 1
        if context not in (count, at):
            found[calls.names[at]] = calls.names[context]
    return found


def causes(calls: Calls, certain: Collection[str], smallest_change: float) -> tuple[set[str], set[str]]:
    """Return the functions that caused a change, as (grown, shrunk).

    The candidates are in ``certain``, the functions whose change is statistically significant.
    """
    scale = _unchanged_scale(calls)
    before, after = calls.totals
    change = np.abs(calls.of_functions(after - before * scale))
    least = _MINOR * float(change.max(initial=0.0))
    grew = _grown(calls, (before * scale, after), _new(calls, 0), certain, max(smallest_change, least))
    shrank = _grown(calls, (after / scale, before), _new(calls, 1), certain, max(smallest_change, least / scale))
    return grew, shrank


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


def _own(calls: Calls, totals: F64) -> F64:
    """Return the self value of each node."""
    below = np.bincount(calls.parents[1:], totals[1:], len(totals))
    own: F64 = np.maximum(totals - below, 0.0)
    return own


def _unchanged_scale(calls: Calls) -> float:
    """Return the factor by which the share of unchanged code differs between the two profiles.

    The factor is estimated as the weighted median of the after/before ratios of all functions.
    """
    before, after = (_sums(calls.functions, _own(calls, totals), len(calls.names)) for totals in calls.totals)
    both = (before > 0) & (after > 0)
    if not both.any():
        return 1.0
    ratio, weight = after[both] / before[both], np.minimum(before[both], _MAX_WEIGHT)
    order = np.argsort(ratio)
    so_far = np.cumsum(weight[order])
    return float(ratio[order][np.searchsorted(so_far, so_far[-1] / 2)])


def _new(calls: Calls, side: int) -> NDArray[np.bool_]:
    """Return a bool[F] mask of the functions that are absent, or nearly absent, on ``side``.

    There is one exception: a nearly absent function is not marked if, on the other side, almost all of its value comes
    from a completely new callee. Such a function is not new. It was cheap and rarely sampled, and now calls something
    expensive.
    """
    was, now = (calls.of_functions(calls.totals[at]) for at in (side, 1 - side))
    is_new = was < ABSENT
    for at in np.flatnonzero(is_new & (was > 0) & (now >= ABSENT)).tolist():
        inside = np.flatnonzero(_below(calls.parents, calls.functions == at) & calls.is_outermost)
        parts = _sums(calls.functions[inside], calls.totals[1 - side, inside], len(calls.names))
        is_new[at] = parts[was == 0].max(initial=0.0) < _ONE_PART * now[at]
    return is_new


def _grown(
    calls: Calls, totals: tuple[F64, F64], is_new: NDArray[np.bool_], certain: Collection[str], smallest_change: float
) -> set[str]:
    """Return the functions that caused growth, as opposed to those that grew because a caller or callee did."""
    before, after = totals
    growth = after - before
    of_function = calls.of_functions(growth)
    known = set(certain)
    found = [
        at for at in np.argsort(-of_function, kind="stable").tolist()
        if of_function[at] >= smallest_change and calls.names[at] in known
    ]  # fmt: skip
    chosen: set[str] = set()
    is_cause = np.zeros(len(growth), np.bool_)  # outermost frames of causes
    explained = is_cause.copy()  # those frames and their descendants
    for at in found:
        mine = calls.functions == at
        below = _below(calls.parents, mine)
        left = growth[mine & calls.is_outermost & ~explained].sum() - growth[below & is_cause & ~mine].sum()
        if left >= _MOSTLY * of_function[at] and (is_new[at] or _grew_itself(calls, at, before, after)):
            chosen.add(calls.names[at])
            is_cause |= mine & calls.is_outermost
            explained |= below
    return chosen


def _grew_itself(calls: Calls, function: int, before: F64, after: F64) -> bool:
    """Return whether a function's growth is mostly in its own code, or is spread evenly over its own code and its
    callees.
    """
    mine = calls.functions == function
    inside = np.flatnonzero(mine[calls.parents] & ~mine)
    called = calls.functions[inside]
    parts = [
        np.append(_sums(called, values[inside], len(calls.names)), _own(calls, values)[mine].sum())
        for values in (before, after)
    ]
    growth = parts[1] - parts[0]
    whole = growth.sum()
    if growth[-1] >= _MOSTLY * whole:
        return True
    uneven = np.abs(parts[1] - parts[0] * parts[1].sum() / parts[0].sum()).sum()
    return bool(uneven < _EVENLY * whole and parts[1].max() < _ONE_PART * parts[1].sum())


def _below(parents: I64, chosen: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return a mask of the chosen nodes and their descendants."""
    found = chosen.copy()
    above = parents.copy()
    while above.any():  # pointer jumping: each iteration looks twice as far up
        found |= found[above]
        above = above[above]
    return found
