"""Cancels a query by its id, from any web process.

The process that receives the cancel request records it in Redis, and the process that runs the query polls Redis.
Administrators cancel queries this way. So do pages, because a proxy may keep its own request open after the browser has
left.
"""

import time
from collections.abc import Sequence
from typing import Any
from uuid import UUID

import redis

from ingest.adapters.redis.keys import cancelled_key
from ingest.querier.types import UnavailableError
from ingest.scheduling.cancellation import CancellationCheck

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

    def among(self, queries: Sequence[UUID]) -> set[UUID]:
        """Return those of the queries that are cancelled. Raises redis.RedisError."""
        marks: Any = self._client.mget(map(cancelled_key, queries)) if queries else ()
        return {query for query, mark in zip(queries, marks, strict=True) if mark is not None}

    def watch(self, query: UUID) -> CancellationCheck:
        """Return a cancellation check for the query. While Redis is unavailable, the query counts as not cancelled."""

        def is_wanted() -> bool:
            try:
                return not self._client.exists(cancelled_key(query))
            except redis.RedisError:
                return True

        return CancellationCheck(is_wanted, CANCEL_POLL_SECONDS, time.monotonic)
