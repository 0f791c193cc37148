"""The time at which each recent upload first arrived, shared by all web processes through Redis.

A profile's identity includes its timestamp. A file without a timestamp gets the current time, so a retried upload would
be stored as a second profile. To prevent this, a retry gets the timestamp of the first attempt, and is then
deduplicated like a replica.
"""

import redis

from ingest.adapters.redis.keys import upload_key


class RedisUploadTimes:
    """Records the first arrival of uploads. Thread-safe."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def first_arrival_ns(self, tenant: str, digest: str, now_ns: int, ttl_ms: int) -> int | None:
        """Return when the upload with `digest` first arrived, or None if Redis is unavailable.

        For a new upload, record `now_ns` as its arrival time. The record expires after `ttl_ms`, even if the upload is
        repeated.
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
