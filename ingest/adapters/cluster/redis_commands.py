"""Sends operator commands to ingesters through Redis.

A command is stored under an expiring key, and a queue message refers to that key. A worker claims the command by
deleting the key, and then executes the command. The key also disappears when the caller times out, so an ingester that
comes back an hour later does not execute a stale shutdown.

A command is encoded as its name. A result is encoded as a MessagePack array of outcome, message and details.
"""

import time
from collections.abc import Callable
from typing import Any

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import (
    REPLY_TTL_SECONDS,
    ingester_status_key,
    new_name,
    payload_key,
    read_queue,
    reply_key,
)
from ingest.adapters.redis.task_publisher import send_task
from ingest.operations.ports import Ingesters
from ingest.operations.types import (
    SLOW_COMMANDS,
    ActionOutcome,
    ActionResult,
    IngesterCommand,
    ServiceUnreachableError,
)

log = structlog.get_logger(__name__)

CONTROL_TASK = "ingest.control"
#: Maximum duration of one blocking read. Must be below the client's socket timeout.
_SLICE_SECONDS = 2.0


class WireResult(msgspec.Struct, array_like=True):
    """The wire format of a command's result."""

    outcome: str
    message: str
    details: dict[str, Any]


_decoder = msgspec.msgpack.Decoder(WireResult)


class RedisIngesters(Ingesters):
    """Sends commands to ingesters through their read queues."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def has_recent_status(self, instance: str) -> bool:
        """Return whether the ingester has reported its status in the last minute. Raises ServiceUnreachableError."""
        try:
            return bool(self._client.exists(ingester_status_key(instance)))
        except redis.RedisError as error:
            raise ServiceUnreachableError(f"Redis cannot be reached: {error}") from error

    def send_command(self, instance: str, command: IngesterCommand, timeout_seconds: float) -> ActionResult:
        """Send a command and wait for its result. Raises ServiceUnreachableError.

        The outcome is NO_ANSWER if the timeout passes. For a slow command, the outcome is also NO_ANSWER if the
        ingester stops reporting its status.
        """
        name = new_name()
        queue = read_queue(instance)
        began = time.monotonic()
        is_there = self._liveness_check(instance) if command in SLOW_COMMANDS else lambda: True
        try:
            reply = send_command(
                self._client, name, queue, CONTROL_TASK, command.value.encode(), timeout_seconds, is_there
            )
            if reply is not None:
                wire = _decoder.decode(reply)
                return ActionResult(ActionOutcome(wire.outcome), wire.message, wire.details)
            was_taken = not self._client.unlink(payload_key(name)) and not self._client.llen(queue)
        except redis.RedisError as error:
            raise ServiceUnreachableError(f"Redis cannot be reached: {error}") from error
        waited = f"{instance} did not respond within {time.monotonic() - began:.0f} s"
        if was_taken:
            return ActionResult(
                ActionOutcome.NO_ANSWER, f"{waited}; the command may still be running, and retrying is safe."
            )
        return ActionResult(ActionOutcome.NO_ANSWER, f"{waited}; the request was withdrawn and will not run.")

    def _liveness_check(self, instance: str) -> Callable[[], bool]:
        """Return a function that checks whether the ingester is still alive.

        The function returns False only if it has seen a recent status of the ingester before, and now finds none.
        """
        was_alive = False

        def ask() -> bool:
            nonlocal was_alive
            has_recent_status = self.has_recent_status(instance)
            was_alive |= has_recent_status
            return has_recent_status or not was_alive

        return ask


def send_command(
    client: redis.Redis,
    name: str,
    queue: str,
    task: str,
    order: bytes,
    timeout_seconds: float,
    is_there: Callable[[], bool] = lambda: True,
) -> bytes | None:
    """Enqueue a command and return the worker's reply.

    Returns None after the timeout, or as soon as the periodic ``is_there`` check returns False. Raises
    redis.RedisError.
    """
    client.set(payload_key(name), order, px=max(1, round(timeout_seconds * 1000)))
    send_task(client, task, [name, reply_key(name)], queue)
    until = time.monotonic() + timeout_seconds
    while (left := until - time.monotonic()) > 0 and is_there():
        found: Any = client.blpop([reply_key(name)], timeout=min(left, _SLICE_SECONDS))
        if found is not None:
            reply: bytes = found[1]
            return reply
    return None


def claim_command(client: redis.Redis, name: str) -> IngesterCommand | None:
    """Claim a command. Return None if its caller has timed out or this version does not know the command."""
    raw: Any = client.getdel(payload_key(name))
    if raw is None:
        return None
    try:
        return IngesterCommand(raw.decode())
    except ValueError:
        log.error("order_unknown", order=raw[:100])
        return None


def send_result(client: redis.Redis, reply_to: str, result: ActionResult) -> None:
    """Send the result of a command. The result expires if the caller does not read it."""
    wire = WireResult(result.outcome.value, result.message, dict(result.details))
    send_reply(client, reply_to, msgspec.msgpack.encode(wire))


def send_reply(client: redis.Redis, reply_to: str, reply: bytes) -> None:
    """Send an already encoded reply to a command."""
    pipeline = client.pipeline(transaction=False)
    pipeline.rpush(reply_to, reply)
    pipeline.expire(reply_to, REPLY_TTL_SECONDS)
    try:
        pipeline.execute()
    except redis.RedisError as error:
        log.warning("order_not_answered", error=str(error))
