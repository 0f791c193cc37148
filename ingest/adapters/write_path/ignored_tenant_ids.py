"""The tenant ids under which clients have pushed while multi-tenancy was off. All web processes share them."""

import threading
import time
from contextlib import suppress
from typing import cast

import redis
from cachetools import TTLCache

from ingest.adapters.redis.keys import ignored_tenant_ids_key

#: Of two ids, at least one differs from the id in a query. A query may also name several.
_MAX_IDS = 64
#: How often a process writes an id that is in use, so that a Redis that has lost its data learns it again.
_REPEAT_SECONDS = 60
#: Ids are forgotten when no client has sent any for this long.
_TTL_SECONDS = 30 * 24 * 3600


class RedisIgnoredTenantIds:
    """Stores the ids that were used last. Thread-safe. While Redis is down, it has none."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client
        self._written: TTLCache[str, bool] = TTLCache(1024, _REPEAT_SECONDS)
        self._lock = threading.Lock()

    def add(self, tenant_id: str) -> None:
        with self._lock:
            if tenant_id in self._written:
                return
            self._written[tenant_id] = True
        key = ignored_tenant_ids_key()
        with suppress(redis.RedisError), self._client.pipeline() as transaction:
            transaction.zadd(key, {tenant_id: time.time()})
            transaction.zremrangebyrank(key, 0, -_MAX_IDS - 1)
            transaction.expire(key, _TTL_SECONDS)
            transaction.execute()

    def all(self) -> set[str]:
        try:
            return {name.decode() for name in cast("list[bytes]", self._client.zrange(ignored_tenant_ids_key(), 0, -1))}
        except redis.RedisError:
            return set()
