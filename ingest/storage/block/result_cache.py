"""A per-block cache of query results."""

from __future__ import annotations

import threading
from collections import OrderedDict

#: Approximate memory overhead of one entry.
_ENTRY_BYTES = 200


class BlockResultCache:
    """An LRU cache of encoded query results, limited to ``max_bytes``. Thread-safe."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._results: OrderedDict[bytes, bytes] = OrderedDict()
        self._lock = threading.Lock()
        self.memory_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        """Return the cached result, or None."""
        with self._lock:
            if key in self._results:
                self._results.move_to_end(key)
            return self._results.get(key)

    def put(self, key: bytes, result: bytes) -> None:
        """Cache a result, unless it is larger than the whole cache."""
        size_bytes = len(result) + _ENTRY_BYTES
        with self._lock:
            if key in self._results or size_bytes > self._max_bytes:
                return
            self._results[key] = result
            self.memory_bytes += size_bytes
            while self.memory_bytes > self._max_bytes:
                _, evicted = self._results.popitem(last=False)
                self.memory_bytes -= len(evicted) + _ENTRY_BYTES

    def clear(self) -> None:
        with self._lock:
            self._results.clear()
            self.memory_bytes = 0
