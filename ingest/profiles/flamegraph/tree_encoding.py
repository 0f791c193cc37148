"""Encodes Pyroscope's binary tree format, which Pyroscope's components use to exchange stacks of function names.

A tree is a sequence of nodes, each encoded as:

====================  ======================================================
bytes                 meaning
====================  ======================================================
unsigned LEB128       length of the name in bytes
that many bytes       name, UTF-8
unsigned LEB128       self value, below 2**63
unsigned LEB128       number of children
====================  ======================================================

Nodes are in pre-order, starting with the root, whose name is empty. An empty tree is encoded as no bytes. The format
has no version field.
"""

import numpy as np

from ingest.profiles.flamegraph.cut_tree import cut_profile
from ingest.profiles.flamegraph.flamegraph_kernels import children_by_rank, last_child_first
from ingest.profiles.flamegraph.tree_encoding_kernels import write_tree
from ingest.profiles.stacks.columns import StackProfile


def encode_tree(profile: StackProfile, max_nodes: int) -> bytes:
    """Encode ``profile`` by function name, with each node's children in descending name order.

    Truncation works as for a flame graph, except for existing ``other`` nodes. Such a node is always retained, receives
    the values of its truncated siblings, and is sorted by name like a regular node. An empty profile yields b"".
    """
    tree = cut_profile(profile, max_nodes, keep_other=True)
    if tree.totals[0, 0] == 0:
        return b""
    child_offsets, children = children_by_rank(tree.parents, tree.ranks(other_last=False), len(tree.names) + 1)
    name_offsets = np.zeros(len(tree.names) + 1, np.int64)
    np.cumsum([len(name) for name in tree.names], out=name_offsets[1:])
    name_bytes = np.frombuffer(b"".join(tree.names), np.uint8).copy()
    order = last_child_first(child_offsets, children)
    encoded = write_tree(order, child_offsets, tree.node_names, tree.values[0], name_offsets, name_bytes)
    return encoded.tobytes()
