"""The push inbox in Redis. Both the number of tenants and the number of rows per tenant are limited.

Layout, for a tenant:

    phlare:inbox:<tenant>           hash   r:<row>    document of the row (:mod:`ingest.inbox.documents`)
                                           n:<row>    number of pushes in the row
                                           f:<row>    time of the first of them, Unix milliseconds
                                           sequence   of the last change: microseconds of Redis' clock, or one more
    phlare:inbox:<tenant>:well      zset   rows of successful pushes, by the sequence of their last change
    phlare:inbox:<tenant>:trouble   zset   the other rows
    phlare:inbox:<tenant>:hours     hash   <hour>/<verdict>/<reason>: profiles; hours since 1970; the last 25 are kept
                                           <hour>/<verdict>/<reason>/bytes: their bytes, decompressed
                                           hour: the latest hour; old fields are pruned when it changes
                                           since: time of the first counted push, Unix milliseconds
    phlare:inboxes                  zset   tenants by the time of their last push

One script writes a tenant's rows and evicts the excess, so the bounds always hold. If the keys are lost, the sequence
restarts from the clock, so clients that follow an inbox miss nothing.

Pushes do not depend on the inbox. A background thread writes a few times per second, and rows that Redis does not
accept are counted and dropped.

Pushes are grouped by cause, and pushes with problems are listed separately. Successful pushes from many healthy agents
therefore cannot hide one failing agent.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import redis
import structlog
from prometheus_client import Counter

from ingest.adapters.redis.keys import INBOX_PREFIX, INBOXES_KEY, inbox_hours_key, inbox_keys
from ingest.inbox.buffer import InboxBuffer
from ingest.inbox.documents import decode_document, encode_document, limiting_reason, row_key
from ingest.inbox.types import Cause, HourCount, PushStatus, Row, Tally
from ingest.polling_thread import PollingThread
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_HOUR

log = structlog.get_logger(__name__)

#: Interval between writes. Short enough that users perceive the inbox as immediate.
PERIOD_SECONDS = 0.2
#: After a write of at least BUSY_ROWS rows, use the longer interval. Agents send similar pushes repeatedly, so a longer
#: interval merges more pushes into each row.
BUSY_PERIOD_SECONDS, BUSY_ROWS = 1.0, 16
#: Hours of push statistics to retain: a full day plus the current hour.
RETAINED_HOURS = 25
#: Suffix of the fields that count bytes.
_BYTES = b"/bytes"
#: Retry delay after a failed write.
RETRY_SECONDS = 2.0

_ROWS = Counter("phlare_inbox_rows", "Rows written to the push inbox.")
_LOST = Counter(
    "phlare_inbox_lost_pushes",
    "Pushes that are not in the inbox because they could not be recorded, by cause.",
    ["cause"],
)

#: KEYS: rows, index of successful pushes, index of the others, tenants. ARGV: tenant, time (ms), maximum rows per
#: index, maximum tenants, TTL in seconds, inbox key prefix; then for each row: name, 1 if it has a problem, number of
#: pushes, time of the first push, document.
_WRITE = """
local rows, bound = KEYS[1], tonumber(ARGV[3])
local time = redis.call('TIME')
local sequence = math.max(tonumber(redis.call('HGET', rows, 'sequence') or '0'), time[1] * 1000000 + time[2])
for i = 7, #ARGV, 5 do
  local row, order = ARGV[i], KEYS[2 + tonumber(ARGV[i + 1])]
  sequence = sequence + 1
  redis.call('HSET', rows, 'r:' .. row, ARGV[i + 4])
  redis.call('HINCRBY', rows, 'n:' .. row, ARGV[i + 2])
  redis.call('HSETNX', rows, 'f:' .. row, ARGV[i + 3])
  redis.call('ZADD', order, string.format('%.0f', sequence), row)
end
redis.call('HSET', rows, 'sequence', string.format('%.0f', sequence))
redis.call('EXPIRE', rows, ARGV[5])
for i = 2, 3 do
  local excess = redis.call('ZCARD', KEYS[i]) - bound
  if excess > 0 then
    local gone = redis.call('ZPOPMIN', KEYS[i], excess)
    for j = 1, #gone, 2 do
      redis.call('HDEL', rows, 'r:' .. gone[j], 'n:' .. gone[j], 'f:' .. gone[j])
    end
  end
  redis.call('EXPIRE', KEYS[i], ARGV[5])
