"""A per-process cache of decoded samples. Decoding a row group takes much longer than summing its samples."""

import threading
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import numpy as np
import pyarrow as pa

from ingest.storage.block.row_groups import RowGroupSamples
from ingest.storage.parts.sample_groups import SampleGroups

#: Approximate memory overhead of one entry.
_ENTRY_BYTES = 1000


class SampleCache:
    """A thread-safe LRU cache of decoded row groups, shared by all blocks. Span and trace ids are not cached.

    The size limit is enforced on every insertion, so even a query that reads many blocks cannot exceed it. Columns are
    stored in the narrowest type that fits, which takes about a third of the memory. Callers must not modify them.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._groups: OrderedDict[tuple[str, int, type], RowGroupSamples | SampleGroups] = OrderedDict()
        self._lock = threading.Lock()
        self.memory_bytes = 0

    def samples(self, block: str, group: int, read: Callable[[], RowGroupSamples]) -> RowGroupSamples:
        """Return the samples of a row group, from ``read`` unless they are cached. ``block`` is the block's ULID."""
        return self._entry((block, group, RowGroupSamples), read, {"node": np.uint32, "value": np.int64})

    def sample_groups(self, block: str, group: int, read: Callable[[], SampleGroups]) -> SampleGroups:
        """Like :meth:`samples`, for the division of the samples by labels."""
        return self._entry((block, group, SampleGroups), read, {"label_set": np.uint32, "size": np.uint32})

    def evict(self, block: str) -> None:
        """Drop all samples of the block with this ULID."""
        with self._lock:
            for key in [key for key in self._groups if key[0] == block]:
                self.memory_bytes -= _size_bytes(self._groups.pop(key))

    def _entry[Entry: (RowGroupSamples, SampleGroups)](
        self, key: tuple[str, int, type[Entry]], read: Callable[[], Entry], types: dict[str, type]
    ) -> Entry:
        with self._lock:
            if (cached := self._groups.get(key)) is not None:
                self._groups.move_to_end(key)
        if isinstance(cached, key[2]):
            return replace(cached, **{name: _widen_column(getattr(cached, name), kind) for name, kind in types.items()})
        found = read()
        narrow = replace(found, **{name: _narrow_column(getattr(found, name)) for name in types})
        with self._lock:
            if key not in self._groups and _size_bytes(narrow) <= self._max_bytes:
                self._groups[key] = narrow
                self.memory_bytes += _size_bytes(narrow)
            while self.memory_bytes > self._max_bytes:
                self.memory_bytes -= _size_bytes(self._groups.popitem(last=False)[1])
        return found


def _size_bytes(entry: RowGroupSamples | SampleGroups) -> int:
    return entry.memory_bytes + _ENTRY_BYTES


def _narrow_column(column: Any) -> Any:
    """Always copy, because the column is a view of an Arrow buffer that may be larger."""
    bits = int(np.bitwise_or.reduce(column))
    return column.astype(np.min_scalar_type(bits) if 0 <= bits < 2**32 else column.dtype)


def _widen_column(column: Any, kind: type) -> Any:
    """Arrow's pool reuses memory. ``malloc`` would map new pages, whose faults cost more than the copy."""
    if column.dtype == kind:
        return column
    wide: Any = np.frombuffer(pa.allocate_buffer(len(column) * np.dtype(kind).itemsize), kind)
    wide[:] = column
    return wide
