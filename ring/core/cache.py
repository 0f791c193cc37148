"""A cache that is bounded by the size of its values and evicts the oldest entries."""

import threading
from collections.abc import Hashable
from operator import itemgetter

from cachetools import FIFOCache


class SizeBoundedCache[Key: Hashable, Value]:
    """A thread-safe first-in, first-out cache. A value larger than ``max_bytes`` is not cached."""

    def __init__(self, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        #: key -> (value, size in bytes)
        self._entries: FIFOCache[Key, tuple[Value, int]] = FIFOCache(max_bytes, getsizeof=itemgetter(1))
        self._lock = threading.Lock()

    @property
    def bytes_held(self) -> int:
        return int(self._entries.currsize)

    def get(self, key: Key) -> Value | None:
        with self._lock:
            entry = self._entries.get(key)
        return None if entry is None else entry[0]

    def put(self, key: Key, value: Value, size_bytes: int) -> None:
        """Insert or replace ``key`` as the newest entry."""
        with self._lock:
            self._entries.pop(key, None)
            if size_bytes <= self.max_bytes:
                self._entries[key] = value, size_bytes

    def copy(self) -> SizeBoundedCache[Key, Value]:
        """Return a shallow copy."""
        other = SizeBoundedCache[Key, Value](self.max_bytes)
        with self._lock:
            other._entries.update(self._entries)
        return other