end
redis.call('ZADD', KEYS[4], ARGV[2], ARGV[1])
local excess = redis.call('ZCARD', KEYS[4]) - tonumber(ARGV[4])
if excess > 0 then
  local gone = redis.call('ZPOPMIN', KEYS[4], excess)
  for j = 1, #gone, 2 do
    local key = ARGV[6] .. gone[j]
    redis.call('DEL', key, key .. ':well', key .. ':trouble', key .. ':hours')
  end
end
"""

#: KEYS: the hourly statistics. ARGV: the hour, the TTL in seconds, then pairs of field and increment.
_COUNT = f"""
local key, hour = KEYS[1], tonumber(ARGV[1])
if tonumber(redis.call('HGET', key, 'hour') or '-1') < hour then
  for _, field in ipairs(redis.call('HKEYS', key)) do
    local of = tonumber(string.match(field, '^(%d+)/'))
    if of and of <= hour - {RETAINED_HOURS} then redis.call('HDEL', key, field) end
  end
  redis.call('HSET', key, 'hour', hour)
end
for i = 3, #ARGV, 2 do redis.call('HINCRBY', key, ARGV[i], ARGV[i + 1]) end
redis.call('EXPIRE', key, ARGV[2])
"""


class RedisInbox:
    """Reads and writes inboxes."""

    def __init__(self, client: redis.Redis, max_rows: int, max_tenants: int, ttl_seconds: int) -> None:
        """Create the inbox store.

        Each tenant has at most ``max_rows`` rows for successful pushes, and at most ``max_rows`` rows for pushes with
        problems.
        """
        self._client = client
        self._bounds = (max_rows, max_tenants, ttl_seconds)
        self._write_script = client.register_script(_WRITE)
        self._count_script = client.register_script(_COUNT)

    def write(self, taken: dict[Cause, Tally]) -> None:
        """Add pushes to the inboxes of their tenants. Raises redis.RedisError."""
        by_tenant: dict[str, list[tuple[Cause, Tally]]] = {}
        for cause, tally in taken.items():
            by_tenant.setdefault(cause.tenant, []).append((cause, tally))
        pipeline = self._client.pipeline(transaction=False)
        for tenant, tallies in by_tenant.items():
            at_ms = max(tally.latest.at_ms for _, tally in tallies)
            arguments: list[Any] = [tenant, at_ms, *self._bounds, INBOX_PREFIX]
            for cause, tally in _retained(tallies, self._bounds[0]):
                arguments += (row_key(cause), int(cause.is_trouble), tally.count, tally.first_ms)
                arguments.append(encode_document(cause, tally.latest))
            self._write_script(keys=[*inbox_keys(tenant), INBOXES_KEY], args=arguments, client=pipeline)
            counts = _hour_counts(at_ms // MS_PER_HOUR, tallies)
            self._count_script(keys=[inbox_hours_key(tenant)], args=counts, client=pipeline)
            pipeline.hsetnx(inbox_hours_key(tenant), "since", min(tally.first_ms for _, tally in tallies))
        pipeline.execute()

    def hours(self, tenant: str, now_ms: int) -> list[HourCount]:
        """Return a tenant's hourly push statistics for the last day, oldest first.

        Raises UnavailableError if Redis is unavailable.
        """
        try:
            found: Any = self._client.hgetall(inbox_hours_key(tenant))
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        since = now_ms // MS_PER_HOUR - RETAINED_HOURS
        counts = []
        for field, count in found.items():
            hour, *cause = field.decode().split("/")
            if len(cause) != 2 or int(hour) <= since or cause[0] not in set(PushStatus):
                continue
            verdict, reason = cause
            raw_bytes = int(found.get(field + _BYTES, 0))
            counts.append(HourCount(int(hour) * MS_PER_HOUR, PushStatus(verdict), reason, int(count), raw_bytes))
        return sorted(counts)

    def counted_since_ms(self, tenant: str) -> int | None:
        """Return when :meth:`hours` began to count, or None if that is unknown. Redis loses the counts in a restart.

        Raises UnavailableError if Redis is unavailable.
        """
        try:
            found: Any = self._client.hget(inbox_hours_key(tenant), "since")
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        return None if found is None else int(found)

    def tenants(self, since_ms: int) -> dict[str, int]:
        """Return the time of the last push of each tenant that has pushed since `since_ms`.

        Raises UnavailableError if Redis is unavailable.
        """
        try:
            found: Any = self._client.zrangebyscore(INBOXES_KEY, since_ms, "+inf", withscores=True)
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        return {name.decode(): int(at_ms) for name, at_ms in found}

    def rows(self, tenant: str) -> list[Row]:
        """Return a tenant's rows, most recently changed first. Raises UnavailableError if Redis is unavailable."""
        return list(self._rows_by_name(tenant).values())

    def remove(self, tenant: str, is_removed: Callable[[Row], bool]) -> None:
        """Delete some of a tenant's rows. Raises UnavailableError if Redis is unavailable."""
        names = [name for name, row in self._rows_by_name(tenant).items() if is_removed(row)]
        if not names:
            return
        hash_key, *orders = inbox_keys(tenant)
        pipeline = self._client.pipeline()
        pipeline.hdel(hash_key, *_fields_of(names))
        for order in orders:
            pipeline.zrem(order, *names)
        try:
            pipeline.execute()
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error

    def _rows_by_name(self, tenant: str) -> dict[bytes, Row]:
        hash_key, *orders = inbox_keys(tenant)
        try:
            pipeline = self._client.pipeline(transaction=False)
            for order in orders:
                pipeline.zrange(order, 0, -1, withscores=True)
            ordered = sorted(
                ((int(score), name) for found in pipeline.execute() for name, score in found), reverse=True
            )
            if not ordered:
                return {}
            values: Any = self._client.hmget(hash_key, _fields_of(name for _, name in ordered))
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        rows: dict[bytes, Row] = {}
        for index, (sequence, name) in enumerate(ordered):
            text, count, first_ms = values[3 * index : 3 * index + 3]
            document = decode_document(text) if text is not None else None
            if document is not None and count is not None and first_ms is not None:
                rows[name] = Row(sequence, int(count), int(first_ms), document)
        return rows


