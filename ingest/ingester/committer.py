"""Group commit: one fsync for all messages that arrived together, then one ack per message.

Writers run on their own threads and are serialised by one lock. The heads and the WAL therefore need no write lock of
their own, and a head cannot be sealed ahead of a running append. A commit also needs no hand-over to another thread.
"""

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from ingest.profiles.record.acks import Ack, AckCode


@dataclass(frozen=True, slots=True)
class WriteMessage:
    """A distributor's message: the payloads to store, in order. An expired payload is ``None``."""

    batch_id: str
    reply_to: str
    payloads: Mapping[str, bytes | None]


#: An ack, with the name of the Redis list to which it is sent.
AddressedAck = tuple[str, Ack]


class Log(Protocol):
    """The write interface of a store."""

    def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
        """Make payloads durable and readable. Return, for each payload, one AckCode byte per record."""
        ...


class WriteTarget(Protocol):
    """Where a consumer of a push queue stores its messages."""

    def commit(self, messages: Sequence[WriteMessage]) -> Sequence[AddressedAck]:
        """Make the messages' payloads durable, and return the acks to send."""
        ...


class Committer(WriteTarget):
    """Serialises the writes of an ingester. Thread-safe."""

    def __init__(
        self,
        instance: str,
        log: Log,
        on_commit: Callable[[list[bytes]], None],
        on_crash: Callable[[BaseException], None],
    ) -> None:
        """Create the committer. ``on_commit`` receives the ack codes of each commit.

        ``on_crash`` receives any unexpected error, after which the store is unusable and the process must exit.
        """
        self._instance = instance
        self._log = log
        self._on_commit = on_commit
        self._on_crash = on_crash
        self._writing = threading.Lock()
        self._is_drained = False

    def commit(self, messages: Sequence[WriteMessage]) -> list[AddressedAck]:
        """Make the messages' payloads durable and return the acks to send."""
        payloads = [payload for message in messages for payload in message.payloads.values() if payload is not None]
        with self._writing:
            if self._is_drained:
                committed = [bytes([AckCode.NOT_SERVING])] * len(payloads)
            else:
                try:
                    committed = self._log.commit(payloads) if payloads else []
                    self._on_commit(committed)
                except BaseException as error:
                    self._on_crash(error)
                    raise
        codes, gone = iter(committed), bytes([AckCode.PAYLOAD_GONE])
        acks = []
        for message in messages:
            payload_codes = {
                name: gone if payload is None else next(codes) for name, payload in message.payloads.items()
            }
            acks.append((message.reply_to, Ack(message.batch_id, self._instance, payload_codes)))
        return acks

    def run(self, call: Callable[[], None]) -> None:
        """Run ``call`` while no commit is in progress."""
        with self._writing:
            call()

    def try_run(self, call: Callable[[], None], timeout_seconds: float) -> None:
        """Like :meth:`run`, but do nothing if the running commit does not end within the timeout."""
        if self._writing.acquire(timeout=timeout_seconds):
            try:
                call()
            finally:
                self._writing.release()

    def drain(self) -> None:
        """Wait for the running commit, and reject all later commits."""
        with self._writing:
            self._is_drained = True
