"""The queue from which an ingester takes its pushes, and the way back of its answers.

Its messages are those of a Celery task, as which ingesters up to version 0.5 run them.
"""

from __future__ import annotations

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
#: Messages taken after the first in the same round trip, which share its flush.
_MORE = 63
#: Messages whose payloads are fetched in one round trip, 8 MiB each at most, and bytes after which a commit is closed.
#: Decoded they take a few times as much.
_FETCHED, _MAX_BYTES_A_COMMIT = 4, 8 << 20
#: A message that was taken is not handed out again, so its payloads are asked for until Redis is back, for so long at
#: most. Longer would keep a worker from stopping.
FETCH_SECONDS = 30.0


class PushMessage(NamedTuple):
    """The arguments of the task."""

    batch_id: str
    reply_to: str
    payload_names: list[str]


def parse_push_message(raw: bytes) -> PushMessage | None:
    """Return the content of a message of pushes, or None when it is something else."""
    task, arguments = parse_task_message(raw) or ("", [])
    if task != WRITE_TASK or len(arguments) != 3 or not isinstance(arguments[2], list):
        return None
    message = PushMessage(*arguments)
    texts = (message.batch_id, message.reply_to, *message.payload_names)
    return message if all(isinstance(text, str) for text in texts) else None


class PushQueue(QueueReader):
    """Takes messages and their payloads, has ``write`` store them and sends what it answers, all on one thread."""

    def __init__(
        self,
        line: PinnedConnection,
        queue: str,
        write: Callable[[Sequence[WriteMessage]], Sequence[AddressedAck]],
        fetch_seconds: float = FETCH_SECONDS,
        pause_seconds: float = PAUSE_SECONDS,
    ) -> None:
        super().__init__(queue, pause_seconds)
        self._line = line
        self._write = write
        self._fetch_seconds = fetch_seconds
        self._answers: Sequence[AddressedAck] = ()  #: that go out with the next question for messages

    def probe(self) -> None:
        """Find out whether the queue can be read, without taking anything; ``last_error`` has the result."""
        try:
            self._line.ask(("LLEN", self._queue))
        except redis.RedisError as error:
            self._note(error)

    def take(self) -> None:
        """Have the messages stored that wait.

        Raises redis.RedisError when Redis stays away: then this replica misses what it took, and the others have it.
        """
        # One that comes when the wait has just ended is among the others.
        first, more = self._ask(("BRPOP", self._queue, POLL_SECONDS), ("RPOP", self._queue, _MORE))
        taken = [*(first or ())[1:], *(more or ())]
        messages = [message for raw in taken if (message := _read(raw)) is not None]
        while messages:
            if self._answers:  # of what came with these
                self._ask()
            group: list[WriteMessage] = []
            size_bytes = 0
            while messages and size_bytes < _MAX_BYTES_A_COMMIT:
                fetched = self._fetch(messages[:_FETCHED])
                messages = messages[_FETCHED:]
                group += fetched
                size_bytes += sum([len(part) for one in fetched for part in one.payloads.values() if part is not None])
            self._answers = self._write(group)

    def close(self) -> None:
        """Take no more; what was taken is stored and answered before this returns."""
        super().close()
        with suppress(redis.RedisError):
            self._ask()

    def _ask(self, *commands: Command) -> list[Any]:
        """Send the answers that wait, and ask something in the same round trip.

        An answer that is refused makes its pusher wait for its deadline, nothing worse.
        """
        answers = ack_commands(self._answers)
        found = self._line.execute_each(*answers, *commands) if answers or commands else []
        refused = [one for one in found[: len(answers)] if isinstance(one, redis.RedisError)]
        if refused:
            log.warning("acks_not_sent", acks=len(self._answers), error=str(refused[0]))
        self._answers = ()
        for one in found[len(answers) :]:
            if isinstance(one, redis.RedisError):
                raise one
        return found[len(answers) :]

    def _fetch(self, messages: Sequence[PushMessage]) -> list[WriteMessage]:
        """Return messages with their payloads."""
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
