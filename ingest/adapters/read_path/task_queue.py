"""Consumes an ingester's queue of reads, maintenance tasks and commands, which arrive as Celery messages."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import structlog

from ingest.adapters.redis.celery_messages import parse_task_message
from ingest.adapters.redis.queue_reader import QueueReader
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS, PinnedConnection

log = structlog.get_logger(__name__)


class TaskQueue(QueueReader):
    """Runs the task of each message, one at a time."""

    def __init__(self, line: PinnedConnection, queue: str, tasks: Mapping[str, Callable[..., object]]) -> None:
        super().__init__(queue)
        self._line = line
        self._tasks = tasks

    def take(self) -> None:
        """Run the next task."""
        [popped] = self._line.ask(("BRPOP", self._queue, POLL_SECONDS))
        if popped is None:
            return
        task, arguments = parse_task_message(popped[1]) or ("", [])
        try:
            self._tasks[task](*arguments)
        except Exception:  # a failing task must not stop the consumer
            log.exception("task_failed", task=task, queue=self._queue)
