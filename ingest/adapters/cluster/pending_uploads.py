"""Tracks the age of the oldest data that each ingester has not uploaded yet.

The timestamps are stored in a Redis sorted set. Queries must look back far enough to read that data from the ingesters,
even after an unexpectedly long bucket outage. The entry of a dead ingester is not removed, because its data has still
not been uploaded.
"""

import time
from collections.abc import Callable, Collection
from typing import Any

import redis

from ingest.adapters.redis.keys import UNUPLOADED_KEY
from ingest.querier.types import UnavailableError

#: How long a result is cached. Staleness is harmless, because only data older than the default lookback of several
#: hours affects queries.
TTL_SECONDS = 1.0


def publish_oldest(client: redis.Redis, instance: str, oldest_ms: int | None) -> None:
    """Publish the timestamp of the ingester's oldest pending data, in Unix milliseconds.

    If the timestamp is None, remove the ingester's entry.
    """
    if oldest_ms is None:
        client.zrem(UNUPLOADED_KEY, instance)
    else:
        client.zadd(UNUPLOADED_KEY, {instance: oldest_ms})


class PendingUploads:
    """Reads the pending-upload times of all ingesters, and caches them for :data:`TTL_SECONDS`."""

    def __init__(self, client: redis.Redis, clock_seconds: Callable[[], float] = time.monotonic) -> None:
        self._client = client
        self._clock_seconds = clock_seconds
        self._known: tuple[float, dict[str, int]] | None = None  #: (fetch time, oldest data by ingester)

    def oldest_ms(self, instances: Collection[str]) -> int | None:
        """Return the time of the oldest pending data on any of `instances`, or None if there is none.

        Raises UnavailableError if Redis is unavailable.
        """
        known, now_seconds = self._known, self._clock_seconds()
        if known is None or now_seconds - known[0] >= TTL_SECONDS:
            known = self._known = now_seconds, self._fetch()
        return min((since_ms for name, since_ms in known[1].items() if name in instances), default=None)

    def _fetch(self) -> dict[str, int]:
        try:
            found: Any = self._client.zrange(UNUPLOADED_KEY, 0, -1, withscores=True)
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        return {name.decode(): int(score) for name, score in found}
