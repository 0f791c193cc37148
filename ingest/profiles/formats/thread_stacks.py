"""Parses folded stacks that are prefixed with their process or thread.

If a file has several different prefixes, each prefix becomes a root frame. If all stacks have the same prefix, that
prefix is dropped.
"""

import io
import re
from collections.abc import Callable, Iterator
from functools import cache

from ingest.profiles.formats.frame_layouts import Place
from ingest.profiles.formats.stack_tree import ROOT, StackTree


class ThreadStacks:
    """Maps the stacks of a file to tree nodes. Results are cached, because files repeat stacks."""

    def __init__(self, tree: StackTree, thread: re.Pattern[bytes], data: bytes, read: Callable[[str], Place]) -> None:
        """Create the mapping.

        ``thread`` is a pattern that matches a line's process and thread prefix, and ``read`` is a function that parses
        a frame.
        """
        self._tree = tree
        self._thread = thread
        self._several = len({match[0] for match in map(thread.match, io.BytesIO(data)) if match}) > 1
        self._nodes: dict[bytes, int] = {}
        self._frame = cache(lambda text: tree.frame(*read(text)))

    def __len__(self) -> int:
        """Return the number of stacks."""
        return len(self._nodes)

    def __iter__(self) -> Iterator[bytes]:
        """Yield the distinct raw stacks."""
        return iter(self._nodes)

    def node(self, stack: bytes) -> int:
        """Return the tree node of a raw stack."""
        node = self._nodes.get(stack)
        if node is None:
            node = self._nodes[stack] = self._new_node(stack)
        return node

    def _new_node(self, stack: bytes) -> int:
        thread = self._thread.match(stack)
        node, frames = ROOT, stack
        if thread:
            frames = stack[thread.end() + 1 :]
            for name in thread[0].split(b";") if self._several else ():
                node = self._tree.named_child(node, name.decode())
        return self._tree.descend(node, map(self._frame, frames.decode().split(";"))) if frames else node
