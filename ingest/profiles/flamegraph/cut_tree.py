"""Truncates and lays out trees of function names, for flame graphs and diffs.

A tree has K *sides*, each with one row of values. A flame graph has one side, and a diff has two. Truncation preserves
each side's total: removed values are attributed to a node named ``other``.
"""

from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from ingest.profiles.flamegraph.flamegraph_kernels import (
    children_by_rank,
    cut_nodes,
    last_child_first,
    lay_out,
    moved_values,
    number_names,
    side_totals,
)
from ingest.profiles.stacks.columns import I64, U32, StackProfile, Symbols
from ingest.profiles.stacks.projection import by_name, string_contents

#: The names of the root and of the nodes that replace truncated subtrees. Clients rely on both.
TOTAL = b"total"
OTHER = b"other"


@dataclass(frozen=True, slots=True)
class CutTree:
    """A truncated tree, with parents before children. ``names`` has only the names still in use, plus ``other``."""

    parents: U32  #: uint32[N]
    node_names: U32  #: uint32[N], index in ``names``; unused (0) at the root
    values: I64  #: int64[K, N], self values
    totals: I64  #: int64[K, N]
    names: list[bytes]
    other: int  #: index in ``names`` for truncated nodes; a real function named ``other`` may have a different index

    def ranks(self, *, other_last: bool) -> I64:
        """Return the rank of each node's name in byte order, int64[N]. With ``other_last``, ``other`` sorts last."""
        rank_of_name = np.empty(len(self.names), np.int64)
        rank_of_name[sorted(range(len(self.names)), key=self.names.__getitem__)] = np.arange(len(self.names))
        if other_last:
            rank_of_name[self.other] = len(self.names)
        ranks: I64 = rank_of_name[self.node_names]
        return ranks


def cut_profile(profile: StackProfile, max_nodes: int, *, keep_other: bool) -> CutTree:
    """Truncate a single profile with :func:`cut_tree`, first merging its nodes by function name."""
    profile = by_name(profile)
    return cut_tree(profile.symbols, profile.node_self[np.newaxis, :], max_nodes, keep_other=keep_other)


def cut_tree(symbols: Symbols, values: I64, max_nodes: int, *, keep_other: bool) -> CutTree:
    """Truncate a tree to about ``max_nodes`` nodes. A limit below 1 disables truncation.

    ``symbols`` must already be merged by function name, and ``values`` is a non-negative int64[K, N]. A node's weight
    is its largest total on any side. Only the ``max_nodes`` heaviest nodes, and any that tie with them, are retained.

    The removed children of a node are merged into one child named ``other``. If the node also calls a real function
    named ``other``, that function normally remains a separate child. Set ``keep_other`` to merge these two children,
    for clients that identify nodes by name alone.
    """
    weights = side_totals(symbols.node_parent, values).max(axis=0)
    # An index past all function names, so that no real function is mistaken for a truncated node.
    other = len(symbols.function_name)
    if keep_other:
        other, _ = _find_or_add(string_contents(symbols, symbols.function_name), OTHER)
    node_map, parents, locations = cut_nodes(
        symbols.node_parent, symbols.node_location, weights, _least_weight(weights, max_nodes), other, keep_other
    )
    new_values = moved_values(values, node_map, len(parents))
    used, node_names = np.unique(locations[1:], return_inverse=True)
    real = used < len(symbols.function_name)
    names = string_contents(symbols, symbols.function_name[used[real]])
    if not real.all() or not keep_other:
        names.append(OTHER)
        other = len(names) - 1
    else:
        other, names = _find_or_add(names, OTHER)
    name_of_node = np.zeros(len(parents), np.uint32)
    name_of_node[1:] = node_names
    return CutTree(parents, name_of_node, new_values, side_totals(parents, new_values), names, other)


def lay_out_tree(tree: CutTree) -> tuple[list[str], list[I64]]:
    """Return a flame graph's names and levels.

    The first name is "total". Each level lists its nodes from left to right, with ``3 * K + 1`` numbers per node for a
    tree with K sides.
    """
    total_name, names = _find_or_add(tree.names, TOTAL)
    child_offsets, children = children_by_rank(tree.parents, tree.ranks(other_last=True), len(names) + 1)
    numbers = np.full(len(names), -1, np.int64)
    numbers[total_name] = 0
    node_names = tree.node_names.copy()
    node_names[0] = total_name
    named = number_names(last_child_first(child_offsets, children), node_names, numbers, 1)
    layout, level_starts = lay_out(child_offsets, children, node_names, numbers, tree.values, tree.totals)
    return (
        [name.decode("utf-8", "replace") for name in (TOTAL, *(names[at] for at in named.tolist()))],
        [layout[start:end] for start, end in pairwise(level_starts.tolist())],
    )


def _least_weight(weights: I64, max_nodes: int) -> int:
    """Return the ``max_nodes``-th largest node weight, excluding the root.

    Returns 0 if the tree needs no truncation or if ``max_nodes`` is below 1.
    """
    below_root = weights[1:]
    if max_nodes < 1 or len(below_root) <= max_nodes:
        return 0
    index = len(below_root) - max_nodes
    return int(np.partition(below_root, index)[index])


def _find_or_add(names: list[bytes], wanted: bytes) -> tuple[int, list[bytes]]:
    """Return the index of ``wanted`` and the list of names, appending ``wanted`` if it is missing."""
    try:
        return names.index(wanted), names
    except ValueError:
        return len(names), [*names, wanted]
