"""Arrival times of uploads in memory, for the site without Redis."""

from __future__ import annotations


class MemoryUploadTimes:
    """Like `RedisUploadTimes`, but nothing expires."""

    def __init__(self) -> None:
        self._first_ns: dict[tuple[str, str], int] = {}

    def first_arrival_ns(self, tenant: str, digest: str, now_ns: int, ttl_ms: int) -> int:
        return self._first_ns.setdefault((tenant, digest), now_ns)
