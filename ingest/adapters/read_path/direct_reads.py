"""The direct path of reads, which bypasses Celery's code because that would add a third to a small query.

A read still has Celery's message format, since it shares its queue with other tasks, and general workers run it through
Celery: version 2 of the task protocol, in the envelope of kombu's Redis transport.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Sequence
from typing import Any

import kombu
import msgspec

from ingest.adapters.redis.celery_messages import parse_task_message
from ingest.adapters.redis.queue_consumer import ConsumerThread
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS, PinnedConnection

READ_TASK = "ingest.read"
_ORIGIN = f"gen{os.getpid()}@{socket.gethostname()}"
_EMBED = {"callbacks": None, "errbacks": None, "chain": None, "chord": None}


def read_message(task: str, args: Sequence[Any], queue: str) -> bytes:
    """Return a message that makes a worker run ``task(*args)`` when it is LPUSHed to ``queue``.

    ``args`` must be JSON-serializable. Celery stores no result for the task and never retries it.
    """
    task_id = os.urandom(16).hex()
    envelope = {
        "body": msgspec.json.encode([args, {}, _EMBED]),  # bytes become base64
        "content-encoding": "utf-8",
        "content-type": "application/json",
        "headers": {
            "lang": "py",
            "task": task,
            "id": task_id,
            "root_id": task_id,
            "parent_id": None,
            "group": None,
            "group_index": None,
            "shadow": None,
            "eta": None,
            "expires": None,
            "retries": 0,
            "timelimit": [None, None],
            "argsrepr": "",
            "kwargsrepr": "",
            "origin": _ORIGIN,
            "ignore_result": True,
            "replaced_task_nesting": 0,
            "stamped_headers": None,
            "stamps": {},
        },
        "properties": {
            "correlation_id": task_id,
            "reply_to": "",
            "delivery_mode": 2,
            "delivery_info": {"exchange": "", "routing_key": queue},
            "priority": 0,
            "body_encoding": "base64",
            "delivery_tag": task_id,
        },
    }
    return msgspec.json.encode(envelope)


class ReadQueueConsumer(ConsumerThread):
    """Consumes an ingester's read queue. Calls ``read`` for a read, and ``on_message`` for any other task."""

    def __init__(
        self, line: PinnedConnection, queue: str, read: Callable[..., None], on_message: Callable[[kombu.Message], None]
    ) -> None:
        super().__init__(queue)
        self._line = line
        self._read = read
        self._on_message = on_message
        self._decoder = kombu.Connection("memory://").channel()  # all virtual transports have the same envelope

    def consume(self) -> None:
        [popped] = self._line.ask(("BRPOP", self.queue, POLL_SECONDS))
        self.last_error = ""
        if popped is not None:
            self.handle(self._dispatch, popped[1])

    def _dispatch(self, raw: bytes) -> None:
        task, arguments = parse_task_message(raw) or ("", [])
        if task == READ_TASK:
            self._read(*arguments)
        else:
            message = self._decoder.message_to_python(msgspec.json.decode(raw))
            message.accept = {"application/json"}
            self._on_message(message)
