"""Reads the call tree of a V8 profile, and attributes the time of samples to its nodes.

See https://chromedevtools.github.io/devtools-protocol/tot/Profiler/#type-Profile. Nodes list their children or, in
Chrome traces, their parent. Each time delta is relative to the previous sample, and the first delta is relative to the
start of the profile. A sample therefore lasts until the next sample, and the last sample has no duration.
"""

from collections.abc import Sequence
from itertools import accumulate, pairwise

import msgspec

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.tracks import Track
from phlareweb.common.time_units import NS_PER_US

_ROOT_NAME = "(root)"
_ANONYMOUS = "(anonymous)"
#: Larger times in microseconds overflow int64 nanoseconds.
_MAX_US = 1e16


class CallFrame(msgspec.Struct, rename="camel"):
    """A function and its source location."""

    function_name: str = ""
    url: str = ""
    line_number: int = -1  #: 0-based


class Node(msgspec.Struct, rename="camel"):
    """A node of V8's call tree."""

    id: int
    call_frame: CallFrame
    children: list[int] = []
    parent: int | None = None
    hit_count: int = 0


def add_samples(
    tree: StackTree,
    root: int,
    nodes: Sequence[Node],
    samples: Sequence[int],
    deltas_us: Sequence[float],
    track: Track | None = None,
    start_ns: int = 0,
) -> None:
    """Add the wall time of each sample, in nanoseconds, below ``root``. Times in ``track`` are offset by
    ``start_ns``.
    """
    if len(samples) != len(deltas_us):
        raise malformed(f"there are {len(samples)} samples but {len(deltas_us)} time deltas")
    if any(abs(delta_us) > _MAX_US for delta_us in deltas_us):
        raise malformed("a time between samples is out of range: in nanoseconds it needs more than 64 bits")
    tree_nodes = tree_nodes_of(nodes, tree, root)
    seen = [tree_node_of(tree_nodes, ident) for ident in samples]
    timestamps_ns = [round(time_us * NS_PER_US) for time_us in accumulate(deltas_us)]
    # The clocks of different cores differ by microseconds, so samples may be out of order.
    in_order = sorted(range(len(seen)), key=timestamps_ns.__getitem__)
    for current, following in pairwise(in_order):
        tree.add(seen[current], timestamps_ns[following] - timestamps_ns[current])
        if track is not None:
            track.add(seen[current], start_ns + timestamps_ns[current], start_ns + timestamps_ns[following])


def tree_nodes_of(nodes: Sequence[Node], tree: StackTree, root: int) -> dict[int, int]:
    """Map V8 node ids to nodes of ``tree``. Only V8 nodes that are reachable from ``nodes[0]`` are included."""
    by_id = {node.id: node for node in nodes}
    children: dict[int, list[int]] = {node.id: list(node.children) for node in nodes}
    both = any(node.children for node in nodes)
    for node in nodes:
        if node.parent is not None and not both:
            if node.parent not in children:
                raise malformed(f"the node {node.parent} is missing")
            children[node.parent].append(node.id)
    tree_nodes: dict[int, int] = {}
    waiting = [(nodes[0].id, root)] if nodes else []
    while waiting:
        ident, parent = waiting.pop()
        if ident not in by_id or ident in tree_nodes:
            raise malformed(f"the node {ident} is missing, or has two parents")
        frame = by_id[ident].call_frame
        if frame.function_name != _ROOT_NAME:
            parent = tree.child(parent, frame_of(frame, tree))
        tree_nodes[ident] = parent
        waiting += [(child, parent) for child in children[ident]]
    return tree_nodes


def tree_node_of(tree_nodes: dict[int, int], ident: int) -> int:
    """Return the tree node for a sample's V8 node id. Raises ConversionError if it is unknown."""
    tree_node = tree_nodes.get(ident)
    if tree_node is None:
        raise malformed(f"a sample refers to the node {ident}, which is not in the tree")
    return tree_node


def frame_of(frame: CallFrame, tree: StackTree) -> int:
    """Return the frame of a function. V8's pseudo-functions, such as ``(idle)``, are preserved."""
    return tree.frame(frame.function_name or _ANONYMOUS, frame.url, frame.line_number + 1)
