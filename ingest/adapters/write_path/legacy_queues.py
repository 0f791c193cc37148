"""Moves messages from unprefixed queues to the queues of a named ring during an upgrade.

Up to version 0.5, all clusters used the same, unprefixed queue names. During a rolling upgrade, old processes still
write to the unprefixed queues, so new processes move those messages to their own queues. The messages need no change,
because each message names its payload and reply key.

The unprefixed queues now belong to the ring with the default name, which may have old processes too. No messages are
moved while the default ring is in use.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import redis
import structlog

from ingest.adapters.redis.celery_internals import parse_task_message
from ingest.adapters.redis.keys import UNUPLOADED_KEY
from ingest.polling_thread import PollingThread
from ring.config import DEFAULT_NAME
from ring.redis_store import RedisRingStore

log = structlog.get_logger(__name__)

#: Polling intervals. After a message is found, the short interval applies for BUSY_FOR_SECONDS, because pushes are
#: waiting for their acks.
IDLE_SECONDS, BUSY_SECONDS = 1.0, 0.05
BUSY_FOR_SECONDS = 60.0
#: Messages moved per script call.
_BATCH = 100

#: KEYS: source, destination. ARGV: the messages, oldest first. Returns the number moved.
_MOVE = """
local moved = 0
for _, message in ipairs(ARGV) do
  if redis.call('LREM', KEYS[1], -1, message) == 1 then
    redis.call('LPUSH', KEYS[2], message)
    moved = moved + 1
  end
end
return moved
"""

#: KEYS: source, destination. ARGV: ingesters. Moves the time of each ingester's oldest pending upload.
_MOVE_MARKS = """
for _, instance in ipairs(ARGV) do
  local since = redis.call('ZSCORE', KEYS[1], instance)
  if since then
    redis.call('ZADD', KEYS[2], 'LT', since, instance)
    redis.call('ZREM', KEYS[1], instance)
  end
end
"""


class LegacyQueues:
    """Moves messages to this ring's queues, on demand or continuously in a background thread."""

    def __init__(self, client: redis.Redis, prefix: str, ttl_seconds: float, queues: Sequence[str] = ()) -> None:
        """Create the mover for the ring whose key prefix is ``prefix``.

        ``ttl_seconds`` is the payload TTL. The background thread moves messages to ``queues``.
        """
        self._client = client
        self._prefix = prefix
        self._ttl_ms = round(ttl_seconds * 1000)
        self._queues = queues
        self._default_ring = RedisRingStore(client, DEFAULT_NAME)
        self._move = client.register_script(_MOVE)
        self._move_marks = client.register_script(_MOVE_MARKS)
        self._busy_polls = 0
        self._thread = PollingThread("earlier-queues", self._poll, IDLE_SECONDS)

    def start(self) -> None:
        """Start moving messages in the background."""
        self._thread.start(after_seconds=IDLE_SECONDS)

    def close(self) -> None:
        """Stop the background thread."""
        self._thread.close()

    def take(self, queues: Iterable[str]) -> int:
        """Move messages to each of `queues` from the unprefixed queue of the same name.

        Returns the number of moved messages. Raises redis.RedisError.
        """
        return sum(self._take(queue) for queue in queues)

    def take_marks(self, instances: Iterable[str]) -> None:
        """Move the pending-upload timestamps of `instances` from the unprefixed key to this ring's key.

        Each timestamp is the time of the oldest data that an ingester has not uploaded yet. A running ingester would
        publish its timestamp again, but an ingester that is down cannot.
        """
        earlier, ids = UNUPLOADED_KEY.removeprefix(self._prefix), list(instances)
        marked: Any = self._client.zrange(earlier, 0, -1)
        if not {name.decode() for name in marked}.isdisjoint(ids) and not self._default_ring_is_used():
            self._move_marks(keys=[earlier, self._prefix + earlier], args=ids)

    def _take(self, queue: str) -> int:
        earlier = queue.removeprefix(self._prefix)
        taken = passed = 0
        while waiting := self._oldest(earlier, passed):
            wanted = [message for message in waiting if _is_earlier(message)]
            passed += len(waiting) - len(wanted)
            if wanted:
                taken += int(self._move(keys=[earlier, self._prefix + earlier], args=wanted))
        return taken

    def _oldest(self, queue: str, passed: int) -> list[bytes]:
        """Return the oldest messages of an unprefixed queue. `passed` is the number of messages to skip.

        Returns nothing if the ring with the default name is in use, because the queue then belongs to that ring.
        """
        found: Any = self._client.lrange(queue, -_BATCH - passed, -1 - passed)
        # Check the default ring after reading. If it is still unused, the messages that were read cannot belong to it.
        return found[::-1] if found and not self._default_ring_is_used() else []

    def _default_ring_is_used(self) -> bool:
        """Return whether the default ring has had an ingester within the payload TTL."""
        view = self._default_ring.load().view
        seen = [instance.heartbeat_ms for instance in view.ring] + [
            change.at_ms for change in self._default_ring.history(1)
        ]
        return view.ring_ms - max(seen, default=0) < self._ttl_ms

    def _poll(self) -> float:
        self._busy_polls = max(0, self._busy_polls - 1)
        try:
            if taken := self.take(self._queues):
                if not self._busy_polls:
                    log.info("older_processes_send", queues=self._queues, messages=taken)
                self._busy_polls = round(BUSY_FOR_SECONDS / BUSY_SECONDS)
        except redis.RedisError as error:
            log.debug("earlier_queues_unreadable", error=str(error))
        return BUSY_SECONDS if self._busy_polls else IDLE_SECONDS


def _is_earlier(raw: bytes) -> bool:
    """Return whether a message was sent by an old version, whose task arguments contain no ring name.

    See :func:`ingest.adapters.redis.keys.new_name`.
    """
    parsed = parse_task_message(raw)
    return parsed is not None and not any(isinstance(argument, str) and "/" in argument for argument in parsed[1])
