"""Limits the memory used by large uploads. Further request bodies are not read until there is capacity."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class InflightUploadLimiter:
    """Limits the total bytes of uploads in memory.

    Also limits the number of active and waiting requests, because each request blocks a thread.
    """

    def __init__(self, most_bytes: int, most_requests: int, wait_seconds: float) -> None:
        self._most_bytes = most_bytes
        self._most_requests = most_requests
        self._wait_seconds = wait_seconds
        self._changed = threading.Condition()
        self._bytes = 0
        self._requests = 0

    @contextmanager
    def reserve(self, size: int) -> Iterator[bool]:
        """Reserve ``size`` bytes until the ``with`` block ends. Yields False if the bytes do not become available in
        time.

        If ``size`` exceeds the total limit, the upload reserves the whole limit instead.
        """
        size = min(size, self._most_bytes)
        with self._changed:
            if self._requests >= self._most_requests:
                is_admitted = False
            else:
                self._requests += 1
                is_admitted = self._changed.wait_for(
                    lambda: self._bytes + size <= self._most_bytes, timeout=self._wait_seconds
                )
                if is_admitted:
                    self._bytes += size
                else:
                    self._requests -= 1
        try:
            yield is_admitted
        finally:
            if is_admitted:
                with self._changed:
                    self._bytes -= size
                    self._requests -= 1
                    self._changed.notify_all()
