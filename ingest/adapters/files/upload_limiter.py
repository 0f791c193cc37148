"""Room for the bodies of large uploads: beyond it they stay with their senders until it is their turn."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class InflightUploadLimiter:
    """Bytes that may be in memory at once, and how many requests may be there or wait: each holds a thread."""

    def __init__(self, most_bytes: int, most_requests: int, wait_seconds: float) -> None:
        self._most_bytes = most_bytes
        self._most_requests = most_requests
        self._wait_seconds = wait_seconds
        self._changed = threading.Condition()
        self._bytes = 0
        self._requests = 0

    @contextmanager
    def take(self, size: int) -> Iterator[bool]:
        """Wait for room for ``size`` bytes and give it back at the end; False when there is none in time.

        What is larger than all the room gets all of it.
        """
        size = min(size, self._most_bytes)
        with self._changed:
            if self._requests >= self._most_requests:
                has_room = False
            else:
                self._requests += 1
                has_room = self._changed.wait_for(
                    lambda: self._bytes + size <= self._most_bytes, timeout=self._wait_seconds
                )
                if has_room:
                    self._bytes += size
                else:
                    self._requests -= 1
        try:
            yield has_room
        finally:
            if has_room:
                with self._changed:
                    self._bytes -= size
                    self._requests -= 1
                    self._changed.notify_all()
