"""Publishes Celery tasks as part of the caller's Redis pipeline.

Most tasks refer to a payload, which must be stored first. Celery routes and serializes each task, and sends its
signals. The kombu transport of this module then adds the message to the caller's commands, so that payloads and
messages take one round trip to the right Redis, under the caller's timeout and with one reply per message.
"""

import threading
from collections.abc import Sequence
from typing import Any

import kombu
import redis
from celery import Celery
from kombu.transport import virtual

from ingest.adapters.redis.celery_internals import PipelineChannel
from ingest.adapters.redis.redis_pipeline import Command

#: Tasks are sent by name, so a publisher needs neither the workers' application nor the modules of their tasks.
_app = Celery("phlareweb", set_as_current=False, fixups=[])


class _PipelineTransport(virtual.Transport):
    Channel = PipelineChannel
    driver_type = driver_name = "redis"


class _ThreadProducer(threading.local):
    """One producer per thread. It has no socket, so it needs no pool and survives a fork."""

    def __init__(self) -> None:
        self.producer = kombu.Producer(kombu.Connection(transport=_PipelineTransport), auto_declare=False)


_thread = _ThreadProducer()


def publish_task(pipeline: list[Command], task: str, args: Sequence[Any], queue: str) -> None:
    """Publish ``task(*args)`` to the Redis list ``queue``, by appending one command to ``pipeline``.

    The reply to that command is the queue's new length. Celery stores no result for the task and never retries it.
    """
    producer = _thread.producer
    published: list[Command] = []
    producer.channel.pipeline = published
    _app.send_task(
        task,
        args,
        queue=queue,
        producer=producer,
        declare=[],
        retry=False,
        ignore_result=True,
        add_to_parent=False,
        # Arguments are a few short names, which need none of the truncation that Celery would spend time on.
        argsrepr=repr(args),
        kwargsrepr="{}",
    )
    pipeline += published


def send_task(client: redis.Redis, task: str, args: Sequence[Any], queue: str) -> None:
    """Publish one task at once. Raises redis.RedisError."""
    pipeline: list[Command] = []
    publish_task(pipeline, task, args, queue)
    client.execute_command(*pipeline[0])  # type: ignore[no-untyped-call]
