"""Assigns an ingester's queues to the consumers of its Celery worker.

Celery's event loop consumes the push queue on the main Redis, and runs each write itself. Every other queue has a
consumer on its own thread, so a slow disk blocks no read, and one Redis does not block another.
"""

import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import redis
from django.conf import settings
from kombu.common import ignore_errors

from ingest.adapters.read_path.direct_reads import READ_TASK, ReadQueueConsumer
from ingest.adapters.redis.keys import read_queue, write_queue
from ingest.adapters.redis.own_queues import celery_name, requested_worker_queues
from ingest.adapters.redis.queue_consumer import ConsumerThread, QueueConsumer, unacknowledged_queue
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.adapters.write_path.batch_writer import BatchWriter
from ingest.adapters.write_path.stall_monitor import StallMonitor
from ring.core.desc import MAIN_REDIS
from ring.redis_store import RedisRingStore


class IngesterConsumers:
    """The consumers of an ingester. Create them after the worker's consumer, and before that starts."""

    def __init__(self, worker: Any, writers: Mapping[str, BatchWriter], clients: Mapping[str, redis.Redis]) -> None:
        """Create the consumers. The ``writers`` of the push queues and the ``clients`` are keyed by Redis name."""
        self._app, self._celery_consumer = worker.app, worker.consumer
        self._writers, self._clients = writers, clients
        instance, queues = settings.INGEST.instance_id, self._app.amqp.queues
        self._push_queue, reads = celery_name(write_queue(instance)), celery_name(read_queue(instance))
        others = sorted(requested_worker_queues(self._app, self._push_queue, reads))
        queues.add(unacknowledged_queue(self._push_queue))
        queues.select([self._push_queue])
        self._celery_consumer.threaded_queues += map(unacknowledged_queue, (reads, *others))
        connection, read = PinnedConnection(clients[MAIN_REDIS]), self._app.tasks[READ_TASK].run
        self._threaded: list[ConsumerThread] = [
            ReadQueueConsumer(connection, read_queue(instance), read, self._celery_consumer.run_message),
            *(self._consumer(MAIN_REDIS, queue) for queue in others),
        ]
        self._stall_monitors = [
            StallMonitor(writer, partial(clients[name].llen, write_queue(instance)), time.monotonic)
            for name, writer in writers.items()
        ]
        self._on_own_redis: QueueConsumer | None = None
        if settings.QUEUE_REDIS != MAIN_REDIS:
            self._on_own_redis = self._consumer(settings.QUEUE_REDIS, self._push_queue)
            self._on_own_redis.probe()
            self._threaded.append(self._on_own_redis)

    def queue_problem(self) -> str:
        """Return why the queue on the ingester's own Redis is unreadable, or an empty string.

        The ingester is not ready meanwhile, so a wrong password stops a rolling restart at the first ingester.
        """
        if self._on_own_redis is None or not self._on_own_redis.last_error:
            return ""
        return f"The ingester's queue on Redis {settings.QUEUE_REDIS} cannot be read: {self._on_own_redis.last_error}"

    def poll_write_stall(self) -> float:
        """Return the seconds of the longest current stall among the push queues."""
        if self.queue_problem():  # the poll would only delay the status that reports this
            return 0.0
        return max(monitor.poll() for monitor in self._stall_monitors)

    def commits_on_own_redis(self) -> int:
        """Return the commit count that was sent with the acks on the ingester's own Redis, or 0 if it is unknown."""
        if settings.QUEUE_REDIS != MAIN_REDIS:
            store = RedisRingStore(self._clients[settings.QUEUE_REDIS], settings.RING.name)
            with suppress(redis.RedisError):
                return store.commits(settings.INGEST.instance_id) or 0
        return 0

    def start(self) -> None:
        self._celery_consumer.update_strategies()  # prepares the tasks, which Celery would do only once it is connected
        for consumer in self._threaded:
            consumer.start()

    def take_over_writes(self) -> None:
        """Continue the writes on a thread, because Celery stops its event loop as soon as a shutdown begins."""
        if (task_consumer := self._celery_consumer.task_consumer) is not None:
            # Runs the message that the last poll may have dequeued, which keeps the order of writes.
            ignore_errors(self._celery_consumer, task_consumer.channel.close)
        self._threaded.append(self._consumer(MAIN_REDIS, self._push_queue))
        self._threaded[-1].start()

    def drain_writes(self) -> None:
        """Wait until the pushes that are queued now are stored and acknowledged, at most for their deadline."""
        for writer in self._writers.values():
            writer.drain(settings.INGEST.push_deadline_seconds)

    def close(self) -> None:
        """Stop consuming. Dequeued messages are handled before this returns."""
        for consumer in self._threaded:
            consumer.end()
        while self._threaded:
            self._threaded.pop().close()

    def _consumer(self, redis_name: str, queue: str) -> QueueConsumer:
        broker = self._app.connection_for_read()
        if redis_name != MAIN_REDIS:
            shared = broker.transport_options.items()
            options = {name: value for name, value in shared if name not in settings.REDIS_SOCKET_OPTIONS}
            options |= settings.QUEUE_REDIS_SOCKET_OPTIONS[redis_name]
            # Kombu would take a semicolon in a password for the start of another URL.
            broker = self._app.connection_for_read(settings.QUEUE_REDIS_URLS[redis_name].replace(";", "%3B"))
            broker.transport_options = options
        return QueueConsumer(broker, queue, partial(self._celery_consumer.run_message, queue_redis=redis_name))
