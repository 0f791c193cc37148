"""A cache that is bounded by the size of its values and evicts the oldest entries."""

from __future__ import annotations

import threading
from collections.abc import Hashable
from typing import Generic, TypeVar

Key = TypeVar("Key", bound=Hashable)
Value = TypeVar("Value")


class SizeBoundedCache(Generic[Key, Value]):
    """A thread-safe first-in, first-out cache. A value larger than ``max_bytes`` is not cached."""

    __slots__ = ("_entries", "_lock", "bytes_held", "max_bytes")

    def __init__(self, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        self.bytes_held = 0
        #: key -> (value, size in bytes), oldest first
        self._entries: dict[Key, tuple[Value, int]] = {}
        self._lock = threading.Lock()

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, key: Key) -> Value | None:
        entry = self._entries.get(key)
        return None if entry is None else entry[0]

    def put(self, key: Key, value: Value, size_bytes: int) -> None:
        """Insert or replace ``key`` as the newest entry."""
        with self._lock:
            before = self._entries.pop(key, None)
            self._entries[key] = value, size_bytes
            self.bytes_held += size_bytes - (before[1] if before is not None else 0)
            while self.bytes_held > self.max_bytes:
                self.bytes_held -= self._entries.pop(next(iter(self._entries)))[1]

    def copy(self) -> SizeBoundedCache[Key, Value]:
        """Return a shallow copy."""
        other = SizeBoundedCache[Key, Value](self.max_bytes)
        with self._lock:
            other._entries = dict(self._entries)
            other.bytes_held = self.bytes_held
        return other
