"""Caches the replies about periods of finished days. A key names immutable blocks, so no entry needs invalidation."""

from __future__ import annotations

import threading
from collections import Counter, OrderedDict
from typing import Final

import pyarrow as pa

from ingest.query_executor.messages import ReadReply, decode_reply, encode_reply

#: The limit of a process. The home page, a service's page and an endpoint's for a year take about 2 MiB.
CACHE_BYTES: Final = 64 << 20
#: A reply may take this share of the cache, so that it cannot evict all others.
_MAX_SHARE: Final = 1 / 16
#: Approximate memory use of an entry, apart from its reply.
_ENTRY_BYTES: Final = 300
_ZSTD: Final = pa.Codec("zstd", compression_level=1)


class PeriodCache:
    """An LRU cache of compressed replies. Eviction starts with the tenant that has the most bytes. Thread-safe."""

    def __init__(self, max_bytes: int = CACHE_BYTES) -> None:
        self._max_bytes = max_bytes
        #: By tenant and key: a compressed reply and its original size. The least recently used comes first.
        self._entries: dict[str, OrderedDict[bytes, tuple[bytes, int]]] = {}
        self._tenant_bytes: Counter[str] = Counter()
        self._lock = threading.Lock()
        self._size_bytes = 0

    def get(self, tenant: str, key: bytes) -> ReadReply | None:
        with self._lock:
            entries = self._entries.get(tenant)
            if entries is None or key not in entries:
                return None
            entries.move_to_end(key)
            compressed, size_bytes = entries[key]
        return decode_reply(_ZSTD.decompress(compressed, size_bytes, asbytes=True))

    def put(self, tenant: str, key: bytes, reply: ReadReply) -> bool:
        """Cache a reply. Return False if it is too large."""
        encoded = encode_reply(reply)
        compressed = _ZSTD.compress(encoded, asbytes=True)
        if len(compressed) > _MAX_SHARE * self._max_bytes:
            return False
        with self._lock:
            entries = self._entries.setdefault(tenant, OrderedDict())
            if key not in entries:
                entries[key] = compressed, len(encoded)
                self._count(tenant, len(compressed) + _ENTRY_BYTES)
            while self._size_bytes > self._max_bytes:
                self._evict_one()
        return True

    def _evict_one(self) -> None:
        [(tenant, _)] = self._tenant_bytes.most_common(1)
        _, (compressed, _) = self._entries[tenant].popitem(last=False)
        self._count(tenant, -len(compressed) - _ENTRY_BYTES)
        if not self._entries[tenant]:
            del self._entries[tenant], self._tenant_bytes[tenant]

    def _count(self, tenant: str, size_bytes: int) -> None:
        self._tenant_bytes[tenant] += size_bytes
        self._size_bytes += size_bytes
