"""Lets background checks pause while users' queries run, because both share the same workers and ingesters."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

from ingest.adapters.redis.keys import FOREGROUND_KEY
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection

#: How long a request pauses background reads. This bridges the gaps between the requests of one page.
HOLD_MS: Final = 300


@dataclass(slots=True)
class BackgroundReads:
    """The pauses of one background task. Their sum is limited, so that constant queries cannot starve the task."""

    max_pause_seconds: float
    paused_seconds: float = 0.0

    def monotonic(self) -> float:
        """Return the seconds on a clock that stops during pauses."""
        return time.monotonic() - self.paused_seconds

    def pause(self, connection: PinnedConnection) -> None:
        """Wait until no foreground query runs, or the limit is reached."""
        while (left_seconds := self.max_pause_seconds - self.paused_seconds) > 0:
            [held_ms] = connection.execute(("PTTL", FOREGROUND_KEY))
            if held_ms <= 0:
                return
            seconds = min(left_seconds, held_ms / 1000)
            time.sleep(seconds)
            self.paused_seconds += seconds


_background: ContextVar[BackgroundReads | None] = ContextVar("background", default=None)


@contextmanager
def in_background(max_pause_seconds: float) -> Iterator[BackgroundReads]:
    """Give this thread's queries a low priority within the ``with`` block."""
    token = _background.set(reads := BackgroundReads(max_pause_seconds))
    try:
        yield reads
    finally:
        _background.reset(token)


def is_in_background() -> bool:
    """Return whether this thread's queries have a low priority."""
    return _background.get() is not None


def apply_priority(connection: PinnedConnection) -> list[Command]:
    """Pause a background read if necessary. Return the commands to send with the read. Raises redis.RedisError."""
    if (reads := _background.get()) is None:
        return [("SET", FOREGROUND_KEY, b"", "PX", HOLD_MS)]
    reads.pause(connection)
    return []
