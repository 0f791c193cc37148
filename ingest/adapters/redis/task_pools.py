"""Celery pools in which periodic tasks neither wait for other tasks nor hold them up.

A general worker always runs on threads, and periodic tasks bypass its pool. They wait for block reads, and share leases
and caches, which would be lost when Celery recycles a child process. Four things still have their own thread: an
ingester's uploads and the resending of firing alerts, which must not depend on beat; the check for a database rollback,
which every worker needs; and each receiver's deliveries, so that one that hangs delays no other.
"""

from concurrent.futures import Future
from functools import partial
from typing import Any, Final

import structlog
from celery.concurrency import thread
from celery.concurrency.base import BasePool, apply_target

from ingest.adapters.redis.celery_internals import pooled_task
from ingest.scheduling.thread_pool import ThreadPool

log = structlog.get_logger(__name__)

#: More than the periodic tasks can occupy if all hang, because each limits its own concurrent runs.
_MAX_THREADS: Final = 64


def has_own_thread(task: Any) -> bool:
    """Return whether a task was declared with ``has_own_thread=True``."""
    return bool(getattr(task, "has_own_thread", False))


class DaemonPool(BasePool):
    """Starts each task at once, on an idle thread or a new one.

    A shutdown does not wait for these tasks. They may be waiting for reads that this worker no longer executes, and
    their next run continues their work.
    """

    def __init__(self) -> None:
        super().__init__(_MAX_THREADS)
        self._threads = ThreadPool(_MAX_THREADS, "periodic", idle_seconds=None)

    def on_apply(self, *args: Any, **options: Any) -> None:
        self._threads.submit(partial(apply_target, *args, **options)).add_done_callback(_log_failure)


def _log_failure(done: Future[None]) -> None:
    if error := done.exception():  # Celery handles a task's own errors, so this one is from sending an event
        log.error("task_failed", exc_info=error)


class GeneralWorkerPool(thread.TaskPool):
    """Celery's thread pool, whose size bounds only the tasks that need much memory, such as compaction jobs."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._daemons = DaemonPool()

    def on_apply(self, target: Any, args: tuple[Any, ...], *more: Any, **options: Any) -> Any:
        on_apply = self._daemons.on_apply if has_own_thread(pooled_task(self.app, args)) else super().on_apply
        return on_apply(target, args, *more, **options)
