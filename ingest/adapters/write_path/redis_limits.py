"""Per-tenant state that all distributors share in Redis.

The state consists of a token bucket, the active series, and the elected Prometheus HA replicas. Every change is one
atomic script that uses the server's clock. Keys expire once they are no longer relevant.

A tenant's series are stored as 64-bit numbers in Redis sets. Each time window has its own *generation* of sets. Each
set should have at most a few hundred members, so that Redis uses its compact encoding of 8 bytes per member; a large
set takes seven times as much. The number of sets in a generation is derived from the series limit when the
generation starts, up to 4 096.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Sequence
from typing import Any

import redis
import structlog
from prometheus_client import Counter

from ingest.adapters.redis.keys import rate_key, replica_key, series_key
from ingest.distributor.ha_tracker import FAILOVER_SECONDS, Replica
from ingest.distributor.rates import Lease
from ingest.distributor.series import WINDOW_SECONDS, GroupSeries, Registration

log = structlog.get_logger(__name__)

_UNCHECKED = Counter(
    "phlare_limits_unasked", "Pushes accepted without a limit check because Redis was unavailable.", ["limit"]
)

#: Maximum members per script call. The script blocks Redis for about a microsecond per member.
MAX_MEMBERS_A_RUN = 2000

# KEYS: the bucket. ARGV: rate, burst, needed, wanted. Returns the granted and the remaining bytes.
_LEND = """
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local rate, burst, need, want = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local kept = redis.call('HMGET', KEYS[1], 'level', 'at')
local level = burst
-- A bucket from the future would never refill: the clock was set back, so start a new one.
if kept[1] and tonumber(kept[2]) < now + 1000000 then
  level = math.min(burst, tonumber(kept[1]) + math.max(0, now - tonumber(kept[2])) * rate / 1000000)
end
if level < need then return {0, math.floor(level)} end
local granted = math.floor(math.min(level, want))
redis.call('HSET', KEYS[1], 'level', string.format('%.3f', level - granted), 'at', string.format('%.0f', now))
redis.call('PEXPIRE', KEYS[1], math.ceil(burst / rate * 1000) + 60000)
return {granted, math.floor(level - granted)}
"""

# KEYS: the state. ARGV: window length in ms, limit, then for each group its member count and its members. Returns the
# number of active series, the window, its remaining ms, and the indexes of the rejected groups.
_REGISTER = """
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local length, limit = tonumber(ARGV[1]), tonumber(ARGV[2])
local window = math.floor(now / length)
local kept = redis.call('HMGET', KEYS[1], 'window', 'sets', 'sets_before', 'count', 'before', 'fresh')
for i = 1, 6 do kept[i] = tonumber(kept[i] or 0) end
local sets, sets_before, count, before, fresh = kept[2], kept[3], kept[4], kept[5], kept[6]
if kept[1] ~= window then
  if kept[1] == window - 1 then sets_before, before = sets, count else sets_before, before = 0, 0 end
  sets, count, fresh = 1, 0, 0
  while sets * 256 < limit and sets < 4096 do sets = sets * 2 end
end
local function name(generation, of, member)
  return KEYS[1] .. ':' .. string.format('%.0f', generation) .. ':' .. (tonumber(string.sub(member, -4)) % of)
