"""The way back of a push: ingesters append their answers to a list of the web process that asked; it reads them
here.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from typing import Any

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import REPLY_TTL_SECONDS, payload_key
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS, Command, PinnedConnection
from ingest.profiles.record.acks import Ack

log = structlog.get_logger(__name__)

#: Answers taken after the first in the same round trip.
_DRAIN = 256
#: Seconds between two attempts while Redis is away.
_RETRY_SECONDS = 0.2


class WireAck(msgspec.Struct, array_like=True):
    """An ack on the wire: MessagePack array of batch id, instance id, payload name -> one code byte a record."""

    batch_id: str
    instance: str
    codes: dict[str, bytes]


_decoder = msgspec.msgpack.Decoder(WireAck)


def ack_commands(acks: Sequence[tuple[str, Ack]]) -> list[Command]:
    """Return what appends answers to the lists of their askers. The lists expire when nobody reads them."""
    commands: list[Command] = [
        ("RPUSH", reply_to, msgspec.msgpack.encode(WireAck(ack.batch_id, ack.instance, dict(ack.codes))))
        for reply_to, ack in acks
    ]
    return commands + [("EXPIRE", reply_to, REPLY_TTL_SECONDS) for reply_to in {reply_to for reply_to, _ in acks}]


class AckReader:
    """Reads one process's answers on its own thread and hands each to ``deliver``.

    With each question it drops the payloads that ``take_discarded`` names, most of them by the answers before.
    """

    def __init__(
        self,
        client: redis.Redis,
        key: str,
        deliver: Callable[[Ack], None],
        take_discarded: Callable[[], Sequence[str]],
    ) -> None:
        self._line = PinnedConnection(client)
        self._key = key
        self._deliver = deliver
        self._take_discarded = take_discarded
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="push-acks", daemon=True)

    def start(self) -> None:
        """Start reading."""
        self._thread.start()

    def close(self) -> None:
        """Stop after the read under way."""
        self._closing.set()
        self._thread.join()

    def _run(self) -> None:
        is_away = False
        while not self._closing.is_set():
            commands: list[Command] = [("BLPOP", self._key, POLL_SECONDS), ("LPOP", self._key, _DRAIN)]
            if unneeded := self._take_discarded():
                commands.insert(0, ("UNLINK", *map(payload_key, unneeded)))
            try:
                first, more = self._line.ask(*commands)[-2:]
                for raw in (*(first or ())[1:], *(more or ())):
                    self._handle(raw)
                is_away = False
            except redis.RedisError as error:
                if not is_away:
                    log.warning("acks_unreadable", error=str(error))
                is_away = True
                self._closing.wait(_RETRY_SECONDS)

    def _handle(self, raw: Any) -> None:
        try:
            ack = _decoder.decode(raw)
        except msgspec.DecodeError as error:
            log.error("ack_undecodable", error=str(error))
            return
        self._deliver(Ack(ack.batch_id, ack.instance, ack.codes))
