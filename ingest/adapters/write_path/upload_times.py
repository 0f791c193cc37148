"""The time at which each recent upload first arrived, shared by all web processes through Redis.

A profile's identity includes its time. A file without a timestamp gets the current time, so a retry would be another
profile. Giving the retry the time of the first attempt makes it the same profile, which is deduplicated like a replica.
"""

from __future__ import annotations

import redis

from ingest.adapters.redis.keys import upload_key


class RedisUploadTimes:
    """Records the first arrival of uploads. Thread-safe."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def first_arrival_ns(self, tenant: str, digest: str, now_ns: int, ttl_ms: int) -> int | None:
        """Return when the upload with `digest` first arrived, or None if Redis is unavailable.

        A new upload is recorded with `now_ns` for `ttl_ms`; repeating it does not extend that time.
        """
        key = upload_key(tenant, digest)
        try:
            with self._client.pipeline() as transaction:
                transaction.set(key, now_ns, nx=True, px=ttl_ms)
                transaction.get(key)
                _, first_ns = transaction.execute()
        except redis.RedisError:
            return None
        return int(first_ns)
