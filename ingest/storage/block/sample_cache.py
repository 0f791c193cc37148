"""A per-process cache of decoded samples. Decoding a row group takes much longer than summing its samples."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from typing import TypeVar

from ingest.storage.block.row_groups import RowGroupSamples
from ingest.storage.parts.sample_groups import SampleGroups

_Entry = TypeVar("_Entry", RowGroupSamples, SampleGroups)

#: Approximate memory overhead of one entry.
_ENTRY_BYTES = 1000


class SampleCache:
    """A thread-safe LRU cache of decoded row groups, shared by all blocks. Span and trace ids are not cached.

    The size limit is enforced on every insertion, so even a query that reads many blocks cannot exceed it. Columns are
    copied, because they are views of Arrow buffers that may be larger. Callers must not modify them.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._groups: OrderedDict[tuple[str, int, type], RowGroupSamples | SampleGroups] = OrderedDict()
        self._lock = threading.Lock()
        self.memory_bytes = 0

    def samples(self, block: str, group: int, read: Callable[[], RowGroupSamples]) -> RowGroupSamples:
        """Return the samples of a row group, from ``read`` unless they are cached. ``block`` is the block's ULID."""

        def copied() -> RowGroupSamples:
            found = read()
            return replace(found, node=found.node.copy(), value=found.value.copy())

        return self._entry(block, group, RowGroupSamples, copied)

    def sample_groups(self, block: str, group: int, read: Callable[[], SampleGroups]) -> SampleGroups:
        """Like :meth:`samples`, for the division of the samples by labels."""

        def copied() -> SampleGroups:
            found = read()
            return replace(found, label_set=found.label_set.copy(), size=found.size.copy())

        return self._entry(block, group, SampleGroups, copied)

    def evict(self, block: str) -> None:
        """Drop all samples of the block with this ULID."""
        with self._lock:
            for key in [key for key in self._groups if key[0] == block]:
                self.memory_bytes -= _size_bytes(self._groups.pop(key))

    def _entry(self, block: str, group: int, kind: type[_Entry], read: Callable[[], _Entry]) -> _Entry:
        key = block, group, kind
        with self._lock:
            if isinstance(cached := self._groups.get(key), kind):
                self._groups.move_to_end(key)
                return cached
        found = read()
        with self._lock:
            if key not in self._groups and _size_bytes(found) <= self._max_bytes:
                self._groups[key] = found
                self.memory_bytes += _size_bytes(found)
            while self.memory_bytes > self._max_bytes:
                self.memory_bytes -= _size_bytes(self._groups.popitem(last=False)[1])
        return found


def _size_bytes(entry: RowGroupSamples | SampleGroups) -> int:
    return entry.memory_bytes + _ENTRY_BYTES
