"""Orders of an operator to an ingester over Redis: the order under a key that expires, a message that names it.

The key is the claim. Who takes it carries the order out, and an order whose asker has given up is not there any more:
an ingester that comes back after an hour must not shut down because somebody once asked it to.

On the wire the order is its word and the answer a MessagePack array of outcome, sentence and details.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import msgspec
import redis
import structlog

from ingest.adapters.redis.celery_messages import task_message
from ingest.adapters.redis.keys import (
    REPLY_TTL_SECONDS,
    ingester_status_key,
    new_name,
    payload_key,
    read_queue,
    reply_key,
)
from ingest.administration.types import (
    SLOW_ORDERS,
    ActionOutcome,
    ActionResult,
    IngesterCommand,
    ServiceUnreachableError,
)

log = structlog.get_logger(__name__)

CONTROL_TASK = "ingest.control"
#: Longest single wait for an answer, below the socket timeout of the client.
_SLICE_SECONDS = 2.0


class WireResult(msgspec.Struct, array_like=True):
    """Result of an order."""

    outcome: str
    message: str
    details: dict[str, Any]


_decoder = msgspec.msgpack.Decoder(WireResult)


class RedisIngesters:
    """Gives orders to ingesters through their read queues."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def is_heard(self, instance: str) -> bool:
        """Return whether the ingester has reported its status in the last minute. Raises ServiceUnreachableError."""
        try:
            return bool(self._client.exists(ingester_status_key(instance)))
        except redis.RedisError as error:
            raise ServiceUnreachableError(f"Redis cannot be reached: {error}") from error

    def tell(self, instance: str, order: IngesterCommand, timeout_seconds: float) -> ActionResult:
        """Give an order and wait for the answer; NO_ANSWER after the timeout, for a slow order also when the ingester
        has fallen silent. Raises ServiceUnreachableError.
        """
        name = new_name()
        queue = read_queue(instance)
        began = time.monotonic()
        is_there = self._still_heard(instance) if order in SLOW_ORDERS else lambda: True
        try:
            answer = give_order(
                self._client, name, queue, CONTROL_TASK, order.value.encode(), timeout_seconds, is_there
            )
            if answer is not None:
                wire = _decoder.decode(answer)
                return ActionResult(ActionOutcome(wire.outcome), wire.message, wire.details)
            was_taken = not self._client.unlink(payload_key(name)) and not self._client.llen(queue)
        except redis.RedisError as error:
            raise ServiceUnreachableError(f"Redis cannot be reached: {error}") from error
        waited = f"{instance} did not respond within {time.monotonic() - began:.0f} s"
        if was_taken:
            return ActionResult(
                ActionOutcome.NO_ANSWER, f"{waited}; it may still be working on it, and retrying is safe."
            )
        return ActionResult(ActionOutcome.NO_ANSWER, f"{waited}; the request was withdrawn.")

    def _still_heard(self, instance: str) -> Callable[[], bool]:
        """Return a question that is answered with no once an ingester that was heard has fallen silent."""
        was_heard = False

        def ask() -> bool:
            nonlocal was_heard
            is_heard = self.is_heard(instance)
            was_heard |= is_heard
            return is_heard or not was_heard

        return ask


def give_order(
    client: redis.Redis,
    name: str,
    queue: str,
    task: str,
    order: bytes,
    timeout_seconds: float,
    is_there: Callable[[], bool] = lambda: True,
) -> bytes | None:
    """Put a new order into a queue and return the answer of whoever takes it; None after the timeout, or once
    ``is_there``, asked now and then, says no. Raises redis.RedisError.
    """
    pipeline = client.pipeline(transaction=True)
    pipeline.set(payload_key(name), order, px=max(1, round(timeout_seconds * 1000)))
    pipeline.lpush(queue, task_message(task, [name, reply_key(name)], queue))
    pipeline.execute()
    until = time.monotonic() + timeout_seconds
    while (left := until - time.monotonic()) > 0 and is_there():
        found: Any = client.blpop([reply_key(name)], timeout=min(left, _SLICE_SECONDS))
        if found is not None:
            answer: bytes = found[1]
            return answer
    return None


def take_order(client: redis.Redis, name: str) -> IngesterCommand | None:
    """Take an order; None when its asker has given up, or for a word that this version does not know."""
    raw: Any = client.getdel(payload_key(name))
    if raw is None:
        return None
    try:
        return IngesterCommand(raw.decode())
    except ValueError:
        log.error("order_unknown", order=raw[:100])
        return None


def send_result(client: redis.Redis, reply_to: str, result: ActionResult) -> None:
    """Answer an order; what the asker does not read any more expires."""
    wire = WireResult(result.outcome.value, result.message, dict(result.details))
    send_reply(client, reply_to, msgspec.msgpack.encode(wire))


def send_reply(client: redis.Redis, reply_to: str, answer: bytes) -> None:
    """Answer an order in any form."""
    pipeline = client.pipeline(transaction=False)
    pipeline.rpush(reply_to, answer)
    pipeline.expire(reply_to, REPLY_TTL_SECONDS)
    try:
        pipeline.execute()
    except redis.RedisError as error:
        log.warning("order_not_answered", error=str(error))
