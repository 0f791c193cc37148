"""Takes over what waits in queues without the ring's name, where a cluster has a ring of its own name.

Up to version 0.5 every cluster used the same queues. While such a cluster is upgraded its older processes still write
there, so its newer ones move those messages to where they look. Everything else about a message stays: its payload and
whom to answer are named in it.

The queues are those of the ring with the default name now, which may have older processes of its own. Nothing is moved
while that ring is in use.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence
from typing import Any

import redis
import structlog

from ingest.adapters.redis.celery_messages import parse_task_message
from ingest.adapters.redis.keys import UNUPLOADED_KEY
from ring.config import DEFAULT_NAME
from ring.redis_store import RedisRingStore

log = structlog.get_logger(__name__)

#: Seconds between two looks, and for how long after a find they are frequent: pushes wait for their answers.
IDLE_SECONDS, BUSY_SECONDS = 1.0, 0.05
BUSY_FOR_SECONDS = 60.0
#: Messages moved in one step.
_BATCH = 100

#: KEYS: from, to. ARGV: messages, the oldest first. Returns how many it moved.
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

#: KEYS: from, to. ARGV: ingesters. Moves since when each holds data that is not uploaded.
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
    """Moves messages to the queues of this ring, once or on a thread until it is closed."""

    def __init__(self, client: redis.Redis, prefix: str, ttl_seconds: float, queues: Sequence[str] = ()) -> None:
        """``prefix`` is what names of this ring begin with, ``ttl_seconds`` the life of a payload. The thread fills
        ``queues``.
        """
        self._client = client
        self._prefix = prefix
        self._keep_ms = round(ttl_seconds * 1000)
        self._queues = queues
        self._default_ring = RedisRingStore(client, DEFAULT_NAME)
        self._move = client.register_script(_MOVE)
        self._move_marks = client.register_script(_MOVE_MARKS)
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="earlier-queues", daemon=True)

    def start(self) -> None:
        """Go on taking over until closed."""
        self._thread.start()

    def close(self) -> None:
        """Stop."""
        self._closing.set()
        self._thread.join()

    def take(self, queues: Iterable[str]) -> int:
        """Fill these queues from those without the prefix; returns with how much. Raises redis.RedisError."""
        return sum(self._take(queue) for queue in queues)

    def take_marks(self, instances: Iterable[str]) -> None:
        """Learn since when these ingesters hold data: one that is down does not say it again."""
        earlier, asked = UNUPLOADED_KEY.removeprefix(self._prefix), list(instances)
        marked: Any = self._client.zrange(earlier, 0, -1)
        if not {name.decode() for name in marked}.isdisjoint(asked) and not self._default_ring_is_used():
            self._move_marks(keys=[earlier, self._prefix + earlier], args=asked)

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
        """Return the oldest messages after these many; none where they are those of the ring with the default name."""
        found: Any = self._client.lrange(queue, -_BATCH - passed, -1 - passed)
        # Asked after the read, because what was there before that ring began is not its own.
        return found[::-1] if found and not self._default_ring_is_used() else []

    def _default_ring_is_used(self) -> bool:
        """Return whether the default ring has had an ingester within the life of a push."""
        view = self._default_ring.load().view
        seen = [one.heartbeat_ms for one in view.ring] + [change.at_ms for change in self._default_ring.history(1)]
        return view.ring_ms - max(seen, default=0) < self._keep_ms

    def _run(self) -> None:
        busy_looks = 0
        while not self._closing.wait(BUSY_SECONDS if busy_looks else IDLE_SECONDS):
            busy_looks = max(0, busy_looks - 1)
            try:
                if taken := self.take(self._queues):
                    if not busy_looks:
                        log.info("older_processes_send", queues=self._queues, messages=taken)
                    busy_looks = round(BUSY_FOR_SECONDS / BUSY_SECONDS)
            except redis.RedisError as error:
                log.debug("earlier_queues_unreadable", error=str(error))


def _is_earlier(raw: bytes) -> bool:
    """Return whether a message is a task without the name of a ring, see
    :func:`ingest.adapters.redis.keys.new_name`.
    """
    parsed = parse_task_message(raw)
    return parsed is not None and not any(isinstance(one, str) and "/" in one for one in parsed[1])
