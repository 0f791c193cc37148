"""An LRU cache whose memory is shared fairly between tenants."""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field


@dataclass(slots=True)
class _Share[Key: Hashable, Value]:
    """The entries of one tenant. In both mappings, the least recently used comes first."""

    entries: OrderedDict[Key, tuple[Value, int]] = field(default_factory=OrderedDict)  #: each value with its size
    trims: OrderedDict[Key, Callable[[], int]] = field(default_factory=OrderedDict)
    size_bytes: int = 0


class FairCache[Key: Hashable, Value]:
    """Holds at most ``max_bytes``, and frees memory at the cost of the tenant that uses the most. Not thread-safe."""

    def __init__(self, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        self.size_bytes = 0
        self._shares: dict[str, _Share[Key, Value]] = {}  #: by tenant; none is empty

    def peek(self, tenant: str, key: Key) -> Value | None:
        """Return a value without marking it as used."""
        share = self._shares.get(tenant)
        return share.entries[key][0] if share is not None and key in share.entries else None

    def put(self, tenant: str, key: Key, value: Value, size_bytes: int, trim: Callable[[], int] | None = None) -> None:
        """Insert or replace an entry as the most recently used, and free memory until the cache is within its limit.

        ``trim`` frees a part of the value, and returns the remaining size. A tenant's entries are all trimmed before
        one of them is evicted.
        """
        self._remove(tenant, key)
        share = self._shares.setdefault(tenant, _Share())
        share.entries[key] = value, size_bytes
        self._count(share, size_bytes)
        if trim is not None:
            share.trims[key] = trim
        while self.size_bytes > self.max_bytes:
            self._shrink(max(self._shares, key=lambda name: self._shares[name].size_bytes))

    def discard(self, key: Key) -> None:
        """Evict a key, whichever tenant has it."""
        for tenant in list(self._shares):
            self._remove(tenant, key)

    def _shrink(self, tenant: str) -> None:
        share = self._shares[tenant]
        if not share.trims:
            self._remove(tenant, next(iter(share.entries)))
            return
        key, trim = share.trims.popitem(last=False)
        value, size_bytes = share.entries[key]
        trimmed_bytes = trim()
        share.entries[key] = value, trimmed_bytes
        self._count(share, trimmed_bytes - size_bytes)

    def _remove(self, tenant: str, key: Key) -> None:
        share = self._shares.get(tenant)
        if share is None or key not in share.entries:
            return
        _, size_bytes = share.entries.pop(key)
        share.trims.pop(key, None)
        self._count(share, -size_bytes)
        if not share.entries:
            del self._shares[tenant]

    def _count(self, share: _Share[Key, Value], added_bytes: int) -> None:
        share.size_bytes += added_bytes
        self.size_bytes += added_bytes