def _fields_of(names: Iterable[bytes]) -> list[Any]:
    """Return the three hash fields of each row."""
    return [prefix + name for name in names for prefix in (b"r:", b"n:", b"f:")]


def _retained(tallies: list[tuple[Cause, Tally]], max_rows: int) -> list[tuple[Cause, Tally]]:
    """Return the last ``max_rows`` rows of each index. The same write would evict the others."""
    indexes: tuple[list[int], list[int]] = [], []
    for position, (cause, _) in enumerate(tallies):
        indexes[cause.is_trouble].append(position)
    return [tallies[position] for position in sorted(indexes[0][-max_rows:] + indexes[1][-max_rows:])]


def _hour_counts(hour: int, tallies: Sequence[tuple[Cause, Tally]]) -> list[Any]:
    """Return the arguments for the _COUNT script."""
    counts: dict[str, int] = {}
    for cause, tally in tallies:
        field = f"{hour}/{cause.verdict}/{limiting_reason(cause) or ''}"
        for name, amount in ((field, tally.count), (field + _BYTES.decode(), tally.raw_bytes)):
            counts[name] = counts.get(name, 0) + amount
    pairs = [part for pair in counts.items() for part in pair]
    return [hour, (RETAINED_HOURS + 1) * MS_PER_HOUR // 1000, *pairs]


class InboxWriter:
    """Flushes a process's inbox buffer to Redis from a background thread."""

    def __init__(self, buffer: InboxBuffer, inbox: RedisInbox) -> None:
        self._buffer = buffer
        self._inbox = inbox
        self._is_failing = False
        self._rows = 0  # rows in the last write
        self._thread = PollingThread("inbox", self._poll, RETRY_SECONDS, "inbox_failed")

    def start(self) -> None:
        """Start the background thread."""
        self._thread.start(after_seconds=PERIOD_SECONDS)

    def close(self) -> None:
        """Write the remaining rows, and stop."""
        self._thread.close()
        self.write()

    def write(self) -> bool:
        """Write the buffered rows. Return whether that succeeded."""
        taken, lost = self._buffer.drain()
        self._rows = len(taken)
        if lost:
            _LOST.labels("buffer").inc(lost)
        if not taken:
            return True
        try:
            self._inbox.write(taken)
        except redis.RedisError as error:
            _LOST.labels("redis").inc(sum(tally.count for tally in taken.values()))
            if not self._is_failing:
                self._is_failing = True
                log.warning("inbox_not_written", error=str(error))
            return False
        _ROWS.inc(len(taken))
        self._is_failing = False
        return True

    def _poll(self) -> float:
        return self.pause_seconds if self.write() else RETRY_SECONDS

    @property
    def pause_seconds(self) -> float:
        """The delay before the next write."""
        return PERIOD_SECONDS if self._rows < BUSY_ROWS else BUSY_PERIOD_SECONDS
