"""Queries that pages gave up.

The web server does not tell an application that its client is gone. So a page says it, to whichever web process takes
the request, and the one that answers the query looks here.
"""

from __future__ import annotations

import time
from uuid import UUID

import redis

from ingest.adapters.redis.keys import given_up_key
from ingest.querier.types import UnavailableError
from ingest.storage.parts.cancellation import CancellationCheck

#: How long it is known that a query was given up; whoever answers it looks several times a second.
TTL_SECONDS = 60
#: Pause between two looks.
LOOK_SECONDS = 0.25


class CancelledQueries:
    """Named by their pages."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def add(self, query: UUID) -> None:
        """Mark a query as abandoned. Raises UnavailableError when Redis cannot be reached."""
        try:
            self._client.set(given_up_key(query), b"", ex=TTL_SECONDS)
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error

    def watch(self, query: UUID) -> CancellationCheck:
        """Return a watch that says whether a query is still wanted; while Redis is away it may be."""

        def is_wanted() -> bool:
            try:
                return not self._client.exists(given_up_key(query))
            except redis.RedisError:
                return True

        return CancellationCheck(is_wanted, LOOK_SECONDS, time.monotonic)
