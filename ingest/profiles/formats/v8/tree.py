"""The tree of calls that profiles of V8 have, and how long each of its nodes ran.

Described at https://chromedevtools.github.io/devtools-protocol/tot/Profiler/#type-Profile. Nodes name their children,
or their parent in recordings of Chrome. A time says how long after the sample before, the first how long after the
start; so a sample lasts until the next, and the last, which nothing follows, has no time.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, pairwise

import msgspec

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.tracks import Track
from ingest.time_units import NS_PER_US

_ROOT_NAME = "(root)"
_ANONYMOUS = "(anonymous)"
#: Beyond this no time in microseconds is an int64 of nanoseconds.
_MAX_US = 1e16


class CallFrame(msgspec.Struct, rename="camel"):
    """A function."""

    function_name: str = ""
    url: str = ""
    line_number: int = -1  #: from 0


class Node(msgspec.Struct, rename="camel"):
    """A function as called by the nodes above it."""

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
    """Add the time on the clock that each node ran, in nanoseconds, below ``root``; in a ``track`` from a start on."""
    if len(samples) != len(deltas_us):
        raise malformed(f"{len(samples)} samples have {len(deltas_us)} times")
    if any(abs(one) > _MAX_US for one in deltas_us):
        raise malformed("a time between samples is out of range: it makes more than 64 bits of nanoseconds")
    places = places_of(nodes, tree, root)
    seen = [place_of(places, ident) for ident in samples]
    timestamps_ns = [round(one * NS_PER_US) for one in accumulate(deltas_us)]
    # Clocks of several cores differ by microseconds, and V8 writes samples as they come.
    in_order = sorted(range(len(seen)), key=timestamps_ns.__getitem__)
    for one, following in pairwise(in_order):
        tree.add(seen[one], timestamps_ns[following] - timestamps_ns[one])
        if track is not None:
            track.add(seen[one], start_ns + timestamps_ns[one], start_ns + timestamps_ns[following])


def places_of(nodes: Sequence[Node], tree: StackTree, root: int) -> dict[int, int]:
    """Return the place in ``tree`` of each node that can be reached from the first, by its id."""
    by_id = {node.id: node for node in nodes}
    children: dict[int, list[int]] = {node.id: list(node.children) for node in nodes}
    both = any(node.children for node in nodes)
    for node in nodes:
        if node.parent is not None and not both:
            if node.parent not in children:
                raise malformed(f"the node {node.parent} is missing")
            children[node.parent].append(node.id)
    places: dict[int, int] = {}
    waiting = [(nodes[0].id, root)] if nodes else []
    while waiting:
        ident, parent = waiting.pop()
        if ident not in by_id or ident in places:
            raise malformed(f"the node {ident} is missing, or is below two others")
        frame = by_id[ident].call_frame
        if frame.function_name != _ROOT_NAME:
            parent = tree.child(parent, frame_of(frame, tree))
        places[ident] = parent
        waiting += [(child, parent) for child in children[ident]]
    return places


def place_of(places: dict[int, int], ident: int) -> int:
    """Return the place of a node that a sample names."""
    place = places.get(ident)
    if place is None:
        raise malformed(f"a sample names the node {ident}, which is not in the tree")
    return place


def frame_of(frame: CallFrame, tree: StackTree) -> int:
    """Return the frame of a function; V8's names of what is no function, ``(idle)`` for one, are kept."""
    return tree.frame(frame.function_name or _ANONYMOUS, frame.url, frame.line_number + 1)
