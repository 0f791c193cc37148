"""A copy in Redis of records of the database, for processes that start while the database is away.

Pushes need Redis anyway, and a web process has no disk that outlives it. Each process that follows the records offers
its own with every look, so the copy is seconds old and is back soon after Redis has lost it. Of two copies the later
one by the database's clock stays. Copies are signed: who can write to Redis cannot make a token by that.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Generic, TypeVar

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import copy_key
from ingest.adapters.redis.signatures import is_signed, signature_of

log = structlog.get_logger(__name__)

T = TypeVar("T")

#: Life of a copy that no process offers any more. It bounds how stale the copy of a stopped installation can be.
TTL_SECONDS = 24 * 3600
#: A copy that is so much later than a look just made is from a clock that has been set back since.
CLOCK_STEP_MS = 60_000

#: Returns 0 if it needs the content, which is sent only then.
_OFFER = """
local at_ms, signature, is_fresh, content = ARGV[1], ARGV[2], ARGV[3] == '1', ARGV[6]
local kept = redis.call('HMGET', KEYS[1], 'at_ms', 'signature')
local ahead_ms = (tonumber(kept[1]) or 0) - tonumber(at_ms)
if ahead_ms > 0 and not (is_fresh and ahead_ms > tonumber(ARGV[4])) then return 1 end
if kept[2] ~= signature then
    if not content then return 0 end
    redis.call('HSET', KEYS[1], 'signature', signature, 'content', content)
end
redis.call('HSET', KEYS[1], 'at_ms', at_ms)
return redis.call('EXPIRE', KEYS[1], ARGV[5])
"""


@dataclass(frozen=True, slots=True)
class RecordsSnapshot(Generic[T]):
    """Records with every change that was made until a moment."""

    records: T
    at_ms: int  #: by the clock of the database


class RedisCopy(Generic[T]):
    """The copy of one kind of records. Both methods raise redis.RedisError."""

    def __init__(self, client: redis.Redis, name: str, shape: type[T]) -> None:
        self._client = client
        self._key = copy_key(name)
        self._decoder = msgspec.msgpack.Decoder(shape)
        self._offer = client.register_script(_OFFER)
        self._signed: tuple[T, bytes] | None = None  #: the records offered last, and their signature
        self._refused = b""  #: signature of the copy that the log has told of

    def offer(self, own: RecordsSnapshot[T], is_fresh: bool) -> None:
        """Store records unless later ones are there. ``is_fresh``: they were read from the database just now."""
        signed = self._signed
        if signed is None or signed[0] is not own.records:
            signed = self._signed = (own.records, signature_of(self._key, _encoded(own.records)))
        arguments: list[Any] = [own.at_ms, signed[1], int(is_fresh), CLOCK_STEP_MS, TTL_SECONDS]
        if not self._offer([self._key], arguments):
            self._offer([self._key], [*arguments, _encoded(own.records)])

    def later_than(self, at_ms: int) -> RecordsSnapshot[T] | None:
        """Return the copy if it is later than ``at_ms`` and can be trusted."""
        found: Any = self._client.hmget(self._key, ["at_ms", "signature", "content"])
        kept_ms, signature, content = found
        if None in found or int(kept_ms) <= at_ms:
            return None
        problem = "The cached copy is signed with another PHLARE_SECRET_KEY."
        if is_signed(self._key, content, signature):
            try:
                return RecordsSnapshot(self._decoder.decode(content), int(kept_ms))
            except msgspec.DecodeError as error:
                problem = f"The cached copy was written by another version: {error}"
        if signature != self._refused:
            self._refused = signature
            log.warning("copy_refused", key=self._key, problem=problem)
        return None


def _encoded(records: object) -> bytes:
    """Return the same bytes for the same records in every process."""
    return msgspec.msgpack.encode(records, order="deterministic")
