"""All that relies on private API or wire formats of Celery and kombu, because no public API does the job.

After an upgrade of either, run ``tests/integration/queues/test_celery_internals.py``. It has one test per assumption.
"""

import os
import socket
from collections.abc import Mapping, Sequence
from typing import Any

import kombu
import kombu.transport.redis
import msgspec
from celery import Celery, signals
from kombu.transport import virtual
from kombu.utils.json import JSONEncoder

from ingest.adapters.redis.redis_connections import pool_options
from ingest.adapters.redis.redis_pipeline import Command

_ORIGIN = f"gen{os.getpid()}@{socket.gethostname()}"
_EMBED = {"callbacks": None, "errbacks": None, "chain": None, "chord": None}
#: The connection options that are taken from kombu. All other options come from the URL.
_OPTIONS = (
    "max_connections",
    "socket_timeout",
    "socket_connect_timeout",
    "socket_keepalive",
    "socket_keepalive_options",
    "health_check_interval",
)


class _Headers(msgspec.Struct):
    task: str


class _Envelope(msgspec.Struct):
    headers: _Headers
    body: bytes  #: base64 on the wire


_encoder = msgspec.json.Encoder(enc_hook=JSONEncoder().default)
_envelope_decoder = msgspec.json.Decoder(_Envelope)
_body_decoder = msgspec.json.Decoder(tuple[list[Any], Any, Any])


def parse_task_message(raw: bytes) -> tuple[str, list[Any]] | None:
    """Return the task name and positional arguments of a queued message, or None if it is malformed.

    Kombu cannot read a message without dequeuing it.
    """
    try:
        envelope = _envelope_decoder.decode(raw)
        return envelope.headers.task, _body_decoder.decode(envelope.body)[0]
    except msgspec.DecodeError, RecursionError:
        return None


def read_message(task: str, args: Sequence[Any], queue: str) -> bytes:
    """Return a message that makes a worker run ``task(*args)`` when it is LPUSHed to ``queue``.

    ``args`` must be JSON-serializable. Celery stores no result for the task and never retries it.
    This is version 2 of the task protocol, in the envelope of kombu's Redis transport.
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


class UrlChannel(kombu.transport.redis.Channel):
    """A channel that derives its connection parameters from the URL."""

    def _connparams(self, asynchronous: bool = False) -> dict[str, Any]:
        named = {name: getattr(self, name) for name in _OPTIONS if getattr(self, name) is not None}
        options = pool_options(self.connection.client.hostname, db=0, **named)
        options["connection_class"] = self._class_of(options["connection_class"], asynchronous)
        return options

    def _class_of(self, base: type[Any], is_polled: bool) -> type[Any]:
        """Return a connection class that does not reconnect on its own, and notifies kombu's poller when it
        disconnects.
        """
        channel = self

        class Connection(base):
            renews_idle = False

            def disconnect(self, *args: Any, **options: Any) -> None:
                super().disconnect(*args, **options)
                if is_polled and channel._registered:
                    channel._on_connection_disconnect(self)

        return Connection


class PipelineChannel(virtual.Channel):
    """Appends each published message to a list of Redis commands, instead of sending it."""

    pipeline: list[Command]

    def _put(self, queue: str, message: dict[str, Any], **_options: Any) -> None:
        """Enqueue a message. Every virtual transport of kombu implements this method."""
        self.pipeline.append(("LPUSH", queue, _encoder.encode(message)))


def execute_message(consumer: Any, pool: Any, message: kombu.Message, eventer: Any, headers: Mapping[str, str]) -> None:
    """Run a task in ``pool`` as the worker's event loop would, with Celery's signals, events and statistics."""
    from celery.worker.request import Request

    request = Request(
        message, app=consumer.app, hostname=consumer.hostname, eventer=eventer, headers={**message.headers, **headers}
    )
    signals.task_received.send(sender=consumer, request=request)
    request.send_event("task-received", name=request.name, args=request.argsrepr, kwargs=request.kwargsrepr)
    request.execute_using_pool(pool)


def pooled_task(app: Celery, args: Sequence[Any]) -> Any:
    """Return the task that a pool is about to run, given the arguments of the pool's target function."""
    return app.tasks[args[0]]