end
local refused = {}
local at, group = 3, 0
while at <= #ARGV do
  local members = tonumber(ARGV[at])
  local fresh_ones, added = 0, {}
  for i = at + 1, at + members do
    local member = ARGV[i]
    if redis.call('SISMEMBER', name(window, sets, member), member) == 0 then
      added[#added + 1] = member
      if sets_before == 0 or redis.call('SISMEMBER', name(window - 1, sets_before, member), member) == 0 then
        fresh_ones = fresh_ones + 1
      end
    end
  end
  if fresh_ones > 0 and before + fresh + fresh_ones > limit then
    refused[#refused + 1] = group
  else
    for _, member in ipairs(added) do
      local key = name(window, sets, member)
      redis.call('SADD', key, member)
      redis.call('PEXPIRE', key, 3 * length)
    end
    count, fresh = count + #added, fresh + fresh_ones
  end
  at, group = at + members + 1, group + 1
end
redis.call('HSET', KEYS[1], 'window', string.format('%.0f', window), 'sets', sets, 'sets_before', sets_before,
           'count', count, 'before', before, 'fresh', fresh)
redis.call('PEXPIRE', KEYS[1], 3 * length)
return {before + fresh, string.format('%.0f', window), (window + 1) * length - now, refused}
"""

# KEYS: the key prefix. ARGV: failover timeout in ms, then the cluster and name of each replica. Returns the indexes of
# the elected replicas.
_ELECT = """
local elected = {}
for i = 2, #ARGV, 2 do
  local key = KEYS[1] .. ':' .. ARGV[i]
  local now = redis.call('GET', key)
  if not now or now == ARGV[i + 1] then
    redis.call('SET', key, ARGV[i + 1], 'PX', ARGV[1])
    elected[#elected + 1] = i / 2 - 1
  end
end
return elected
"""


class RedisLimits:
    """Implements the shared limits on Redis.

    The interfaces are :class:`~ingest.distributor.rates.TokenBucketStore`,
    :class:`~ingest.distributor.series.SeriesRegistry` and :class:`~ingest.distributor.ha_tracker.HATracker`.
    """

    def __init__(
        self,
        client: redis.Redis,
        window_seconds: float = WINDOW_SECONDS,
        failover_seconds: float = FAILOVER_SECONDS,
    ) -> None:
        """Wrap a Redis client. ``client`` should have short timeouts, because pushes wait for its responses."""
        self._lend = client.register_script(_LEND)
        self._register = client.register_script(_REGISTER)
        self._elect = client.register_script(_ELECT)
        self._window_ms = round(window_seconds * 1000)
        self._failover_ms = round(failover_seconds * 1000)

    def lend(
        self, tenant: str, need_bytes: int, want_bytes: int, rate_bytes_per_second: int, burst_bytes: int
    ) -> Lease | None:
        """Take at least ``need_bytes`` and at most ``want_bytes`` from the token bucket, and return the amount taken.

        Returns 0 if the bucket has too few tokens, and None if Redis is unavailable.
        """
        arguments = (rate_bytes_per_second, burst_bytes, need_bytes, want_bytes)
        try:
            granted, level = self._lend(keys=[rate_key(tenant)], args=arguments)
        except redis.RedisError as error:
            _count_unchecked("rate", error)
            return None
        return Lease(int(granted), int(level))

    def register(self, tenant: str, groups: Sequence[GroupSeries], limit: int) -> Registration | None:
        """Register series as active, one group at a time. A group that would exceed ``limit`` is rejected.

        Returns None if Redis is unavailable.
        """
        rejected: list[int] = []
        active = window = left_ms = 0
        try:
            for first, run in _runs(groups) or [(0, [])]:
                arguments: list[Any] = [self._window_ms, limit]
                for group in run:
                    arguments += [len(group.members), *group.members]
                active, window, left_ms, of_run = self._register(keys=[series_key(tenant)], args=arguments)
                rejected += [first + int(index) for index in of_run]
        except redis.RedisError as error:
            _count_unchecked("series", error)
            return None
        return Registration(tuple(rejected), int(active), int(window), int(left_ms) / 1000)

    def elect(self, tenant: str, replicas: Sequence[Replica]) -> Collection[Replica]:
        """Return the elected replica of each Prometheus HA cluster; only that replica's samples are accepted.

        The first replica that sends samples is elected, and stays elected until it has sent nothing for the failover
        timeout.
        """
        elected: set[Replica] = set()
        try:
            for first in range(0, len(replicas), MAX_MEMBERS_A_RUN):
                run = replicas[first : first + MAX_MEMBERS_A_RUN]
                arguments: list[Any] = [self._failover_ms, *itertools.chain.from_iterable(run)]
                elected.update(run[int(index)] for index in self._elect(keys=[replica_key(tenant)], args=arguments))
        except redis.RedisError as error:
            _count_unchecked("replicas", error)
            return replicas
        return elected

    def level_bytes(self, tenant: str, rate_bytes_per_second: int, burst_bytes: int) -> int | None:
        """Return the bytes currently in the token bucket, or None if Redis is unavailable."""
        lease = self.lend(tenant, 0, 0, rate_bytes_per_second, burst_bytes)
        return None if lease is None else lease.level_bytes

    def active_series(self, tenant: str, limit: int) -> int | None:
        """Return the number of active series, or None if Redis is unavailable."""
        try:
            active, *_ = self._register(keys=[series_key(tenant)], args=[self._window_ms, limit])
        except redis.RedisError as error:
            log.debug("limit_not_asked", limit="series", error=str(error))
            return None
        return int(active)


def _runs(groups: Sequence[GroupSeries]) -> list[tuple[int, list[GroupSeries]]]:
    """Split groups of series into batches of bounded size. Return ``(index of first group, batch)`` pairs."""
    ends = itertools.accumulate(len(group.members) for group in groups)
    by_run = itertools.groupby(enumerate(ends), key=lambda one: one[1] // MAX_MEMBERS_A_RUN)
    spans = [[index for index, _ in run] for _, run in by_run]
    return [(span[0], list(groups[span[0] : span[-1] + 1])) for span in spans]


def _count_unchecked(limit: str, error: redis.RedisError) -> None:
    _UNCHECKED.labels(limit).inc()
    log.debug("limit_not_asked", limit=limit, error=str(error))
