"""Converts V8 sampling heap profiles (``.heapprofile``) of live allocations, from Node and Chrome.

The file has nested nodes under ``head``, each with the bytes that it allocated itself. See
https://chromedevtools.github.io/devtools-protocol/tot/HeapProfiler/#type-SamplingHeapProfile.
"""

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.v8.tree import CallFrame, frame_of
from ingest.profiles.formats.v8.wrapped import unwrapped
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.columns import SampleType

_SPACE = SampleType("inuse_space", "bytes")


class _Node(msgspec.Struct, rename="camel"):
    call_frame: CallFrame
    self_size: int | float
    children: list[_Node] = []


class _Profile(msgspec.Struct):
    head: _Node


def convert_heapprofile(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert a ``.heapprofile`` to a profile of bytes in use."""
    head = decode_json(unwrapped(data), _Profile).head
    tree = StackTree((_SPACE,), limits)
    tree.add(ROOT, round(head.self_size))
    waiting = [(child, ROOT) for child in head.children]
    while waiting:
        node, parent = waiting.pop()
        tree_node = tree.child(parent, frame_of(node.call_frame, tree))
        tree.add(tree_node, round(node.self_size))
        waiting += [(child, tree_node) for child in node.children]
    return [ConvertedProfile(((LABEL_NAME, "memory"),), tree.pprof(time_ns=hints.timestamp_ns()))]
