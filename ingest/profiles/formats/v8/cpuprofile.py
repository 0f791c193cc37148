"""Converts V8 CPU profiles (``.cpuprofile``) from Chrome, Node, Deno and Bun.

The legacy format has nested nodes under ``head``, timestamps instead of time deltas, and start and end times in
seconds. Profiles without samples have only a hit count per node.
"""

from itertools import pairwise

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Tracks
from ingest.profiles.formats.v8.tree import CallFrame, Node, add_samples, tree_nodes_of
from ingest.profiles.formats.v8.wrapped import unwrapped
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_US

_SECOND_US = 1_000_000
_MAX_DURATION_US = 9e15


class _Head(msgspec.Struct, rename="camel"):
    """A node in the legacy ``.cpuprofile`` format, in which children are nested inside their parent."""

    id: int
    function_name: str = ""
    url: str = ""
    line_number: int = 0  #: 1-based
    hit_count: int = 0
    children: list[_Head] = []


class _Profile(msgspec.Struct, rename="camel"):
    nodes: list[Node] = []
    head: _Head | None = None
    samples: list[int] = []
    time_deltas: list[int | float] = []
    timestamps: list[int | float] = []
    start_time: int | float = 0
    end_time: int | float = 0


def convert_cpuprofile(
    data: bytes, hints: ImportHints, limits: Limits, tracks: Tracks | None = None
) -> list[ConvertedProfile]:
    """Convert a ``.cpuprofile`` to a wall-time profile."""
    profile = decode_json(unwrapped(data), _Profile)
    duration_us = profile.end_time - profile.start_time
    nodes = profile.nodes
    if profile.head:
        nodes, duration_us = _nodes_below(profile.head), duration_us * _SECOND_US
    if not 0 <= duration_us < _MAX_DURATION_US:
        duration_us = 0
    meaning = hints.meaning_of_times("wall")
    tree = StackTree((meaning.sample_type,), limits)
    dropped = {}
    if profile.samples:
        timestamps = profile.timestamps
        deltas = profile.time_deltas or (
            [0, *(after - before for before, after in pairwise(timestamps))] if timestamps else []
        )
        add_samples(tree, ROOT, nodes, profile.samples, deltas, tracks.track("", tree, ROOT) if tracks else None)
    elif unreachable_hits := _add_hits(tree, nodes, duration_us):
        dropped["samples_without_stack"] = unreachable_hits
    pprof = tree.pprof(meaning.period_type, meaning.period, hints.timestamp_ns(), round(duration_us * NS_PER_US))
    return [ConvertedProfile(((LABEL_NAME, meaning.metric_name),), pprof, dropped)]


def _add_hits(tree: StackTree, nodes: list[Node], duration_us: float) -> int:
    """Divide the duration among the nodes in proportion to their hit counts. Return the hits outside the tree."""
    tree_nodes = tree_nodes_of(nodes, tree, ROOT)
    hits = sum(node.hit_count for node in nodes)
    if not hits:
        return 0
    if not duration_us:
        raise malformed("the profile has neither samples nor a duration")
    for node in nodes:
        if node.id in tree_nodes:
            tree.add(tree_nodes[node.id], round(duration_us * NS_PER_US * node.hit_count / hits))
    return sum(node.hit_count for node in nodes if node.id not in tree_nodes)


def _nodes_below(head: _Head) -> list[Node]:
    nodes, waiting = [], [head]
    while waiting:
        node = waiting.pop()
        frame = CallFrame(node.function_name, node.url, node.line_number - 1)
        nodes.append(Node(node.id, frame, [child.id for child in node.children], hit_count=node.hit_count))
        waiting += node.children
    return nodes
