"""Consumes an ingester's push queue and sends the acks.

The messages are in Celery's task format, because ingesters up to version 0.5 run them as Celery tasks.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, NamedTuple

import redis
import structlog

from ingest.adapters.redis.celery_messages import parse_task_message
from ingest.adapters.redis.keys import payload_key
from ingest.adapters.redis.queue_reader import PAUSE_SECONDS, QueueReader
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS, Command, PinnedConnection
from ingest.adapters.write_path.redis_acks import ack_commands
from ingest.ingester.committer import AddressedAck, WriteMessage

log = structlog.get_logger(__name__)

WRITE_TASK = "ingest.write"
#: How many additional messages are dequeued in the same round trip as the first message. They all share one WAL flush.
_MORE = 63
#: The number of messages whose payloads are fetched in one round trip, and the total payload size at which a commit is
#: closed. A payload has up to 8 MiB, and takes several times as much memory once decoded.
_FETCHED, _MAX_BYTES_A_COMMIT = 4, 8 << 20
#: A dequeued message is not redelivered, so fetching its payloads is retried for this long during a Redis outage. A
#: longer time would delay the worker's shutdown.
FETCH_SECONDS = 30.0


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


class PushQueue(QueueReader):
    """Consumes a push queue on a single thread.

    The thread dequeues messages, fetches their payloads, passes the payloads to ``write`` and sends the acks.
    """

    def __init__(
        self,
        line: PinnedConnection,
        queue: str,
        write: Callable[[Sequence[WriteMessage]], Sequence[AddressedAck]],
        fetch_seconds: float = FETCH_SECONDS,
        pause_seconds: float = PAUSE_SECONDS,
        before_acks: Callable[[], Command] | None = None,
    ) -> None:
        """Create the consumer. ``before_acks`` returns a command to send ahead of each group of acks."""
        super().__init__(queue, pause_seconds)
        self._line = line
        self._write = write
        self._before_acks = before_acks
        self._fetch_seconds = fetch_seconds
        self._pending_acks: Sequence[AddressedAck] = ()  #: sent with the next poll
        self._is_draining = False
        self._drained = threading.Event()

    def probe(self) -> None:
        """Check that the queue is readable, without dequeuing. A failure sets ``last_error``."""
        try:
            self._line.ask(("LLEN", self._queue))
        except redis.RedisError as error:
            self._note(error)

    def take(self) -> None:
        """Dequeue the waiting messages and store them.

        Raises redis.RedisError if Redis stays unavailable. This replica then misses the dequeued messages, but the
        other replicas have them.
        """
        if self._is_draining and not self._execute(("LLEN", self._queue))[0]:
            self._is_draining = False
            self._drained.set()
        # RPOP also picks up a message that arrives just after BRPOP has timed out.
        first, more = self._execute(("BRPOP", self._queue, POLL_SECONDS), ("RPOP", self._queue, _MORE))
        taken = [*(first or ())[1:], *(more or ())]
        messages = [message for raw in taken if (message := _read(raw)) is not None]
        while messages:
            if self._pending_acks:  # acks of the previous group
                self._execute()
            group: list[WriteMessage] = []
            size_bytes = 0
            while messages and size_bytes < _MAX_BYTES_A_COMMIT:
                fetched = self._fetch(messages[:_FETCHED])
                messages = messages[_FETCHED:]
                group += fetched
                size_bytes += sum(
                    [len(part) for message in fetched for part in message.payloads.values() if part is not None]
                )
            self._pending_acks = self._write(group)

    def drain(self, timeout_seconds: float) -> None:
        """Wait until the queued messages are stored and acked. Returns at once if the queue is unreadable."""
        self._is_draining = True
        if not self.last_error:
            self._drained.wait(timeout_seconds)

    def close(self) -> None:
        """Stop consuming. Dequeued messages are stored and acked before this returns."""
        super().close()
        with suppress(redis.RedisError):
            self._execute()

    def _execute(self, *commands: Command) -> list[Any]:
        """Send the pending acks and run `commands` in the same round trip. Return the replies to `commands`.

        A failure to send an ack is ignored. The only effect is that the distributor waits until the push's deadline.
        """
        acks = ack_commands(self._pending_acks)
        if acks and self._before_acks is not None:
            acks = [self._before_acks(), *acks]
        replies = self._line.execute_each(*acks, *commands) if acks or commands else []
        errors = [reply for reply in replies[: len(acks)] if isinstance(reply, redis.RedisError)]
        if errors:
            log.warning("acks_not_sent", acks=len(self._pending_acks), error=str(errors[0]))
        self._pending_acks = ()
        for command_reply in replies[len(acks) :]:
            if isinstance(command_reply, redis.RedisError):
                raise command_reply
        return replies[len(acks) :]

    def _fetch(self, messages: Sequence[PushMessage]) -> list[WriteMessage]:
        """Fetch the payloads of `messages`."""
        payloads = iter(self._payloads([name for message in messages for name in message.payload_names]))
        return [
            WriteMessage(batch_id, reply_to, dict(zip(names, islice(payloads, len(names)), strict=True)))
            for batch_id, reply_to, names in messages
        ]

    def _payloads(self, names: Sequence[str]) -> list[Any]:
        if not names:
            return []
        until_seconds = time.monotonic() + self._fetch_seconds
        while True:
            try:
                return list(self._line.ask(("MGET", *map(payload_key, names)))[0])
            except redis.RedisError:
                if time.monotonic() >= until_seconds:
                    raise
                time.sleep(self._pause_seconds)


def _read(raw: bytes) -> PushMessage | None:
    message = parse_push_message(raw)
    if message is None:
        log.error("push_message_unreadable", bytes=len(raw))
    return message
