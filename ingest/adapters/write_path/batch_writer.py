"""The work of the task ``ingest.write``: fetch a batch's payloads, commit them, and send the ack.

Celery runs one write at a time, in order. For a group commit, a task also stores the batches that wait behind its own.
It leaves their messages in the queue, and their tasks find nothing left to do. So messages from many distributors share
one fsync, no task finishes before its commit, and the backlog of a slow disk stays in Redis.
"""

import threading
import time
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Any, NamedTuple

import redis
import structlog

from ingest.adapters.redis.celery_internals import parse_task_message
from ingest.adapters.redis.keys import new_name, payload_key
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection
from ingest.adapters.redis.task_publisher import publish_task
from ingest.adapters.write_path.redis_acks import ack_commands
from ingest.ingester.committer import AddressedAck, WriteMessage, WriteTarget

log = structlog.get_logger(__name__)

WRITE_TASK = "ingest.write"
BARRIER_TASK = "ingest.write_barrier"
#: How many waiting messages may share the commit of a task.
_READ_AHEAD = 63
#: The number of messages whose payloads are fetched in one round trip, and the total payload size at which a commit is
#: closed. A payload has up to 8 MiB, and takes several times as much memory once decoded.
_FETCHED, _MAX_BYTES_PER_COMMIT = 4, 8 << 20
#: A dequeued message is not redelivered, so its commands are retried for this long during a Redis outage. A longer time
#: would delay the worker's shutdown.
RETRY_SECONDS = 30.0
_PAUSE_SECONDS = 0.5


class PushMessage(NamedTuple):
    """The arguments of the write task."""

    batch_id: str
    reply_to: str
    payload_names: list[str]


def parse_push_message(raw: bytes) -> PushMessage | None:
    """Parse a push message. Return None if `raw` is not a push message."""
    task, arguments = parse_task_message(raw) or ("", [])
    if task != WRITE_TASK or len(arguments) != 3 or not isinstance(arguments[2], list):
        return None
    message = PushMessage(*arguments)
    texts = (message.batch_id, message.reply_to, *message.payload_names)
    return message if all(isinstance(text, str) for text in texts) else None


class BatchWriter:
    """Stores the batches of one push queue. Only one thread at a time may call :meth:`store`."""

    def __init__(
        self,
        connection: PinnedConnection,
        queue: str,
        target: WriteTarget,
        retry_seconds: float = RETRY_SECONDS,
        pause_seconds: float = _PAUSE_SECONDS,
        before_acks: Callable[[], Command] | None = None,
    ) -> None:
        """Create the writer. ``before_acks`` returns a command to send ahead of each group of acks."""
        self._connection = connection
        self._queue = queue
        self._target = target
        self._retry_seconds = retry_seconds
        self._pause_seconds = pause_seconds
        self._before_acks = before_acks
        self._stored_ahead: list[PushMessage] = []  #: messages of the last commit whose tasks have not run yet
        self._barriers: dict[str, threading.Event] = {}
        self.is_storing = False
        self.finished_tasks = 0

    def store(self, message: PushMessage) -> None:
        """Commit a batch and ack it, unless an earlier task has done so.

        Raises redis.RedisError if Redis stays unavailable. This replica may then miss the batch, but others have it.
        """
        self.is_storing = True
        try:
            if message in self._stored_ahead:
                self._stored_ahead.remove(message)
            elif message.payload_names:
                self._store_with_waiting(message)
        finally:
            self.is_storing = False
            self.finished_tasks += 1

    def drain(self, timeout_seconds: float) -> None:
        """Wait until the messages that are queued now are stored and acked. Returns at once if Redis is unavailable.

        An empty queue would not show that, so this enqueues a barrier task and waits until it has run.
        """
        name = new_name()
        barrier = self._barriers[name] = threading.Event()
        pipeline: list[Command] = []
        publish_task(pipeline, BARRIER_TASK, [name], self._queue)
        try:
            self._connection.execute(*pipeline)
        except redis.RedisError:
            return
        barrier.wait(timeout_seconds)

    def pass_barrier(self, name: str) -> None:
        """End the :meth:`drain` that has enqueued this barrier, if that was this writer's."""
        if barrier := self._barriers.pop(name, None):
            barrier.set()

    def _store_with_waiting(self, first: PushMessage) -> None:
        payloads, queued = self._execute(_fetch_command([first]), ("LRANGE", self._queue, -_READ_AHEAD, -1))
        parsed = map(parse_push_message, reversed(queued))
        messages = [first, *(message for message in parsed if message is not None and message.payload_names)]
        group = _with_payloads([first], payloads)
        size_bytes = _size_bytes(payloads)
        while len(group) < len(messages) and size_bytes < _MAX_BYTES_PER_COMMIT:
            more = messages[len(group) : len(group) + _FETCHED]
            [payloads] = self._execute(_fetch_command(more))
            group += _with_payloads(more, payloads)
            size_bytes += _size_bytes(payloads)
        acks = self._target.commit(group)
        self._stored_ahead = messages[1 : len(group)]
        if acks:
            self._send(acks)

    def _send(self, acks: Sequence[AddressedAck]) -> None:
        """Send acks. If Redis rejects one, the only effect is that its distributor waits until the push's deadline."""
        commands = ack_commands(acks)
        if self._before_acks is not None:
            commands.insert(0, self._before_acks())
        try:
            self._execute(*commands)
        except redis.ResponseError as error:
            log.warning("acks_not_sent", acks=len(acks), error=str(error))

    def _execute(self, *commands: Command) -> list[Any]:
        until_seconds = time.monotonic() + self._retry_seconds
        while True:
            try:
                return self._connection.execute(*commands)
            except redis.ConnectionError, redis.TimeoutError:
                if time.monotonic() >= until_seconds:
                    raise
                time.sleep(self._pause_seconds)


def _fetch_command(messages: Sequence[PushMessage]) -> Command:
    return "MGET", *(payload_key(name) for message in messages for name in message.payload_names)


def _with_payloads(messages: Sequence[PushMessage], payloads: Sequence[bytes | None]) -> list[WriteMessage]:
    remaining = iter(payloads)
    return [
        WriteMessage(batch_id, reply_to, dict(zip(names, islice(remaining, len(names)), strict=True)))
        for batch_id, reply_to, names in messages
    ]


def _size_bytes(payloads: Sequence[bytes | None]) -> int:
    return sum(len(payload) for payload in payloads if payload is not None)
