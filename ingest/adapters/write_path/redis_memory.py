"""Watches the memory of Redis: what may still be put into it, and the message for refused pushes."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Mapping
from typing import Any

import redis
import structlog

from ingest.adapters.redis.keys import write_queue
from ingest.adapters.write_path.metrics import show_redis
from ingest.profiles.reasons import Reason, Rejection

log = structlog.get_logger(__name__)

#: Share of its memory up to which messages are left for ingesters that are away; the rest is for those that are there.
HINTS_BELOW = 0.5
#: Share up to which pushes are taken. What is left takes answers, queries, the ring and pushes of the last second.
PUSHES_BELOW = 0.9
#: The policy with which a server that is full refuses writes. With any other it drops pushes that nobody has read.
KEEPS_ALL = "noeviction"
#: Seconds between two looks.
PERIOD_SECONDS = 1.0

_FULL = Rejection(
    Reason.REDIS_FULL,
    "Redis is nearly full of pushes that ingesters have not processed yet; nothing was stored. Try again.",
)


class RedisMemory:
    """Looks at Redis once a second on a thread of its own; its answers cost nothing and are at most that old.

    While Redis cannot be reached the last answer stands.
    """

    def __init__(
        self,
        client: redis.Redis,
        bound_bytes: int,
        instances: Callable[[], Collection[str]],
        show: Callable[[float, Mapping[str, int]], None] = show_redis,
    ) -> None:
        """``bound_bytes`` counts for a server without a bound. ``instances`` names whose queues to ``show``."""
        self._show = show
        self.depths: Mapping[str, int] = {}  #: messages of pushes by ingester; empty while Redis is away
        self.unavailable_since_ms: int | None = None  #: Unix time of the first look without an answer; None: it answers
        self._client = client
        self._bound_bytes = bound_bytes
        self._instances = instances
        self._shown: set[str] = set()
        self._share = 0.0
        self._policy = KEEPS_ALL
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="redis-memory", daemon=True)

    def start(self) -> None:
        """Look once, then go on looking."""
        self.look()
        self._thread.start()

    def close(self) -> None:
        """Stop looking."""
        self._closing.set()
        self._thread.join()

    @property
    def share(self) -> float:
        """Memory in use, of the bound."""
        return self._share

    @property
    def has_capacity_for_hints(self) -> bool:
        """Return whether Redis has room for messages to unavailable ingesters."""
        return self._share < HINTS_BELOW

    def refusal(self) -> Rejection | None:
        """Return why no push can be taken now, or None."""
        return None if self._share < PUSHES_BELOW else _FULL

    def saw_full(self) -> None:
        """Be told that Redis refused a write for want of memory; counts until the next look."""
        self._share = max(self._share, 1.0)

    def look(self) -> None:
        """Ask Redis now."""
        # Queues of those that left the ring are shown on: what waits in them is rerouted.
        self._shown.update(self._instances())
        shown = sorted(self._shown)
        pipeline = self._client.pipeline(transaction=False)
        pipeline.info("memory")
        for instance in shown:
            pipeline.llen(write_queue(instance))
        asked_ms = time.time_ns() // 1_000_000
        try:
            memory, *depths = pipeline.execute(raise_on_error=False)
        except redis.RedisError as error:
            log.debug("redis_memory_unknown", error=str(error))
            self.unavailable_since_ms, self.depths = self.unavailable_since_ms or asked_ms, {}
            return
        self.unavailable_since_ms = None
        if isinstance(memory, Exception):
            # INFO is not allowed: only a refused write tells that Redis is full, and only another that it still is.
            self._share = 0.0
        else:
            self._share = share_of(memory, self._bound_bytes)
            self._warn_of(memory.get("maxmemory_policy", KEEPS_ALL))
        self.depths = {name: depth for name, depth in zip(shown, depths, strict=True) if type(depth) is int}
        self._show(self._share, self.depths)

    def _warn_of(self, policy: str) -> None:
        """Log a policy that drops keys, once until it is another."""
        if policy not in (KEEPS_ALL, self._policy):
            log.warning("redis_drops_keys_when_full", policy=policy, hint=f"Set maxmemory-policy {KEEPS_ALL}.")
        self._policy = policy

    def _run(self) -> None:
        while not self._closing.wait(PERIOD_SECONDS):
            self.look()


def share_of(memory: dict[str, Any], bound_bytes: int) -> float:
    """Return the share in use, from the section ``memory`` of INFO; a server without a bound has ``bound_bytes``."""
    return float(memory["used_memory"]) / (int(memory.get("maxmemory", 0)) or bound_bytes)
