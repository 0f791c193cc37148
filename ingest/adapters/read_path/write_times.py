"""The times of the samples that were written lately, by which :mod:`ingest.querier.results_cache` knows what still
holds.

A tenant's key exists only while somebody asks for its metrics. It is a sorted set of the earliest time of each write,
rounded down, by the mark of the last such write. Marks only grow. The time 0 stands for what is not known any more: for
all before the key was made, and for what was dropped to keep it small.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping

import redis
import structlog

from ingest.adapters.redis.keys import write_times_key
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.querier.results_cache import MAX_AGE_SECONDS
from ingest.querier.types import UnavailableError

log = structlog.get_logger(__name__)

#: In the ring entry of an ingester that notes its writes.
NOTES_WRITES = ("write_times", 1)
_ROUNDED_MS = 5000
#: Times of a tenant: those of twenty minutes.
_MOST_TIMES = 256
#: Writes do not wait for a Redis that has just failed.
_PAUSE_SECONDS = 1.0

# KEYS: of tenants. ARGV: the most times, then the time of each tenant.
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
# KEYS: of a tenant. ARGV: a mark, seconds to keep the key. Returns the last mark and the earliest time since the other.
# A new key begins at the clock's microseconds, beyond all marks of the keys before it.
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
    """Both sides: ingesters note, web processes ask. Thread-safe."""

    def __init__(self, client: redis.Redis, clock_seconds: Callable[[], float]) -> None:
        self._client = client
        self._line = PinnedConnection(client)
        self._idle: list[PinnedConnection] = []  # of queries
        self._clock_seconds = clock_seconds
        self._noting = threading.Lock()
        self._owed: dict[str, int] = {}  # what Redis has not taken
        self._failed_seconds = -_PAUSE_SECONDS

    def note(self, earliest_ms: Mapping[str, int]) -> None:
        """Note the earliest time of each tenant's samples that were stored. What fails is noted with the next call."""
        with self._noting:
            owed = self._owed
            for tenant, time_ms in earliest_ms.items():
                owed[tenant] = min(owed.get(tenant, time_ms), time_ms)
            if not owed or self._clock_seconds() - self._failed_seconds < _PAUSE_SECONDS:
                return
            times = [max(0, one) // _ROUNDED_MS * _ROUNDED_MS for one in owed.values()]
            try:
                self._line.ask(("EVAL", _NOTE, len(owed), *map(write_times_key, owed), _MOST_TIMES, *times))
            except redis.RedisError as error:  # the verdict of health says that Redis is away
                log.debug("write_times_not_noted", error=str(error))
                self._failed_seconds = self._clock_seconds()
            else:
                owed.clear()

    def since(self, tenant: str, mark: int, meanwhile: Callable[[], object] | None = None) -> tuple[int, int | None]:
        """Return the mark of now, and a time that no sample written since ``mark`` lies before; None if none was.

        ``meanwhile`` is called while Redis answers. Raises UnavailableError.
        """
        # A line of its own: queries must not queue up behind one that Redis does not answer.
        try:
            line = self._idle.pop()
        except IndexError:
            line = PinnedConnection(self._client)
        try:
            [(now, earliest_ms)] = line.ask(
                ("EVAL", _SINCE, 1, write_times_key(tenant), mark, round(MAX_AGE_SECONDS)), meanwhile=meanwhile
            )
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        finally:
            self._idle.append(line)
        return now, None if earliest_ms < 0 else earliest_ms
