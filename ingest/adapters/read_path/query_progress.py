"""Stores the progress of queries that have a client-assigned id.

The process that runs a query writes the progress, and any process can read the progress.
"""

import time
from uuid import UUID

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import progress_key
from ingest.querier.types import UnavailableError
from ingest.query_executor.progress import Progress

log = structlog.get_logger(__name__)

#: How long progress is stored.
TTL_SECONDS = 60
#: Minimum interval between updates. Clients poll less often than this.
UPDATE_SECONDS = 1.0

_decoder = msgspec.msgpack.Decoder(tuple[int, int])


class QueryProgress:
    """Stores the progress of queries in Redis, by their client-assigned ids."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def count(self, query: UUID) -> Progress:
        """Return a counter of the blocks that a query has read. The counter publishes the progress to Redis."""

        def report(read: int, blocks: int) -> None:
            try:
                self._client.set(progress_key(query), msgspec.msgpack.encode((read, blocks)), ex=TTL_SECONDS)
            except redis.RedisError as error:  # progress is optional, so the query continues
                log.warning("query_progress_not_told", problem=str(error))

        return Progress(report, UPDATE_SECONDS, time.monotonic)

    def of(self, query: UUID) -> tuple[int, int]:
        """Return ``(blocks read, total blocks)``, or zeros if the progress is not known yet.

        Raises UnavailableError if Redis is unavailable.
        """
        try:
            found = self._client.get(progress_key(query))
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        return (0, 0) if found is None else _decoder.decode(found)  # type: ignore[arg-type]
