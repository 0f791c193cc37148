"""A copy of database records in Redis, for processes that start during a database outage.

The copy is in Redis because pushes need Redis anyway, and web processes have no persistent disk. After each database
poll, a process writes its records to Redis unless Redis has newer records. Their age is measured by the database's
clock. The copy is therefore only seconds old, and is restored quickly if Redis loses it. The copy is signed, so write
access to Redis is not enough to forge a token.
"""

from dataclasses import dataclass
from typing import Any

import msgspec
import redis
import structlog

from ingest.adapters.redis.keys import copy_key
from ingest.adapters.redis.signatures import is_signed, signature_of

log = structlog.get_logger(__name__)


#: TTL of a copy that is no longer refreshed. Bounds how stale the copy of a stopped installation can be.
TTL_SECONDS = 24 * 3600
#: If the copy's timestamp is this far ahead of a fresh database read, the database's clock must have been set back. The
#: copy is then replaced.
CLOCK_STEP_MS = 60_000

#: Returns 0 if the stored content differs. The caller then repeats the call with the content.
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
class RecordsSnapshot[T]:
    """A set of database records that reflects every change made up to `at_ms`."""

    records: T
    at_ms: int  #: by the database's clock


class RedisCopy[T]:
    """Stores a copy of one kind of database records in Redis. All methods raise redis.RedisError."""

    def __init__(self, client: redis.Redis, name: str, shape: type[T]) -> None:
        self._client = client
        self._key = copy_key(name)
        self._decoder = msgspec.msgpack.Decoder(shape)
        self._offer = client.register_script(_OFFER)
        self._signed: tuple[T, bytes] | None = None  #: the last offered records and their signature
        self._rejected_signature = b""  #: signature of the last rejected copy, to log it only once

    def offer(self, own: RecordsSnapshot[T], is_fresh: bool) -> None:
        """Store the records in Redis, unless Redis has newer records.

        ``is_fresh`` means that the records were just read from the database.
        """
        signed = self._signed
        if signed is None or signed[0] is not own.records:
            signed = self._signed = (own.records, signature_of(self._key, _encoded(own.records)))
        arguments: list[Any] = [own.at_ms, signed[1], int(is_fresh), CLOCK_STEP_MS, TTL_SECONDS]
        if not self._offer([self._key], arguments):
            self._offer([self._key], [*arguments, _encoded(own.records)])

    def later_than(self, at_ms: int) -> RecordsSnapshot[T] | None:
        """Return the records stored in Redis if they are newer than ``at_ms``.

        Returns None if they are missing, are not newer, have a wrong signature or cannot be decoded.
        """
        found: Any = self._client.hmget(self._key, ["at_ms", "signature", "content"])
        stored_ms, signature, content = found
        if None in found or int(stored_ms) <= at_ms:
            return None
        problem = "The copy in Redis was signed with a different PHLARE_SECRET_KEY."
        if is_signed(self._key, content, signature):
            try:
                return RecordsSnapshot(self._decoder.decode(content), int(stored_ms))
            except msgspec.DecodeError as error:
                problem = f"The copy in Redis was written by another version of phlareweb: {error}"
        if signature != self._rejected_signature:
            self._rejected_signature = signature
            log.warning("copy_refused", key=self._key, problem=problem)
        return None


def _encoded(records: object) -> bytes:
    """Encode deterministically, so that all processes compute the same signature."""
    return msgspec.msgpack.encode(records, order="deterministic")
