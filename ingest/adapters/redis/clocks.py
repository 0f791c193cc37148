"""By how much clocks differ. Redis is the one that all processes can ask; none of them leans on its own being right."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any

import redis
import structlog

log = structlog.get_logger(__name__)

#: From here on a difference is told: less is the way to Redis and back on a busy machine.
TOLD_SECONDS = 2.0


def redis_seconds(client: redis.Redis) -> float:
    """Return the time of Redis. Raises redis.RedisError."""
    found: Any = client.time()
    return float(found[0] + found[1] / 1e6)


def shown_difference(whose: str, ahead_seconds: float) -> str:
    """Return a difference in words; empty for one that is not worth telling."""
    if abs(ahead_seconds) < TOLD_SECONDS:
        return ""
    return f"{whose} is {abs(ahead_seconds):.0f} s {'ahead of' if ahead_seconds > 0 else 'behind'} that of Redis"


class ClockWatch:
    """Logs once that this process's clock differs from that of Redis, and again only after it was right."""

    def __init__(self, client: redis.Redis, wall_seconds: Callable[[], float] = time.time) -> None:
        self._client = client
        self._wall_seconds = wall_seconds
        self._is_told = False
        self._lock = threading.Lock()

    def look(self) -> None:
        """Compare the clocks; a Redis that is away is no news here."""
        began = self._wall_seconds()
        try:
            there = redis_seconds(self._client)
        except redis.RedisError:
            return
        ahead_seconds = (began + self._wall_seconds()) / 2 - there
        problem = shown_difference("The clock of this process", ahead_seconds)
        with self._lock:
            is_news, self._is_told = bool(problem) and not self._is_told, bool(problem)
        if is_news:
            log.warning("clock_differs", problem=problem, hint="Synchronise the clocks of all hosts.")
