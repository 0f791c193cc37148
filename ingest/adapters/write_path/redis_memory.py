"""Monitors the memory usage of Redis, and decides whether pushes and hints are still accepted.

A hint is a write that is queued for an unavailable ingester.
"""

import time
from collections.abc import Callable, Collection, Mapping
from typing import Any

import redis
import structlog

from ingest.adapters.redis.keys import write_queue
from ingest.adapters.write_path.redis_metrics import show_redis
from ingest.polling_thread import PollingThread
from ingest.profiles.reasons import Reason, Rejection

log = structlog.get_logger(__name__)

#: Hints for unavailable ingesters are queued only while memory usage is below this fraction. The remaining memory is
#: reserved for healthy ingesters.
HINTS_BELOW = 0.5
#: Pushes are accepted only while memory usage is below this fraction. The remaining memory is reserved for acks,
#: queries, the ring, and the pushes that arrived since the last poll.
PUSHES_BELOW = 0.9
#: The only maxmemory policy under which a full server rejects writes. Any other policy evicts unread pushes.
NO_EVICTION = "noeviction"
#: Polling interval.
PERIOD_SECONDS = 1.0

_FULL = Rejection(
    Reason.REDIS_FULL,
    "Redis is near its maxmemory, with queued pushes or the keys of another application; nothing was stored. "
    "Try again.",
)


class RedisMemory:
    """Polls Redis once per second in a background thread, so that callers read the results without I/O.

    While Redis is unavailable, the last known memory usage applies.
    """

    def __init__(
        self,
        client: redis.Redis,
        bound_bytes: int,
        instances: Callable[[], Collection[str]],
        show: Callable[[float, Mapping[str, int]], None] = show_redis,
    ) -> None:
        """Create the monitor.

        ``bound_bytes`` is the memory limit to assume if Redis has no ``maxmemory``. Each poll reads the queue lengths
        of the ingesters in ``instances``, and passes them to the callback ``show``.
        """
        self._show = show
        self.depths: Mapping[str, int] = {}  #: queued pushes by ingester; empty if Redis is down
        self.unavailable_since_ms: int | None = None  #: Unix time of the first failed poll; None if Redis is up
        self._client = client
        self._bound_bytes = bound_bytes
        self._instances = instances
        self._shown: set[str] = set()
        self._share = 0.0
        self._policy = NO_EVICTION
        self._thread = PollingThread("redis-memory", self.poll, PERIOD_SECONDS)

    def start(self) -> None:
        """Poll once, then start the polling thread."""
        self.poll()
        self._thread.start(after_seconds=PERIOD_SECONDS)

    def close(self) -> None:
        """Stop the polling thread."""
        self._thread.close()

    @property
    def share(self) -> float:
        """The memory in use, as a fraction of the limit."""
        return self._share

    @property
    def has_capacity_for_hints(self) -> bool:
        """Whether Redis has enough free memory to queue writes (*hints*) for unavailable ingesters."""
        return self._share < HINTS_BELOW

    def rejection(self) -> Rejection | None:
        """Return the rejection for pushes if Redis is nearly full, otherwise None."""
        return None if self._share < PUSHES_BELOW else _FULL

    def saw_full(self) -> None:
        """Record that Redis rejected a write as out of memory. Redis counts as full until the next poll."""
        self._share = max(self._share, 1.0)

    def poll(self) -> None:
        """Poll Redis now."""
        # Continue to report the queues of ingesters that left the ring, because their messages are being rerouted.
        self._shown.update(self._instances())
        shown = sorted(self._shown)
        pipeline = self._client.pipeline(transaction=False)
        pipeline.info("memory")
        for instance in shown:
            pipeline.llen(write_queue(instance))
        polled_ms = time.time_ns() // 1_000_000
        try:
            memory, *depths = pipeline.execute(raise_on_error=False)
        except redis.RedisError as error:
            log.debug("redis_memory_unknown", error=str(error))
            self.unavailable_since_ms, self.depths = self.unavailable_since_ms or polled_ms, {}
            return
        self.unavailable_since_ms = None
        if isinstance(memory, Exception):
            # INFO is forbidden, so only rejected writes reveal that Redis is full. Allow writes until Redis rejects
            # another write.
            self._share = 0.0
        else:
            self._share = share_of(memory, self._bound_bytes)
            self._warn_of(memory.get("maxmemory_policy", NO_EVICTION))
        self.depths = {name: depth for name, depth in zip(shown, depths, strict=True) if type(depth) is int}
        self._show(self._share, self.depths)

    def _warn_of(self, policy: str) -> None:
        """Log a warning if the ``maxmemory-policy`` evicts keys. The warning is repeated only if the policy changes."""
        if policy not in (NO_EVICTION, self._policy):
            log.warning("redis_drops_keys_when_full", policy=policy, hint=f"Set maxmemory-policy {NO_EVICTION}.")
        self._policy = policy


def share_of(memory: dict[str, Any], bound_bytes: int) -> float:
    """Return the memory usage of Redis as a fraction of its limit.

    ``memory`` is the output of ``INFO memory``. The limit is ``maxmemory``, or ``bound_bytes`` if that is not set.
    """
    return float(memory["used_memory"]) / (int(memory.get("maxmemory", 0)) or bound_bytes)
