"""A call tree that sums equal stacks while a file is read, so that memory grows only with distinct stacks.

Nodes are integers, and the root is 0. A stack is the path from the root to a node. The usual profile limits are
enforced while the tree is built. A deep stack loses its middle when it is read from the tree, but stays one frame above
the depth limit, so that the distributor counts it as truncated, as for any pprof profile.

A file that lists whole stacks needs no nodes for their callers. Stacks that part near the root would have one for
nearly every frame, which takes several times as long as reading the frame. See :meth:`StackTree.stack`.
"""

from collections.abc import Callable, Iterable, Sequence
from copy import copy
from itertools import chain, islice

import numpy as np

from ingest.profiles.formats.errors import ConversionError, malformed, too_large
from ingest.profiles.formats.stack_table import MAX_VALUE, StackTable
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.deep_stacks import TRUNCATED_FRAME, retained_frames
from ingest.profiles.pprof.message import PprofMessage, encode_message
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, U32, SampleType

ROOT = 0

#: Maximum number of nodes per profile, at about 150 bytes each. Real profiles have tens of nodes per sample.
MAX_NODES = 1 << 20
#: Whole stacks are stored as tuples while they have at most this many frames together, at 8 bytes each.
MAX_WHOLE_FRAMES = 1 << 22
_MAX_INDEX = (1 << 32) - 1
_NO_TYPE = SampleType("", "")


