"""A memory pool that never waits, for comparing what a query reserves with what it allocates."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable, Hashable

from ingest.scheduling.account import QueryAccount
from ingest.scheduling.memory_pool import MemoryPool


class RecordingPool(MemoryPool):
    largest_bytes = 0

    def reserve(self, query: Hashable, size_bytes: int) -> None:
        self.largest_bytes = max(self.largest_bytes, size_bytes)


def allocated_and_reserved_bytes(query: Callable[[], object]) -> tuple[int, int]:
    """Run a query, and return the peak of its allocations and its largest reservation."""
    pool = RecordingPool(0)
    tracemalloc.start()
    try:
        with QueryAccount("", pool):
            query()
        return tracemalloc.get_traced_memory()[1], pool.largest_bytes
    finally:
        tracemalloc.stop()
