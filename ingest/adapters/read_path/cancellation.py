"""Lets a page cancel the queries that it started.

The web server does not notify the application when a client disconnects, so the page sends a cancel request. The web
process that receives this request records the cancellation in Redis. The process that runs the query polls Redis for
the cancellation.
"""

from __future__ import annotations

import time
from uuid import UUID

import redis

from ingest.adapters.redis.keys import cancelled_key
from ingest.querier.types import UnavailableError
from ingest.storage.parts.cancellation import CancellationCheck

#: How long a cancellation is stored. The process that runs the query polls several times per second.
TTL_SECONDS = 60
#: Polling interval.
CANCEL_POLL_SECONDS = 0.25


class CancelledQueries:
    """Tracks cancelled queries by the id that the page assigned to them."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def add(self, query: UUID) -> None:
        """Mark a query as cancelled. Raises UnavailableError if Redis is unavailable."""
        try:
            self._client.set(cancelled_key(query), b"", ex=TTL_SECONDS)
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error

    def watch(self, query: UUID) -> CancellationCheck:
        """Return a cancellation check for the query. While Redis is unavailable, the query counts as not cancelled."""

        def is_wanted() -> bool:
            try:
                return not self._client.exists(cancelled_key(query))
            except redis.RedisError:
                return True

        return CancellationCheck(is_wanted, CANCEL_POLL_SECONDS, time.monotonic)
