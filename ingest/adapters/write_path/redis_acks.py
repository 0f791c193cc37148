"""Transports acks from ingesters to web processes. Each web process reads its acks from its own Redis list."""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import REPLY_TTL_SECONDS, payload_key
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS, Command, PinnedConnection
from ingest.polling_thread import PollingThread
from ingest.profiles.record.acks import Ack

log = structlog.get_logger(__name__)

#: Additional acks read in the same round trip as the first.
_DRAIN = 256
#: Retry interval while Redis is unavailable.
_RETRY_SECONDS = 0.2


class WireAck(msgspec.Struct, array_like=True):
    """The wire format of an ack: a MessagePack array. `codes` maps each payload name to one code byte per record."""

    batch_id: str
    instance: str
    codes: dict[str, bytes]


_decoder = msgspec.msgpack.Decoder(WireAck)


def ack_commands(acks: Sequence[tuple[str, Ack]]) -> list[Command]:
    """Return the commands that append acks to their reply lists. The lists expire if they are not read."""
    commands: list[Command] = [
        ("RPUSH", reply_to, msgspec.msgpack.encode(WireAck(ack.batch_id, ack.instance, dict(ack.codes))))
        for reply_to, ack in acks
    ]
    return commands + [("EXPIRE", reply_to, REPLY_TTL_SECONDS) for reply_to in {reply_to for reply_to, _ in acks}]


class AckReader:
    """Reads this process's acks in a background thread and passes each ack to ``deliver``.

    Each poll also deletes the payloads that ``drain_discarded`` returns. Most of these payloads have just been acked.
    """

    def __init__(
        self,
        client: redis.Redis,
        key: str,
        deliver: Callable[[Ack], None],
        drain_discarded: Callable[[], Sequence[str]],
    ) -> None:
        self._connection = PinnedConnection(client)
        self._key = key
        self._deliver = deliver
        self._take_discarded = drain_discarded
        self._is_failing = False
        self._thread = PollingThread("push-acks", self._poll, _RETRY_SECONDS)

    def start(self) -> None:
        self._thread.start()

    def close(self) -> None:
        """Stop after the current read."""
        self._thread.close()

    def _poll(self) -> float:
        commands: list[Command] = [("BLPOP", self._key, POLL_SECONDS), ("LPOP", self._key, _DRAIN)]
        if unneeded := self._take_discarded():
            commands.insert(0, ("UNLINK", *map(payload_key, unneeded)))
        try:
            first, more = self._connection.execute(*commands)[-2:]
            for raw in (*(first or ())[1:], *(more or ())):
                self._handle(raw)
        except redis.RedisError as error:
            if not self._is_failing:
                log.warning("acks_unreadable", error=str(error))
            self._is_failing = True
            return _RETRY_SECONDS
        self._is_failing = False
        return 0.0

    def _handle(self, raw: Any) -> None:
        try:
            ack = _decoder.decode(raw)
        except msgspec.DecodeError as error:
            log.error("ack_undecodable", error=str(error))
            return
        self._deliver(Ack(ack.batch_id, ack.instance, ack.codes))
