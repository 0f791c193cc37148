"""A per-process cache of decoded samples. Decoding a row group takes much longer than summing its samples."""

from __future__ import annotations

import threading
from collections import OrderedDict
from dataclasses import replace

from ingest.storage.block.row_groups import RowGroupSamples

#: Approximate memory overhead of one entry.
_ENTRY_BYTES = 1000


class SampleCache:
    """A thread-safe LRU cache of decoded row groups, shared by all blocks. Span and trace ids are not cached.

    The size limit is enforced on every insertion, so even a query that reads many blocks cannot exceed it.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._groups: OrderedDict[tuple[str, int], RowGroupSamples] = OrderedDict()
        self._lock = threading.Lock()
        self.memory_bytes = 0

    def get(self, block: str, group: int) -> RowGroupSamples | None:
        """Return the cached samples of a row group, or None. ``block`` is the block's ULID.

        Callers must not modify the returned samples.
        """
        with self._lock:
            if (samples := self._groups.get((block, group))) is not None:
                self._groups.move_to_end((block, group))
            return samples

    def put(self, block: str, group: int, samples: RowGroupSamples) -> None:
        """Cache the samples of a row group, unless they are larger than the whole cache."""
        # Copy the columns, because they are views of Arrow buffers that may be larger.
        samples = replace(samples, node=samples.node.copy(), value=samples.value.copy())
        with self._lock:
            if (block, group) in self._groups or _size_bytes(samples) > self._max_bytes:
                return
            self._groups[block, group] = samples
            self.memory_bytes += _size_bytes(samples)
            while self.memory_bytes > self._max_bytes:
                self.memory_bytes -= _size_bytes(self._groups.popitem(last=False)[1])

    def evict(self, block: str) -> None:
        """Drop all samples of the block with this ULID."""
        with self._lock:
            for key in [key for key in self._groups if key[0] == block]:
                self.memory_bytes -= _size_bytes(self._groups.pop(key))


def _size_bytes(samples: RowGroupSamples) -> int:
    return samples.offsets.nbytes + samples.node.nbytes + samples.value.nbytes + _ENTRY_BYTES
