"""Caches the replies about periods of finished days. A key names immutable blocks, so no entry needs invalidation.

The cache is in the querier, because a year takes up to 46 tasks per query even if workers have the results. The first
view in each web process reads the stored views of periods; see :mod:`ingest.storage.sums.periods`.
"""

import threading
from typing import Final

import pyarrow as pa

from ingest.query_executor.messages import ReadReply, decode_reply, encode_reply
from ingest.scheduling.fair_cache import FairCache

#: The limit of a process. The home page, a service's page and an endpoint's for a year take about 2 MiB.
CACHE_BYTES: Final = 64 << 20
#: A reply may take this share of the cache, so that it cannot evict all others.
_MAX_SHARE: Final = 1 / 16
#: Approximate memory use of an entry, apart from its reply.
_ENTRY_BYTES: Final = 500
_ZSTD: Final = pa.Codec("zstd", compression_level=1)


class PeriodCache:
    """An LRU cache of compressed replies. Eviction starts with the tenant that has the most bytes. Thread-safe."""

    def __init__(self, max_bytes: int = CACHE_BYTES) -> None:
        #: Each entry is a compressed reply and its original size.
        self._entries = FairCache[bytes, tuple[bytes, int]](max_bytes)
        self._lock = threading.Lock()

    def get(self, tenant: str, key: bytes) -> ReadReply | None:
        with self._lock:
            if (entry := self._entries.peek(tenant, key)) is None:
                return None
            self._use(tenant, key, *entry)
        return decode_reply(_ZSTD.decompress(*entry, asbytes=True))

    def put(self, tenant: str, key: bytes, reply: ReadReply) -> bool:
        """Cache a reply. Return False if it is too large."""
        encoded = encode_reply(reply)
        compressed = _ZSTD.compress(encoded, asbytes=True)
        if len(compressed) > _MAX_SHARE * self._entries.max_bytes:
            return False
        with self._lock:
            self._use(tenant, key, compressed, len(encoded))
        return True

    def _use(self, tenant: str, key: bytes, compressed: bytes, original_bytes: int) -> None:
        self._entries.put(tenant, key, (compressed, original_bytes), len(compressed) + _ENTRY_BYTES)
