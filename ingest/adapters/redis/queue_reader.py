"""A thread that takes the messages of one queue.

An ingester has one for its pushes and one for everything else. Celery's consumer, which the messages are made for, has
a single thread, where a query waits for the pushes before it, and a message's way through it costs more than carrying
out most of them.
"""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod

import redis
import structlog

log = structlog.get_logger(__name__)

#: Pause between two attempts while Redis is away.
PAUSE_SECONDS = 0.5


class QueueReader(ABC):
    """Calls :meth:`take` until it is closed."""

    def __init__(self, queue: str, pause_seconds: float = PAUSE_SECONDS) -> None:
        self._queue = queue
        self._pause_seconds = pause_seconds
        self.last_error = ""  #: why the queue cannot be read; empty while it can
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"queue {queue}", daemon=True)

    @abstractmethod
    def take(self) -> None:
        """Carry out what waits, a few messages at most; without any, wait for one for a moment.

        Raises redis.RedisError when Redis stays away.
        """

    def start(self) -> None:
        """Start taking."""
        self._thread.start()

    def end(self) -> None:
        """Take no more, soon."""
        self._closing.set()

    def close(self) -> None:
        """Take no more; what was taken is carried out before this returns."""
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
        """Keep an error, and log the first of an outage."""
        if not self.last_error:
            log.warning("queue_unreadable", queue=self._queue, error=str(error))
        self.last_error = str(error) or type(error).__name__
