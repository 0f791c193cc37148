"""Builds flame graphs and tables of top functions from a stack tree.

Any profile is accepted as input. Its nodes are first merged by function name if necessary. The total is always
preserved: truncated values are attributed to a node named ``other``.
"""

from dataclasses import dataclass

import numpy as np

from ingest.profiles.flamegraph.cut_tree import cut_tree, lay_out_tree
from ingest.profiles.flamegraph.flamegraph_kernels import (
    children_by_rank,
    name_totals,
)
from ingest.profiles.stacks.columns import I64, StackProfile
from ingest.profiles.stacks.projection import by_name, string_contents
from ingest.profiles.stacks.projection_kernels import node_totals


@dataclass(frozen=True, slots=True)
class FlameGraph:
    """The layout of a flame graph. ``levels[k]`` has four numbers for each node of depth k, from left to right.

    The numbers are the offset from the end of the previous node (or from 0), the total, the self value, and the index
    in ``names``. Within a node, the self value comes first, then the children by name in byte order, then the ``other``
    node for truncated children. A real function named ``other`` has a separate index in ``names``.
    """

    names: list[str]  #: ``names[0]`` is "total", the name of the root
    levels: list[I64]  #: int64[4 n] each
    total: int
    max_self: int
    hidden_nodes: int = 0  #: number of non-empty nodes that were truncated
    hidden: int = 0  #: sum of their values, which the ``other`` nodes contain


def build_flamegraph(profile: StackProfile, max_nodes: int, *, keep_other: bool = False) -> FlameGraph:
    """Lay out ``profile`` as a flame graph with about ``max_nodes`` nodes. A limit below 1 disables truncation.

    The smallest nodes are truncated, and the truncated children of a node are summed into one child named ``other``.
    Nodes that tie at the limit remain, so the result may have a few more than ``max_nodes`` nodes. Set ``keep_other``
    if the profile was truncated before, so that its existing ``other`` nodes count as truncated too.
    """
    profile = by_name(profile)
    tree = cut_tree(profile.symbols, profile.node_self[np.newaxis, :], max_nodes, keep_other=keep_other)
    names, levels = lay_out_tree(tree)
    stand_ins = np.flatnonzero(tree.node_names[1:] == tree.other) + 1
    visible = len(tree.parents) - len(stand_ins)
    filled = np.count_nonzero(node_totals(profile.symbols.node_parent, profile.node_self))
    return FlameGraph(
        names,
        levels,
        total=int(tree.totals[0, 0]),
        max_self=int(tree.values.max()),
        hidden_nodes=max(0, int(filled) - visible),
        hidden=int(tree.values[0, stand_ins].sum()),
    )


def top_functions(profile: StackProfile) -> list[tuple[str, int, int]]:
    """Return (name, self, total) for each function with a value, sorted by descending self and total, then by name.

    A recursive stack counts only once towards a function's total.
    """
    profile = by_name(profile)
    symbols = profile.symbols
    parents, node_names = symbols.node_parent, symbols.node_location
    name_count = len(symbols.function_name)
    child_offsets, children = children_by_rank(parents, node_names.astype(np.int64), max(1, name_count))
    totals = node_totals(parents, profile.node_self)
    name_values, sums = name_totals(child_offsets, children, node_names, profile.node_self, totals, name_count)
    names = string_contents(symbols, symbols.function_name)
    rows = [row for row in zip(names, name_values.tolist(), sums.tolist(), strict=True) if row[2] != 0]
    rows.sort(key=lambda row: (-row[1], -row[2], row[0]))
    return [(name.decode("utf-8", "replace"), value, total) for name, value, total in rows]
