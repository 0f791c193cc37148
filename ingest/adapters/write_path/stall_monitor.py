"""Measures for how long a push queue of an ingester has made no progress although a write is waiting."""

from collections.abc import Callable

import redis

from ingest.adapters.write_path.batch_writer import BatchWriter


class StallMonitor:
    """Notices a hanging commit, and a consumer that takes no message. Poll it regularly, from one thread."""

    def __init__(
        self, writer: BatchWriter, queue_length: Callable[[], int], clock_seconds: Callable[[], float]
    ) -> None:
        self._writer = writer
        self._queue_length = queue_length
        self._clock_seconds = clock_seconds
        self._finished_tasks = 0
        self._waiting_since_seconds: float | None = None

    def poll(self) -> float:
        """Return the seconds since the first poll that saw the current stall, or 0 if there is none."""
        now_seconds, finished_tasks = self._clock_seconds(), self._writer.finished_tasks
        if not self._has_waiting_write():
            self._waiting_since_seconds = None
            return 0.0
        if self._waiting_since_seconds is None or finished_tasks != self._finished_tasks:
            self._waiting_since_seconds, self._finished_tasks = now_seconds, finished_tasks
        return now_seconds - self._waiting_since_seconds

    def _has_waiting_write(self) -> bool:
        try:
            return self._queue_length() > 0 or self._writer.is_storing
        except redis.RedisError:  # not this ingester's fault, and health names that Redis
            return False
