"""The consumer of every Celery worker (``CELERY_WORKER_CONSUMER``)."""

from collections import deque
from typing import Any

import kombu
import structlog
from celery.concurrency.base import BasePool, apply_target
from celery.worker.consumer import Consumer
from celery.worker.state import maybe_shutdown
from vine import promise

from ingest.adapters.redis.celery_internals import execute_message
from ingest.adapters.redis.redis_broker import RECONNECT_SECONDS
from ingest.adapters.redis.task_pools import DaemonPool, has_own_thread

log = structlog.get_logger(__name__)


class WorkerConsumer(Consumer):
    """Reconnects promptly, and also runs the messages that other threads have consumed."""

    def __init__(self, *args: Any, worker_options: dict[str, Any], task_events: bool, **options: Any) -> None:
        if task_events:  # monitors show a worker without heartbeats as offline
            worker_options = {**worker_options, "without_heartbeat": False}
        super().__init__(*args, worker_options=worker_options, task_events=task_events, **options)
        self._event_relay = _EventRelay(self)
        self._inline_pool, self._daemon_pool = _InlinePool(), DaemonPool()
        #: The queues whose messages arrive through :meth:`run_message`.
        self.threaded_queues: list[kombu.Queue] = []

    def ensure_connected(self, conn: kombu.Connection) -> kombu.Connection:
        """Retry at a constant interval. Celery's backoff would prolong an outage of Redis by up to 30 seconds."""
        is_logged = False

        def log_first_error(error: Exception, _interval: float) -> None:
            nonlocal is_logged
            if not is_logged:
                log.warning("broker_unreachable", broker=conn.as_uri(), error=str(error))
            is_logged = True

        return conn.ensure_connection(
            log_first_error, interval_start=RECONNECT_SECONDS, interval_step=0, callback=maybe_shutdown
        )

    def cancel_active_requests(self) -> None:
        """Let running tasks finish in a cold shutdown too, unless they have their own process to terminate."""
        if self.pool.uses_semaphore:
            super().cancel_active_requests()

    def run_message(self, message: kombu.Message, **headers: str) -> None:
        """Run a task in the calling thread, unless it has its own. Thread-safe.

        The task finds ``headers`` in its request. This also works while the event loop is blocked or has stopped.
        """
        task = self.app.tasks[message.headers["task"]]
        pool = self._daemon_pool if has_own_thread(task) else self._inline_pool
        execute_message(self, pool, message, self._event_relay, headers)


class _InlinePool(BasePool):
    """Celery's solo pool, without the signal that a new worker process has started."""

    on_apply = staticmethod(apply_target)


class _EventRelay:
    """Passes events to the event loop, so that a task never waits for the main Redis on their account."""

    #: Events that may wait for a blocked event loop. Older ones are dropped.
    _MAX_PENDING = 1000

    def __init__(self, consumer: Consumer) -> None:
        self._consumer = consumer
        self._pending: deque[tuple[str, dict[str, Any]]] = deque(maxlen=self._MAX_PENDING)
        # The event loop holds one entry per promise, however often that is scheduled.
        self._flush_later = promise(self._flush)

    @property
    def enabled(self) -> bool:
        return self._consumer.event_dispatcher is not None

    def send(self, event: str, **fields: Any) -> None:
        self._pending.append((event, fields))
        self._consumer.hub.call_soon(self._flush_later)

    def _flush(self) -> None:
        while self._pending and self.enabled:
            event, fields = self._pending.popleft()
            self._consumer.event_dispatcher.send(event, **fields)
