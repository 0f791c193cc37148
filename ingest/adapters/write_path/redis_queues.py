"""Inspects and empties the ingesters' queues in Redis, for rerouting and administration."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any

import redis

from ingest.adapters.redis.keys import instance_of_queue, payload_key, read_queue, write_queue
from ingest.adapters.write_path.batch_writer import parse_push_message
from ingest.distributor.reroute import QueuedMessage, Queues, QueuesUnreachableError

#: The COUNT hint for SCAN.
_SCAN_COUNT = 1000
#: Maximum number of queues that one scan returns. Later scans find the remaining queues once these are gone.
_MAX_FOUND = 10_000


@dataclass(frozen=True, slots=True)
class QueueInfo:
    """Statistics of one ingester's queues."""

    instance: str
    messages: int  #: push messages
    reads: int  #: read and maintenance messages
    oldest_seconds: float | None  #: age of the oldest queued push; None if its payload has expired


class RedisQueues(Queues):
    """Reads and empties queues. Celery pushes on the left of a list and pops from the right."""

    def __init__(self, client: redis.Redis, payload_keep_seconds: int) -> None:
        self._client = client
        self._payload_ttl_seconds = payload_keep_seconds

    def instances(self) -> set[str]:
        """Return the ids of all ingesters that have a non-empty queue."""
        owners = [instance_of_queue(key.decode("utf-8", "replace")) for key in _call_redis(self._scan)]
        return {owner for owner in owners if owner is not None}

    def infos(self, instances: Iterable[str]) -> list[QueueInfo]:
        """Return the queue statistics of `instances`, sorted by id."""
        return [self._info(instance) for instance in sorted(instances)]

    def depth(self, instance: str) -> int:
        """Return the number of queued push messages."""
        return int(_call_redis(lambda: self._client.llen(write_queue(instance))))

    def oldest(self, instance: str) -> QueuedMessage | None:
        """Return the oldest message without removing it."""
        raw: Any = _call_redis(lambda: self._client.lindex(write_queue(instance), -1))
        return None if raw is None else QueuedMessage(raw, payload_names(raw))

    def remove(self, instance: str, message: QueuedMessage) -> None:
        """Remove a message if it is still queued. This allocates no memory, so it works when Redis is full."""
        _call_redis(lambda: self._client.lrem(write_queue(instance), -1, message.raw))  # type: ignore[arg-type]

    def payloads(self, names: Sequence[str]) -> list[bytes | None]:
        """Return the payloads, with None in place of each expired payload."""
        if not names:
            return []
        found: Any = _call_redis(lambda: self._client.mget([payload_key(name) for name in names]))
        return list(found)

    def drop(self, instance: str) -> int:
        """Delete the push queue and return the number of messages in it."""
        return self._drop(write_queue(instance))

    def drop_reads(self, instance: str) -> int:
        """Delete the read queue and return the number of deleted messages. Their senders timed out long ago."""
        return self._drop(read_queue(instance))

    def _drop(self, queue: str) -> int:
        with self._client.pipeline(transaction=True) as pipeline:
            pipeline.llen(queue)
            pipeline.unlink(queue)
            return int(_call_redis(pipeline.execute)[0])

    def _scan(self) -> list[bytes]:
        found = self._client.scan_iter(match=write_queue("*"), count=_SCAN_COUNT, _type="list")
        return list(islice(found, _MAX_FOUND))

    def _info(self, instance: str) -> QueueInfo:
        oldest = self.oldest(instance)
        names = oldest.payload_names if oldest is not None else None
        age_seconds: float | None = None
        if names:
            left_ms: Any = _call_redis(lambda: self._client.pttl(payload_key(names[0])))
            if left_ms >= 0:
                age_seconds = max(0.0, self._payload_ttl_seconds - left_ms / 1000)
        reads: Any = _call_redis(lambda: self._client.llen(read_queue(instance)))
        return QueueInfo(instance, self.depth(instance), reads, age_seconds)


def payload_names(raw: bytes) -> tuple[str, ...] | None:
    """Return the payload names in a push message, or None if `raw` is not a push message."""
    message = parse_push_message(raw)
    return None if message is None else tuple(message.payload_names)


def _call_redis[T](call: Callable[[], T]) -> T:
    try:
        return call()
    except redis.RedisError as error:
        raise QueuesUnreachableError(str(error)) from error
