"""A thread that consumes one queue. An ingester has one such thread for pushes, and another for all other messages.

Celery's own consumer is not used. It has a single thread, so queries would wait behind pushes, and its overhead per
message exceeds the cost of most tasks.
"""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod

import redis
import structlog

log = structlog.get_logger(__name__)

#: Retry interval while Redis is unavailable.
PAUSE_SECONDS = 0.5


class QueueReader(ABC):
    """Calls :meth:`take` in a loop until it is closed."""

    def __init__(self, queue: str, pause_seconds: float = PAUSE_SECONDS) -> None:
        self._queue = queue
        self._pause_seconds = pause_seconds
        self.last_error = ""  #: why the queue is unreadable; empty if it is readable
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"queue {queue}", daemon=True)

    @abstractmethod
    def take(self) -> None:
        """Process a few queued messages, blocking briefly if there are none.

        Raises redis.RedisError if Redis is unavailable.
        """

    def start(self) -> None:
        """Start the consumer thread."""
        self._thread.start()

    def end(self) -> None:
        """Signal the thread to stop, without waiting for it."""
        self._closing.set()

    def close(self) -> None:
        """Stop the thread, and wait until it has processed the messages that it has already dequeued."""
        self.end()
        if self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        while not self._closing.is_set():
            try:
                self.take()
                self.last_error = ""
            except redis.RedisError as error:
                self._note(error)
                self._closing.wait(self._pause_seconds)

    def _note(self, error: redis.RedisError) -> None:
        """Record an error. Only the first error of an outage is logged."""
        if not self.last_error:
            log.warning("queue_unreadable", queue=self._queue, error=str(error))
        self.last_error = str(error) or type(error).__name__
