"""Bounds the memory of all queries of a process together.

A query reserves its estimated memory before a step that allocates much, and keeps its largest reservation until it
ends. If the pool is exhausted, the query waits. The query that has held or awaited a reservation for the longest time
never waits. So a query that is larger than the pool still succeeds, and queries cannot deadlock, provided that none
waits for memory while it holds a lock that others need.

The process's resident size would be a poor signal, because the allocator keeps freed memory.
"""

import threading
from collections.abc import Hashable
from typing import Final

from ingest.scheduling.cancellation import check_wanted
from ingest.scheduling.heap import trim_heap

#: A query may use this much without a reservation, so that small queries never wait for large ones.
UNRESERVED_BYTES: Final = 16 << 20
#: The heap is trimmed after a reservation of this size, which is rare enough for the milliseconds that it takes.
_TRIM_AFTER_BYTES: Final = 128 << 20
#: Interval at which a waiting query checks whether it was cancelled.
_CANCEL_POLL_SECONDS: Final = 0.25


class MemoryPool:
    """The memory reservations of a process's queries. Thread-safe."""

    def __init__(self, capacity_bytes: int) -> None:
        self._capacity_bytes = capacity_bytes
        self._released = threading.Condition()
        self._reserved_bytes: dict[Hashable, int] = {}  #: by query, in the order of their first request

    def reserve(self, query: Hashable, size_bytes: int) -> None:
        """Raise the query's reservation to ``size_bytes``, and wait until that is possible.

        Raises QueryCancelledError. The caller must call :meth:`release` in either case.
        """
        while True:
            with self._released:
                growth_bytes = size_bytes - self._reserved_bytes.setdefault(query, 0)
                if growth_bytes <= 0:
                    return
                is_oldest = next(iter(self._reserved_bytes)) == query
                if is_oldest or sum(self._reserved_bytes.values()) + growth_bytes <= self._capacity_bytes:
                    self._reserved_bytes[query] = size_bytes
                    return
                self._released.wait(_CANCEL_POLL_SECONDS)
            check_wanted()  # outside the lock, because it may send a request

    def release(self, query: Hashable) -> None:
        """End the query's reservation, if it has one."""
        if self._reserved_bytes.get(query, 0) >= _TRIM_AFTER_BYTES:
            trim_heap()
        with self._released:
            if self._reserved_bytes.pop(query, None) is not None:
                self._released.notify_all()
