"""Consumers on their own threads, for the queues that Celery's one event loop cannot serve."""

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import kombu
import structlog

from ingest.adapters.redis.redis_broker import RECONNECT_SECONDS
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS

log = structlog.get_logger(__name__)


def unacknowledged_queue(name: str) -> kombu.Queue:
    """Return a queue that needs no memory in Redis to be consumed, and whose messages are never redelivered."""
    return kombu.Queue(name, routing_key=name, no_ack=True, no_declare=True)


class ConsumerThread(ABC):
    """Calls :meth:`consume` in a loop until it is closed."""

    def __init__(self, queue: str) -> None:
        self.queue = queue
        self.last_error = ""  #: why the queue is unreadable; empty if it is readable
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"queue {queue}", daemon=True)

    @abstractmethod
    def consume(self) -> None:
        """Handle messages, and clear ``last_error`` after each poll. Raises if the queue is unreadable."""

    def handle(self, handler: Callable[[Any], None], message: object) -> None:
        try:
            handler(message)
        except Exception:  # an unknown or malformed task must not stop the consumer
            log.exception("task_failed", queue=self.queue)

    def start(self) -> None:
        """Start the consumer thread."""
        self._thread.start()

    def end(self) -> None:
        """Signal the thread to stop, without waiting for it."""
        self._closing.set()

    def close(self) -> None:
        """Stop the thread, and wait until it has handled the messages that it has already dequeued."""
        self.end()
        if self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        while not self._closing.is_set():
            try:
                self.consume()
            except Exception as error:  # a lost connection, or a message that kombu cannot decode
                is_repeated = bool(self.last_error)
                self._note(error)
                if is_repeated:
                    self._closing.wait(RECONNECT_SECONDS)

    def _note(self, error: Exception) -> None:
        """Record an error. Only the first error of an outage is logged."""
        if not self.last_error:
            log.warning("queue_unreadable", queue=self.queue, error=str(error))
        self.last_error = str(error) or type(error).__name__


class QueueConsumer(ConsumerThread):
    """A kombu consumer that passes each message of a queue to ``on_message``, one at a time."""

    def __init__(self, broker: kombu.Connection, queue: str, on_message: Callable[[kombu.Message], None]) -> None:
        super().__init__(queue)
        self._broker = broker
        self._on_message = partial(self.handle, on_message)

    def probe(self) -> None:
        """Check that the broker accepts a connection, without dequeuing. A failure sets ``last_error``."""
        try:
            with self._broker.clone() as connection:
                connection.ensure_connection(max_retries=0)
        except Exception as error:
            self._note(error)

    def consume(self) -> None:
        # The consumer is not cancelled, so closing the connection still delivers the message of the last poll.
        with self._broker.clone() as connection:
            connection.ensure_connection(max_retries=0)
            queues = [unacknowledged_queue(self.queue)]
            connection.Consumer(queues, on_message=self._on_message, accept=["json"]).consume()
            while not self._closing.is_set():
                with suppress(TimeoutError):
                    connection.drain_events(timeout=POLL_SECONDS)
                self.last_error = ""
