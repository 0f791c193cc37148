"""Decodes the Celery messages that wait in a Redis list, because kombu cannot read a message without dequeuing it."""

from __future__ import annotations

from typing import Any

import msgspec


class _Headers(msgspec.Struct):
    task: str


class _Envelope(msgspec.Struct):
    headers: _Headers
    body: bytes  #: base64 on the wire


_envelope_decoder = msgspec.json.Decoder(_Envelope)
_body_decoder = msgspec.json.Decoder(tuple[list[Any], Any, Any])


def parse_task_message(raw: bytes) -> tuple[str, list[Any]] | None:
    """Return the task name and positional arguments of a queued message, or None if it is malformed."""
    try:
        envelope = _envelope_decoder.decode(raw)
        return envelope.headers.task, _body_decoder.decode(envelope.body)[0]
    except (msgspec.DecodeError, RecursionError):
        return None
