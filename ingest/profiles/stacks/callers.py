"""Computes the callers and callees of one function from the stacks that contain it.

Each sample counts once. For a recursive function, the caller is taken from its outermost frame and the callee from its
innermost frame. The callers therefore add up to the function's total. The callees plus the self value also add up to
the total, and this self value is the same as in the table of top functions.
"""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32, StackProfile
from ingest.profiles.stacks.projection import by_name, function_names
from ingest.profiles.stacks.projection_kernels import node_totals

#: Sentinel for "no node" and "no name".
_NONE = -1


@dataclass(frozen=True, slots=True)
class CallersAndCallees:
    """The callers and callees of a function, largest first. Values are in the profile's unit."""

    own: int  #: self value
    total: int
    callers: list[tuple[str, int]]  #: an empty name means the root
    callees: list[tuple[str, int]]
    path: list[str]  #: the stack of the function's largest frame, from the root to the function


def callers_and_callees(profile: StackProfile, function: str) -> CallersAndCallees | None:
    """Return the callers and callees of a function, or None if its total is zero."""
    profile = by_name(profile)
    symbols, values = profile.symbols, profile.node_self
    names = function_names(symbols)
    if function not in names:
        return None
    parents, node_names = symbols.node_parent.astype(np.int64), symbols.node_location.astype(np.int64)
    node_names[0] = _NONE
    is_it = node_names == names.index(function)
    inner = nearest(symbols.node_parent, is_it)
    outer = is_it & (inner[parents] == _NONE)
    outer_of = nearest(symbols.node_parent, outer)
    total = int(values[outer_of != _NONE].sum())
    if not total:
        return None
    # The callee of a stack is the child of the function's innermost frame on the path to the leaf.
    below = nearest(symbols.node_parent, is_it | (~is_it & is_it[parents]))
    called = np.where(inner == _NONE, _NONE, below)
    is_called = (called != _NONE) & ~is_it[called]
    callers = _sums(node_names[parents[outer_of[outer_of != _NONE]]], values[outer_of != _NONE])
    callees = _sums(node_names[called[is_called]], values[is_called])
    totals = np.where(outer, node_totals(symbols.node_parent, values), 0)
    return CallersAndCallees(
        int(values[is_it].sum()),
        total,
        [("" if name == _NONE else names[name], value) for name, value in callers],
        [(names[name], value) for name, value in callees],
        _path(parents, node_names, names, int(totals.argmax())),
    )


def nearest(parents: U32, marked: NDArray[np.bool_]) -> I64:
    """Return int64[N]: each node's nearest marked ancestor (or the node itself if it is marked), or -1.

    The root must be unmarked. Uses pointer jumping, so the number of iterations is logarithmic in the depth.
    """
    found: I64 = np.where(marked, np.arange(len(parents)), parents.astype(np.int64))
    found[0] = 0
    while not np.array_equal(further := found[found], found):
        found = further
    return np.where(marked[found], found, _NONE)


def _sums(keys: I64, values: I64) -> list[tuple[int, int]]:
    """Return each key with the sum of its values, largest first. Zero sums are omitted."""
    distinct, inverse = np.unique(keys, return_inverse=True)
    sums = np.zeros(len(distinct), np.int64)
    np.add.at(sums, inverse, values)
    rows = [row for row in zip(distinct.tolist(), sums.tolist(), strict=True) if row[1]]
    return sorted(rows, key=lambda row: (-row[1], row[0]))


def _path(parents: I64, node_names: I64, names: list[str], node: int) -> list[str]:
    path = []
    while node:
        path.append(names[node_names[node]])
        node = int(parents[node])
    return path[::-1]
