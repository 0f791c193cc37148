"""Since when each ingester holds data that is not in the bucket yet: one sorted set in Redis.

A reader's look-back has to reach that far, also when the bucket has been away for longer than anybody planned. The
entry of an ingester that died stays, because its data does.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from typing import Any

import redis

from ingest.adapters.redis.keys import UNUPLOADED_KEY
from ingest.querier.types import UnavailableError

#: How long an answer is good for. What matters is held for longer than the look-back, which is hours.
TTL_SECONDS = 1.0


def publish_oldest(client: redis.Redis, instance: str, oldest_ms: int | None) -> None:
    """Publish the time (Unix milliseconds) of the oldest data that only this ingester has; None without any."""
    if oldest_ms is None:
        client.zrem(UNUPLOADED_KEY, instance)
    else:
        client.zadd(UNUPLOADED_KEY, {instance: oldest_ms})


class PendingUploads:
    """Asks for the oldest of all, at most once in :data:`TTL_SECONDS`."""

    def __init__(self, client: redis.Redis, clock_seconds: Callable[[], float] = time.monotonic) -> None:
        self._client = client
        self._clock_seconds = clock_seconds
        self._known: tuple[float, dict[str, int]] | None = None  #: when it was asked, and since when by ingester

    def oldest_ms(self, instances: Collection[str]) -> int | None:
        """Return since when any of these ingesters holds such data. Raises UnavailableError when Redis is away."""
        known, now_seconds = self._known, self._clock_seconds()
        if known is None or now_seconds - known[0] >= TTL_SECONDS:
            known = self._known = now_seconds, self._ask()
        return min((since_ms for name, since_ms in known[1].items() if name in instances), default=None)

    def _ask(self) -> dict[str, int]:
        try:
            found: Any = self._client.zrange(UNUPLOADED_KEY, 0, -1, withscores=True)
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        return {name.decode(): int(score) for name, score in found}
