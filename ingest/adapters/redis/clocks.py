"""Detects clock skew. The Redis clock is the reference, because every process can read it."""

import threading
import time
from collections.abc import Callable
from typing import Any

import redis
import structlog

log = structlog.get_logger(__name__)

#: Smaller differences are not reported, because a Redis round trip can take this long on a busy machine.
MIN_SKEW_SECONDS = 2.0


def redis_seconds(client: redis.Redis) -> float:
    """Return the Redis server's Unix time. Raises redis.RedisError."""
    found: Any = client.time()
    return float(found[0] + found[1] / 1e6)


def shown_difference(whose: str, ahead_seconds: float) -> str:
    """Describe a clock skew, or return "" if it is negligible."""
    if abs(ahead_seconds) < MIN_SKEW_SECONDS:
        return ""
    return f"{whose} is {abs(ahead_seconds):.0f} s {'ahead of' if ahead_seconds > 0 else 'behind'} the Redis clock"


class ClockWatch:
    """Logs one warning each time that this process's clock drifts away from the Redis server's clock."""

    def __init__(self, client: redis.Redis, wall_seconds: Callable[[], float] = time.time) -> None:
        self._client = client
        self._wall_seconds = wall_seconds
        self._is_reported = False
        self._lock = threading.Lock()

    def poll(self) -> None:
        """Compare the clocks. Does nothing if Redis is unavailable."""
        began = self._wall_seconds()
        try:
            there = redis_seconds(self._client)
        except redis.RedisError:
            return
        ahead_seconds = (began + self._wall_seconds()) / 2 - there
        problem = shown_difference("The clock of this process", ahead_seconds)
        with self._lock:
            is_new, self._is_reported = bool(problem) and not self._is_reported, bool(problem)
        if is_new:
            log.warning("clock_differs", problem=problem, hint="Synchronise the clocks of all hosts.")
