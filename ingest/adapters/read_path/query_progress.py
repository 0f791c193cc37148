"""Progress of queries that clients gave a name: the answering web process writes it, any other one can read it."""

from __future__ import annotations

import time
from uuid import UUID

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import progress_key
from ingest.querier.types import UnavailableError
from ingest.reading.progress import Progress

log = structlog.get_logger(__name__)

#: How long it is known how far a query was.
TTL_SECONDS = 60
#: Pause between two messages; clients look less often.
TELL_SECONDS = 1.0

_decoder = msgspec.msgpack.Decoder(tuple[int, int])


class QueryProgress:
    """Named by their clients."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def count(self, query: UUID) -> Progress:
        """Return the counter of a query's blocks, which is also noted here."""

        def tell(read: int, blocks: int) -> None:
            try:
                self._client.set(progress_key(query), msgspec.msgpack.encode((read, blocks)), ex=TTL_SECONDS)
            except redis.RedisError as error:  # the answer does not depend on it
                log.warning("query_progress_not_told", problem=str(error))

        return Progress(tell, TELL_SECONDS, time.monotonic)

    def of(self, query: UUID) -> tuple[int, int]:
        """Return the number of blocks that were read and their total, zeros while that is not known.

        Raises UnavailableError when Redis cannot be reached.
        """
        try:
            found = self._client.get(progress_key(query))
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        return (0, 0) if found is None else _decoder.decode(found)  # type: ignore[arg-type]
