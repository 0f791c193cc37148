"""Celery messages for tests that fill a queue themselves, and a write consumer without a worker."""

from __future__ import annotations

import kombu
from django.conf import settings

from ingest.adapters.redis.queue_consumer import QueueConsumer
from ingest.adapters.redis.task_publisher import publish_task
from ingest.adapters.write_path.batch_writer import BatchWriter, PushMessage


def task_message(task: str, args: list, queue: str) -> bytes:
    """Return the message that Celery publishes for a task."""
    pipeline = []
    publish_task(pipeline, task, args, queue)
    [(_, _, message)] = pipeline
    return message


def broker(url: str) -> kombu.Connection:
    options = {"ack_emulation": False, "socket_timeout": 5}
    return kombu.Connection(url, transport=settings.CELERY_BROKER_TRANSPORT, transport_options=options)


def write_consumer(url: str, queue: str, writer: BatchWriter) -> QueueConsumer:
    return QueueConsumer(broker(url), queue, lambda message: writer.store(PushMessage(*message.payload[0])))