class StackTree:
    """Sums the values of equal stacks. Frames and nodes are interned."""

    def __init__(self, sample_types: Sequence[SampleType], limits: Limits) -> None:
        """Create an empty tree. Each stack has one value per entry of ``sample_types``."""
        self._types = tuple(sample_types)
        self._limits = limits
        self._string_bytes = 0
        self._children: dict[int, int] = {}
        self._parents = [ROOT]
        self._frame_of = [0]
        self._depths = [0]
        self._max_depth = limits.max_profile_stacktrace_depth + 1
        self._at_leaf, self._at_root = retained_frames(limits.max_profile_stacktrace_depth)
        #: Each node's ancestor at the depth ``_at_root``, or the node itself. With it, a long middle is never walked.
        self._root_ends = [ROOT]
        #: For the two ends of a deep stack, the node that has the values of all stacks with these ends.
        self._node_of_ends: dict[tuple[int, ...], int] = {}
        #: The stacks without nodes for their callers. The one at ``index`` in the list has the node ``~index``.
        self._whole: list[tuple[int, ...]] = []
        self._node_of_whole: dict[tuple[int, ...], int] = {}
        self._whole_frames = 0
        self._values: dict[int, list[int]] = {}
        self._known: dict[tuple[str, str, int, int], int] = {}
        self._frame_keys: list[tuple[str, str, int, int]] = []

    def __len__(self) -> int:
        """Return the number of distinct stacks."""
        return len(self._values)

    def frame(self, name: str, filename: str = "", line: int = 0, start_line: int = 0) -> int:
        """Return the index of a frame. Line numbers that are out of range are exported as unknown."""
        key = (name, filename, line, start_line)
        index = self._known.get(key)
        if index is None:
            self._string_bytes += len(name) + len(filename)
            if self._string_bytes > self._limits.max_profile_size_bytes:
                raise too_large(
                    f"the names in the file have more than {self._limits.max_profile_size_bytes} characters "
                    "(max_profile_size_bytes)"
                )
            index = self._known[key] = len(self._frame_keys)
            self._frame_keys.append(key)
        return index

    def read_names(self, layout_of: Callable[[Iterable[str]], Callable[[str], tuple[str, str, int]]]) -> None:
        """Split each frame name into function, file and line.

        ``layout_of`` is called once with all names, and returns the parser to use.
        """
        read = layout_of(name for name, _, _, _ in self._frame_keys)
        self._frame_keys = [(*read(name), 0) for name, _, _, _ in self._frame_keys]

    def child(self, node: int, frame: int) -> int:
        """Return the child of ``node`` for ``frame``."""
        key = node << 32 | frame
        child = self._children.get(key)
        if child is None:
            child, depth = len(self._parents), self._depths[node] + 1
            if child > MAX_NODES:
                raise too_large(f"the call tree of the file has more than {MAX_NODES} nodes")
            self._children[key] = child
            self._parents.append(node)
            self._frame_of.append(frame)
            self._depths.append(depth)
            self._root_ends.append(child if depth <= self._at_root else self._root_ends[node])
        return child

    def stack(self, frames: Iterable[int]) -> int:
        """Return the node of a whole stack, ordered outermost first. The node is valid only for :meth:`add`."""
        rest = iter(frames)
        whole = tuple(islice(rest, self._max_depth + 1))
        if (node := self._node_of_whole.get(whole)) is not None:
            return node
        is_full = len(self._whole) >= MAX_NODES or self._whole_frames + len(whole) > MAX_WHOLE_FRAMES
        if is_full or len(whole) > self._max_depth:
            return self.descend(ROOT, chain(whole, rest))
        node = self._node_of_whole[whole] = ~len(self._whole)
        self._whole.append(whole)
        self._whole_frames += len(whole)
        return node

    def descend(self, node: int, frames: Iterable[int]) -> int:
        """Return the node that is reached from ``node`` through ``frames``, which are ordered outermost first."""
        known_child = self._children.get
        for frame in frames:
            # Most nodes exist already, and no child is the root. This loop runs for every frame of a file.
            node = known_child(node << 32 | frame) or self.child(node, frame)
        return node

    def add_tree(self, parents: Sequence[int], frames: Sequence[int]) -> range:
        """Add nodes that the caller has interned, and return them. :meth:`child` does not find them.

        Each parent is the index of an earlier entry, or -1 for the root. There must be at most ``MAX_NODES`` entries.
        """
        nodes = range(len(self._parents), len(self._parents) + len(parents))
        depths, root_ends = self._depths, self._root_ends
        self._parents += [ROOT if parent < 0 else nodes.start + parent for parent in parents]
        self._frame_of += frames
        for node, parent in zip(nodes, self._parents[nodes.start :], strict=True):
            depths.append(depth := depths[parent] + 1)
            root_ends.append(node if depth <= self._at_root else root_ends[parent])
        return nodes

    def named_child(self, node: int, name: str) -> int:
        """Return the child of ``node`` for a frame that has only a name."""
        return self.child(node, self.frame(name))

    def parent(self, node: int) -> int:
        """Return the parent of a node. The root is its own parent."""
        return self._parents[node]

    def names(self, node: int, root: int = ROOT) -> list[str]:
        """Return the frame names of the stack that ends in ``node``, outermost first. ``root`` and its ancestors are
        omitted.
        """
        return [self._frame_keys[frame][0] for frame in reversed(self._leaf_first(node))][self._depths[root] :]

    def add(self, node: int, *values: int) -> None:
        """Add values to the stack that ends in ``node``. Raises ConversionError for negative values and exceeded
        limits.
        """
        if node > ROOT and self._depths[node] > self._max_depth and any(values):
            node = self._node_of_ends.setdefault((self._root_ends[node], *self._leaf_end(node)), node)
        sums = self._values.get(node)
        if sums is None:
            if not any(values):
                return
            if len(self._values) >= self._limits.max_profile_stacktrace_samples:
                limit = self._limits.max_profile_stacktrace_samples
                message = f"the file has more than {limit} different stacks (the limit max_profile_stacktrace_samples)"
                raise ConversionError(Rejection(Reason.SAMPLES_LIMIT, message))
            sums = self._values[node] = [0] * len(self._types)
        for index, value in enumerate(values):
            if value < 0:
                raise malformed(f"the file has the negative value {value}")
            sums[index] += value
            if sums[index] > MAX_VALUE:
                raise malformed("the values in the file do not fit in 64 bits")

    def column(self, index: int, sample_type: SampleType, factor: int) -> StackTree:
        """Return a copy of the tree with only the value column at ``index``, multiplied by ``factor``.

        The copy shares its frames and nodes with the original tree.
        """
        tree = copy(self)
        tree._types, tree._values = (sample_type,), {}
        for node, values in self._values.items():
            tree.add(node, values[index] * factor)
        return tree

    def pprof(
        self, period_type: SampleType = _NO_TYPE, period: int = 0, time_ns: int = 0, duration_ns: int = 0
    ) -> bytes:
        """Return the profile as a pprof message."""
        return encode_message(self.message(period_type, period, time_ns, duration_ns))

    def message(
        self, period_type: SampleType = _NO_TYPE, period: int = 0, time_ns: int = 0, duration_ns: int = 0
    ) -> PprofMessage:
        """Return the profile as columns."""
        nodes = np.fromiter(self._values, np.int64, len(self._values))
        depths = np.array([*self._depths, *map(len, reversed(self._whole))])[nodes]  # negative nodes count from the end
        lengths = np.minimum(depths, self._max_depth)
        if (references := int(lengths.sum())) > self._limits.max_profile_size_bytes:
            # Each frame reference takes at least one byte.
            raise too_large(
                f"the stacks of the file have {references} frames together, more than the "
                f"{self._limits.max_profile_size_bytes} bytes that a profile may have (max_profile_size_bytes)"
            )
        if self._node_of_ends:
            self.frame(TRUNCATED_FRAME)
        table = StackTable(self._types)
        frames = [
            table.frame(
                name, filename, line if 0 <= line <= _MAX_INDEX else 0, start if 0 <= start <= _MAX_INDEX else 0
            )
            for name, filename, line, start in self._frame_keys
        ]
        stacks = np.array(frames, np.uint32)[self._stacks(nodes, depths, lengths)]
        table.extend(stacks, lengths, self._values.values())
        return table.message(period_type, period, time_ns, duration_ns)

    def _stacks(self, nodes: I64, depths: I64, lengths: I64) -> U32:
        """Return the concatenated stacks that end in ``nodes``, each leaf first and with its length in ``lengths``."""
        stacks = np.empty(lengths.sum(), np.uint32)
        positions = np.cumsum(lengths) - lengths
        is_deep = depths > lengths
        for node, position in zip(nodes[is_deep].tolist(), positions[is_deep].tolist(), strict=True):
            stacks[position : position + self._max_depth] = self._leaf_first(node)
        is_whole = nodes < ROOT
        whole = (reversed(self._whole[~node]) for node in nodes[is_whole].tolist())
        stacks[np.repeat(is_whole, lengths)] = np.fromiter(chain.from_iterable(whole), np.uint32)
        # All other stacks are walked together, one frame per step.
        parents, frame_of = np.array(self._parents), np.array(self._frame_of, np.uint32)
        is_open = ~is_deep & (nodes > ROOT)
        while len(nodes := nodes[is_open]):
            positions = positions[is_open]
            stacks[positions] = frame_of[nodes]
            nodes, positions = parents[nodes], positions + 1
            is_open = nodes != ROOT
        return stacks

    def _leaf_end(self, node: int) -> list[int]:
        """Return the frames that a deep stack keeps at its leaf, and one more."""
        frames = []
        for _ in range(self._at_leaf + 1):
            frames.append(self._frame_of[node])
            node = self._parents[node]
        return frames

    def _leaf_first(self, node: int) -> list[int]:
        path = []
        if self._depths[node] > self._max_depth:
            path, node = [*self._leaf_end(node), self.frame(TRUNCATED_FRAME)], self._root_ends[node]
        while node != ROOT:
            path.append(self._frame_of[node])
            node = self._parents[node]
        return path
