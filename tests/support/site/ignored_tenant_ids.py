"""The tenant ids of pushes in memory, for the site without Redis."""

from __future__ import annotations


class MemoryIgnoredTenantIds(set[str]):
    """Like `RedisIgnoredTenantIds`, but nothing expires."""

    def all(self) -> set[str]:
        return set(self)
