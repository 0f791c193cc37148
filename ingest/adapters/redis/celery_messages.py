"""Builds Celery task messages directly, so that a whole batch is sent in one Redis round trip.

``Task.apply_async`` costs about 0.45 ms of CPU and one round trip per message, and a push batch needs one message per
ingester plus its payloads. Building the messages here and pipelining them reduces the cost to a tenth.

The format is version 2 of Celery's task message protocol, in the envelope of kombu's Redis transport (a JSON object
with a base64 body). An integration test checks the format against a real worker.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from typing import Any

import msgspec

_ORIGIN = f"gen{os.getpid()}@{socket.gethostname()}"
_EMBED = {"callbacks": None, "errbacks": None, "chain": None, "chord": None}


class _Headers(msgspec.Struct):
    task: str


class _Envelope(msgspec.Struct):
    headers: _Headers
    body: bytes  #: base64 on the wire


_envelope_decoder = msgspec.json.Decoder(_Envelope)
_body_decoder = msgspec.json.Decoder(tuple[list[Any], Any, Any])


def task_message(task: str, args: Sequence[Any], queue: str) -> bytes:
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


def parse_task_message(raw: bytes) -> tuple[str, list[Any]] | None:
    """Return the task name and positional arguments of a queued message, or None if it is malformed."""
    try:
        envelope = _envelope_decoder.decode(raw)
        return envelope.headers.task, _body_decoder.decode(envelope.body)[0]
    except (msgspec.DecodeError, RecursionError):
        return None
