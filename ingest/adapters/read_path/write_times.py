"""Tracks the timestamps of recently written samples, so that :mod:`ingest.querier.results_cache` can invalidate steps.

Each tenant has a sorted set in Redis, which exists only while the tenant's metrics are being queried. Every write gets
an increasing sequence number, called a *mark*. Each member of the set is the earliest sample timestamp of some write,
rounded down. The member's score is the mark of the last write with that timestamp.

Timestamp 0 represents writes whose timestamps are unknown, either because the writes happened before the set was
created, or because their entries were dropped to limit the set's size.
"""

import threading
from collections.abc import Callable, Mapping

import redis
import structlog

from ingest.adapters.redis.keys import write_times_key
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.querier.results_cache import MAX_AGE_SECONDS
from ingest.querier.types import UnavailableError

log = structlog.get_logger(__name__)

_ROUNDED_MS = 5000
#: Maximum number of timestamps per tenant, which is enough for twenty minutes.
_MAX_TIMES = 256
#: After a Redis error, writes skip Redis for this long.
_PAUSE_SECONDS = 1.0

# KEYS: one per tenant. ARGV: the maximum size of a set, then one timestamp per tenant.
_NOTE = """
for i, key in ipairs(KEYS) do
  local last = redis.call('ZRANGE', key, -1, -1, 'WITHSCORES')[2]
  if last then
    redis.call('ZADD', key, string.format('%.0f', last + 1), ARGV[i + 1])
    if redis.call('ZCARD', key) > tonumber(ARGV[1]) then
      redis.call('ZADD', key, 'GT', redis.call('ZPOPMIN', key, 2)[4], 0)
    end
  end
end
"""
# KEYS: the tenant's key. ARGV: a mark, the TTL in seconds. Returns the latest mark and the earliest timestamp written
# since the given mark. A new key starts at the current time in microseconds, above all marks of earlier keys.
_SINCE = """
local key, earliest = KEYS[1], -1
if redis.call('EXPIRE', key, ARGV[2]) == 0 then
  local now = redis.call('TIME')
  redis.call('ZADD', key, now[1] .. string.format('%06d', now[2]), 0)
  redis.call('EXPIRE', key, ARGV[2])
end
local last = redis.call('ZRANGE', key, -1, -1, 'WITHSCORES')[2]
if tonumber(last) < tonumber(ARGV[1]) then return {tonumber(last), 0} end
for _, time in ipairs(redis.call('ZRANGEBYSCORE', key, '(' .. ARGV[1], '+inf')) do
  if earliest < 0 or tonumber(time) < earliest then earliest = tonumber(time) end
end
return {tonumber(last), earliest}
"""


class WriteTimes:
    """Ingesters record write times here, and web processes read them. Thread-safe."""

    def __init__(self, client: redis.Redis, clock_seconds: Callable[[], float]) -> None:
        self._client = client
        self._connection = PinnedConnection(client)
        self._idle: list[PinnedConnection] = []  # connections for queries
        self._clock_seconds = clock_seconds
        self._noting = threading.Lock()
        self._owed: dict[str, int] = {}  # not yet written to Redis
        self._failed_seconds = -_PAUSE_SECONDS

    def note(self, earliest_ms: Mapping[str, int]) -> None:
        """Record a write. ``earliest_ms`` maps each tenant to the earliest sample timestamp in that write.

        If Redis fails, a later call retries.
        """
        with self._noting:
            owed = self._owed
            for tenant, time_ms in earliest_ms.items():
                owed[tenant] = min(owed.get(tenant, time_ms), time_ms)
            if not owed or self._clock_seconds() - self._failed_seconds < _PAUSE_SECONDS:
                return
            times = [max(0, time_ms) // _ROUNDED_MS * _ROUNDED_MS for time_ms in owed.values()]
            try:
                self._connection.execute(("EVAL", _NOTE, len(owed), *map(write_times_key, owed), _MAX_TIMES, *times))
            except redis.RedisError as error:  # the health check already reports Redis outages
                log.debug("write_times_not_noted", error=str(error))
                self._failed_seconds = self._clock_seconds()
            else:
                owed.clear()

    def since(self, tenant: str, mark: int, meanwhile: Callable[[], object] | None = None) -> tuple[int, int | None]:
        """Report how far back in time the writes since ``mark`` reach.

        ``mark`` is a write sequence number from an earlier call. Returns two values: the current sequence number, and a
        lower bound on the timestamps of the samples written since ``mark``. The lower bound is None if nothing was
        written. The callback ``meanwhile`` runs while this method waits for the response from Redis. Raises
        UnavailableError.
        """
        # Each query uses its own connection, so that a stalled connection does not block other queries.
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = PinnedConnection(self._client)
        try:
            [(now, earliest_ms)] = connection.execute(
                ("EVAL", _SINCE, 1, write_times_key(tenant), mark, round(MAX_AGE_SECONDS)), meanwhile=meanwhile
            )
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        finally:
            self._idle.append(connection)
        return now, None if earliest_ms < 0 else earliest_ms
