"""Sends push batches to ingesters: the payloads as raw Redis strings, and one Celery task per ingester."""

import time
from collections import deque
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import redis
import structlog

from ingest.adapters.redis.keys import payload_key, write_queue
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection
from ingest.adapters.redis.task_publisher import publish_task
from ingest.adapters.write_path.batch_writer import WRITE_TASK
from ingest.adapters.write_path.metrics import count_hint
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.distributor.ports import Batch, Publisher
from ingest.profiles.record.acks import AckCode

log = structlog.get_logger(__name__)

#: Interval between checks of a backlogged ingester's queue length.
BACKLOG_CHECK_SECONDS = 1.0


class _Plan(NamedTuple):
    """Describes the commands that are sent for one batch."""

    targets: list[str]  #: ingesters that get a message
    late: dict[str, AckCode]  #: ingesters from which no ack is awaited, even if they get a message
    hinted: list[str]  #: targets whose message is a hint
    payloads: slice  #: positions of the commands that store the payloads
    messages: slice  #: positions of the commands that enqueue the messages


class RedisPublisher(Publisher):
    """Publishes batches over one Redis. Thread-safe."""

    def __init__(
        self,
        client: redis.Redis,
        reply_key: str,
        payload_keep_seconds: int,
        max_queue_messages: int,
        memory: RedisMemory,
    ) -> None:
        self._connection = PinnedConnection(client)
        self.reply_key = reply_key
        self._payload_ttl_seconds = payload_keep_seconds
        self._max_queue_messages = max_queue_messages
        self._memory = memory
        self._backlogged: dict[str, float] = {}
        self._discarded: deque[str] = deque()

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        """Send a batch in one round trip.

        Returns the ingesters from which no ack should be expected, with the reason for each ingester.
        """
        return self.publish_all((batch,))[0]

    def publish_all(self, batches: Sequence[Batch]) -> list[Mapping[str, AckCode]]:
        """Like :meth:`publish`, for several batches in one round trip."""
        commands: list[Command] = []
        plans = [self._plan(batch, commands) for batch in batches]
        replies = self._send(commands) if commands else []
        return [self._failure_codes(plan, replies) for plan in plans]

    def _plan(self, batch: Batch, commands: list[Command]) -> _Plan:
        """Append the commands that store the payloads and enqueue one message per target."""
        late = {instance: AckCode.BACKLOGGED for instance in batch.messages if self._is_backlogged(instance)}
        targets = {**batch.messages, **batch.hints}
        hinted = [*late, *batch.hints]
        if hinted and not self._memory.has_capacity_for_hints:
            for instance in hinted:
                count_hint(instance, skipped="memory")
                del targets[instance]
            late = dict.fromkeys(hinted, AckCode.OVERLOADED)
            hinted = []
        first = len(commands)
        for name in {name for names in targets.values() for name in names}:
            commands.append(("SET", payload_key(name), batch.payloads[name], "EX", self._payload_ttl_seconds))
        middle = len(commands)
        for instance, names in targets.items():
            publish_task(commands, WRITE_TASK, [batch.batch_id, self.reply_key, names], write_queue(instance))
        return _Plan(list(targets), late, hinted, slice(first, middle), slice(middle, len(commands)))

    def _send(self, commands: Sequence[Command]) -> list[object] | None:
        """Return the replies, or None if Redis is unavailable."""
        try:
            replies = self._connection.execute_each(*commands)
        except redis.RedisError as error:
            log.warning("push_batch_not_published", error=str(error))
            return None
        if any(isinstance(reply, redis.exceptions.OutOfMemoryError) for reply in replies):
            self._memory.saw_full()
        return replies

    def _failure_codes(self, plan: _Plan, replies: Sequence[object] | None) -> dict[str, AckCode]:
        if replies is None:
            failed = dict.fromkeys(plan.targets, AckCode.UNREACHABLE)
        else:
            failed = self._read_replies(plan.targets, replies[plan.payloads], replies[plan.messages])
        for instance in plan.hinted:
            count_hint(instance, skipped="unreachable" if instance in failed else "")
        return plan.late | failed

    def discard(self, payload_names: Sequence[str]) -> None:
        """Queue payloads for deletion.

        The ack reader deletes them in its next poll, which saves one round trip per batch.
        """
        self._discarded.extend(payload_names)

    def drain_discarded(self) -> list[str]:
        """Return and clear the payloads queued for deletion. A failed deletion is harmless, because payloads expire."""
        return [self._discarded.popleft() for _ in range(len(self._discarded))]

    def _read_replies(
        self, instances: Sequence[str], stored: Sequence[object], lengths: Sequence[object]
    ) -> dict[str, AckCode]:
        failures: dict[str, AckCode] = {}
        payload_error = next((reply for reply in stored if isinstance(reply, Exception)), None)
        for instance, length in zip(instances, lengths, strict=True):
            error = payload_error or (length if isinstance(length, Exception) else None)
            if error is not None:
                log.warning("push_batch_not_published", ingester=instance, error=str(error))
                failures[instance] = AckCode.UNREACHABLE
            elif isinstance(length, int) and length > self._max_queue_messages:
                self._backlogged[instance] = time.monotonic()
        return failures

    def _is_backlogged(self, instance: str) -> bool:
        """Return whether the ingester's queue is too long. The result is cached for BACKLOG_CHECK_SECONDS."""
        since = self._backlogged.get(instance)
        if since is None:
            return False
        if time.monotonic() - since < BACKLOG_CHECK_SECONDS:
            return True
        try:
            length = int(self._connection.execute(("LLEN", write_queue(instance)))[0])
        except redis.RedisError:
            return True
        if length > self._max_queue_messages:
            self._backlogged[instance] = time.monotonic()
            return True
        self._backlogged.pop(instance, None)
        return False
