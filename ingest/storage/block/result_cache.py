"""A per-block cache of query results."""

import threading

from cachetools import LRUCache

#: Approximate memory overhead of one entry.
_ENTRY_BYTES = 200


class BlockResultCache:
    """An LRU cache of encoded query results, limited to ``max_bytes``. Thread-safe."""

    def __init__(self, max_bytes: int) -> None:
        self._results: LRUCache[bytes, bytes] = LRUCache(max_bytes, getsizeof=_size_bytes)
        self._lock = threading.Lock()

    @property
    def memory_bytes(self) -> int:
        return int(self._results.currsize)

    def get(self, key: bytes) -> bytes | None:
        """Return the cached result, or None."""
        with self._lock:
            return self._results.get(key)

    def put(self, key: bytes, result: bytes) -> None:
        """Cache a result, unless it is larger than the whole cache."""
        with self._lock:
            if key not in self._results and _size_bytes(result) <= self._results.maxsize:
                self._results[key] = result

    def clear(self) -> None:
        with self._lock:
            self._results.clear()


def _size_bytes(result: bytes) -> int:
    return len(result) + _ENTRY_BYTES
