"""Parses folded stacks that are prefixed with their process or thread.

If a file has several different prefixes, each prefix becomes a root frame. If all stacks have the same prefix, that
prefix is dropped.
"""

import io
import re
from collections.abc import Callable, Iterator
from functools import cache
from itertools import chain

from ingest.profiles.formats.frame_layouts import Place
from ingest.profiles.formats.stack_tree import StackTree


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
        prefix = thread[0].decode().split(";") if thread and self._several else ()
        rest = stack[thread.end() + 1 :] if thread else stack
        frames = rest.decode().split(";") if rest else ()
        return self._tree.stack(chain(map(self._tree.frame, prefix), map(self._frame, frames)))
