"""The two binary formats of early agents: a trie of folded stacks, and a tree of frames.

Both are written in pre-order, with numbers as unsigned LEB128 varints of at most 64 bits. A node is::

    name length (varint) | name | value (varint) | number of children (varint) | the children

The first node is the root and has an empty name. In a *tree*, a node is one frame and its value is the self value. In
a *trie*, a node's name is any substring of a folded stack; joining the names from the root down gives the stack.
"""

from dataclasses import dataclass

from ingest.profiles.formats.errors import malformed, too_large
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.text import name_of
from ingest.profiles.limits import Limits

_MAX_VARINT_BYTES = 10
_MAX_U64 = (1 << 64) - 1
#: Maximum number of nested nodes that still have unread children.
_MAX_OPEN = 1 << 16
#: Budget for concatenating names, per byte of the profile size limit. A small input could otherwise cause long names to
#: be copied many times.
_JOINED_BYTES_PER_BYTE = 16


@dataclass(frozen=True, slots=True)
class _Node:
    name: bytes
    value: int
    children: int


class _Reader:
    """Reads nodes sequentially."""

    def __init__(self, data: bytes, limits: Limits) -> None:
        self._data = data
        self._limits = limits
        self._position = 0

    def node(self) -> _Node:
        """Return the next node. Raises ConversionError if it is truncated or exceeds a limit."""
        length = self._varint()
        if length > self._limits.max_profile_symbol_value_length:
            raise malformed(
                f"the name at byte {self._position} has {length} bytes, at most "
                f"{self._limits.max_profile_symbol_value_length} are allowed (max_profile_symbol_value_length)"
            )
        end = self._position + length
        if end > len(self._data):
            raise malformed(f"the name at byte {self._position} is cut off")
        name = self._data[self._position : end]
        self._position = end
        value, children = self._varint(), self._varint()
        if children > self._limits.max_profile_stacktrace_samples:
            raise malformed(
                f"the node at byte {end} has {children} children, at most "
                f"{self._limits.max_profile_stacktrace_samples} are allowed (max_profile_stacktrace_samples)"
            )
        return _Node(name, value, children)

    def finish(self) -> None:
        """Raise ConversionError if there is data after the last node."""
        if self._position != len(self._data):
            raise malformed(f"{len(self._data) - self._position} unexpected bytes follow the last node")

    def _varint(self) -> int:
        value = 0
        for index in range(_MAX_VARINT_BYTES):
            position = self._position + index
            if position >= len(self._data):
                break
            byte = self._data[position]
            value |= (byte & 127) << 7 * index
            if byte < 128:
                self._position = position + 1
                if value > _MAX_U64:
                    break
                return value
        raise malformed(f"the number at byte {self._position} is cut off or longer than 64 bits")


def read_tree(data: bytes, tree: StackTree, factor: int, limits: Limits) -> None:
    """Add each node's self value, multiplied by ``factor``, to ``tree``."""
    reader = _Reader(data, limits)
    root = reader.node()
    _add(tree, ROOT, root.value * factor)
    open_nodes = [(ROOT, root.children)]
    while open_nodes:
        parent, missing = open_nodes.pop()
        if not missing:
            continue
        if missing > 1:
            _open(open_nodes, (parent, missing - 1))
        node = reader.node()
        tree_node = tree.named_child(parent, name_of(node.name))
        _add(tree, tree_node, node.value * factor)
        open_nodes.append((tree_node, node.children))
    reader.finish()


def read_trie(data: bytes, tree: StackTree, factor: int, limits: Limits) -> None:
    """Read a trie into ``tree``. Each node's value is multiplied by ``factor``.

    A node's stack is the concatenation of the names on the path from the root to the node.
    """
    reader = _Reader(data, limits)
    budget = _JOINED_BYTES_PER_BYTE * limits.max_profile_size_bytes
    root = reader.node()
    open_nodes = [_join(tree, ROOT, b"", root, factor)]
    while open_nodes:
        parent, prefix, missing = open_nodes.pop()
        if not missing:
            continue
        if missing > 1:
            _open(open_nodes, (parent, prefix, missing - 1))
        node = reader.node()
        budget -= len(prefix)
        if budget < 0 or len(prefix) > limits.max_profile_symbol_value_length:
            raise too_large("the names in the trie, once expanded, are longer than a profile may be")
        open_nodes.append(_join(tree, parent, prefix, node, factor))
    reader.finish()


def _open[Open](open_nodes: list[Open], entry: Open) -> None:
    """Push a node that still has unread children."""
    if len(open_nodes) >= _MAX_OPEN:
        raise malformed(f"nodes are nested more than {_MAX_OPEN} levels deep")
    open_nodes.append(entry)


def _join(tree: StackTree, parent: int, prefix: bytes, node: _Node, factor: int) -> tuple[int, bytes, int]:
    """Add a trie node to ``tree``.

    A trie node's text may end in the middle of a frame name. The result is therefore a tuple: (tree node of the last
    complete frame, incomplete name of the next frame, number of children in the trie).
    """
    *whole, rest = (prefix + node.name).split(b";")
    for name in whole:
        parent = tree.named_child(parent, name_of(name))
    if node.value:
        _add(tree, tree.named_child(parent, name_of(rest)), node.value * factor)
    return parent, rest, node.children


def _add(tree: StackTree, tree_node: int, value: int) -> None:
    if value:
        tree.add(tree_node, value)
