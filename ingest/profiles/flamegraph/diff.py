"""Builds the diff flame graph of two profiles: a single tree in which each node has values from both profiles."""

from dataclasses import dataclass

import numpy as np

from ingest.profiles.flamegraph.cut_tree import cut_tree, lay_out_tree
from ingest.profiles.stacks.columns import I64, StackProfile
from ingest.profiles.stacks.projection import by_name
from ingest.profiles.stacks.symbols import SymbolStore


@dataclass(frozen=True, slots=True)
class FlameGraphDiff:
    """The layout of a diff. ``levels[k]`` has seven numbers for each node of depth k, from left to right.

    The first three numbers are the offset, total and self value on the left side. The next three are the same values on
    the right side. The last number is the index in ``names``. Offsets are relative to the end of the previous node on
    the same side. If a side lacks the node, its total and self value are 0, and its offset points to where the node
    would begin. Each side is laid out like a :class:`ingest.profiles.flamegraph.flamegraph.FlameGraph`.
    """

    names: list[str]  #: ``names[0]`` is "total", the name of the root
    levels: list[I64]  #: int64[7 n] each
    total: int  #: sum of both sides
    max_self: int  #: the largest self value of either side
    left_total: int
    right_total: int


def build_diff(left: StackProfile, right: StackProfile, max_nodes: int) -> FlameGraphDiff:
    """Lay out the diff of two profiles, truncating nodes that are small on both sides.

    A ``max_nodes`` below 1 disables truncation. Nodes are ranked by the larger of their two totals. As in a flame
    graph, truncated nodes are summed under ``other``.
    """
    left, right = by_name(left), by_name(right)
    store = SymbolStore(like=left.symbols)
    left_nodes, right_nodes = store.merge(left.symbols), store.merge(right.symbols)
    symbols = store.columns()
    values = np.zeros((2, symbols.node_count), np.int64)
    values[0, left_nodes] = left.node_self
    values[1, right_nodes] = right.node_self
    tree = cut_tree(symbols, values, max_nodes, keep_other=False)
    names, levels = lay_out_tree(tree)
    left_total, right_total = tree.totals[:, 0].tolist()
    return FlameGraphDiff(names, levels, left_total + right_total, int(tree.values.max()), left_total, right_total)
