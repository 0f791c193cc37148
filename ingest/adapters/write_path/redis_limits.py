"""Per-tenant state that all distributors share in Redis.

The state consists of a token bucket, the active series, and the elected Prometheus HA replicas. Every change is one
atomic script that uses the server's clock. Keys expire once they are no longer relevant.
"""

import collections
import itertools
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import redis
import structlog
from prometheus_client import Counter

from ingest.adapters.redis.keys import rate_key, replica_key, series_key
from ingest.adapters.write_path import series_scripts
from ingest.distributor.ha_tracker import FAILOVER_SECONDS, HATracker, Replica
from ingest.distributor.rates import Lease, TokenBucketStore
from ingest.distributor.series import (
    MAX_LISTED_SERVICES,
    MAX_SERVICES,
    OTHER_SERVICES,
    SMALL_SHARE,
    WINDOW_SECONDS,
    GroupSeries,
    Registration,
    SeriesRegistry,
    ServiceUsage,
)

log = structlog.get_logger(__name__)

_UNCHECKED = Counter(
    "phlare_limits_unasked", "Pushes accepted without a limit check because Redis was unavailable.", ["limit"]
)

#: Maximum members per script call. The script blocks Redis for about a microsecond per member.
MAX_MEMBERS_PER_RUN = 2000
#: Maximum number of labels per service whose values are counted, at up to 12 KiB each.
_MAX_COUNTED_LABELS = 32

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


class RedisLimits(TokenBucketStore, SeriesRegistry, HATracker):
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
        self._client = client
        self._lend = client.register_script(_LEND)
        self._register = client.register_script(series_scripts.REGISTER)
        self._count_values = client.register_script(series_scripts.COUNT_VALUES)
        self._widest_label = client.register_script(series_scripts.WIDEST_LABEL)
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
        """Register series as active, one group at a time. Return None if Redis is unavailable."""
        rejected: list[int] = []
        try:
            for first, run in _runs(groups) or [(0, [])]:
                registration = self._register_run(tenant, run, limit)
                rejected += [first + index for index in registration.refused]
        except redis.RedisError as error:
            _count_unchecked("series", error)
            return None
        return replace(registration, refused=tuple(rejected))

    def _register_run(self, tenant: str, groups: Sequence[GroupSeries], limit: int) -> Registration:
        services = [_encode(group.service) for group in groups]
        arguments: list[Any] = [self._window_ms, limit, MAX_SERVICES, OTHER_SERVICES, SMALL_SHARE * limit]
        for service, group in zip(services, groups, strict=True):
            arguments += [service, len(group.members), *group.members]
        active, window, left_ms, rejected, sizes = self._register(keys=[series_key(tenant)], args=arguments)
        # Counting the label values of small services too would take unbounded memory.
        labels_of_large: dict[bytes, set[tuple[str, str]]] = {
            service: set() for service, size in sizes if size >= SMALL_SHARE * limit
        }
        for index in set(range(len(groups))).difference(rejected):
            if services[index] in labels_of_large:
                labels_of_large[services[index]].update(groups[index].labels)
        for service, labels in labels_of_large.items():
            self._count_label_values(_labels_key(tenant, int(window), service), sorted(labels))
        return Registration(tuple(rejected), int(active), int(window), int(left_ms) / 1000)

    def _count_label_values(self, key: bytes, labels: Sequence[tuple[str, str]]) -> None:
        # A failure must not undo the registration, or the push would be accepted without a limit.
        with suppress(redis.RedisError):
            for run in itertools.batched(labels, MAX_MEMBERS_PER_RUN, strict=False):
                texts = map(_encode, itertools.chain.from_iterable(run))
                self._count_values(keys=[key], args=[2 * self._window_ms, _MAX_COUNTED_LABELS, *texts])

    def largest_services(self, tenant: str, limit: int) -> list[ServiceUsage] | None:
        """Return the services with the most active series, largest first, or None if Redis is unavailable."""
        try:
            window = self._register_run(tenant, (), limit).window
            usages = []
            for service, size in self._service_sizes(tenant, window).most_common(MAX_LISTED_SERVICES):
                keys = [_labels_key(tenant, number, service) for number in (window, window - 1)]
                # At twice that size, the values of at least half of the service's series have been counted.
                label = self._widest_label(keys=keys) if size >= 2 * SMALL_SHARE * limit else None
                usages.append(ServiceUsage(service.decode(), size, label and label.decode()))
        except redis.RedisError as error:
            log.debug("limit_not_asked", limit="series", error=str(error))
            return None
        return usages

    def _service_sizes(self, tenant: str, window: int) -> collections.Counter[bytes]:
        """Return the active series of each service, as the script's function ``active`` computes them."""
        pipeline = self._client.pipeline(transaction=False)
        for name in (f"services:{window}", f"services:{window - 1}", f"fresh:{window}"):
            pipeline.hgetall(f"{series_key(tenant)}:{name}")
        count, before, fresh = (
            collections.Counter({service: int(size) for service, size in sizes.items() if service})
            for sizes in pipeline.execute()
        )
        return count | (before + fresh)

    def elect(self, tenant: str, replicas: Sequence[Replica]) -> Collection[Replica]:
        """Return the elected replica of each Prometheus HA cluster; only that replica's samples are accepted.

        The first replica that sends samples is elected, and stays elected until it has sent nothing for the failover
        timeout.
        """
        elected: set[Replica] = set()
        try:
            for run in itertools.batched(replicas, MAX_MEMBERS_PER_RUN, strict=False):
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
            return self._register_run(tenant, (), limit).active
        except redis.RedisError as error:
            log.debug("limit_not_asked", limit="series", error=str(error))
            return None


def _labels_key(tenant: str, window: int, service: bytes) -> bytes:
    return f"{series_key(tenant)}:labels:{window}:".encode() + service


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "replace")


def _runs(groups: Sequence[GroupSeries]) -> list[tuple[int, list[GroupSeries]]]:
    """Split groups of series into batches of bounded size. Return ``(index of first group, batch)`` pairs."""
    ends = itertools.accumulate(len(group.members) for group in groups)
    by_run = itertools.groupby(enumerate(ends), key=lambda numbered_end: numbered_end[1] // MAX_MEMBERS_PER_RUN)
    spans = [[index for index, _ in run] for _, run in by_run]
    return [(span[0], list(groups[span[0] : span[-1] + 1])) for span in spans]


def _count_unchecked(limit: str, error: redis.RedisError) -> None:
    _UNCHECKED.labels(limit).inc()
    log.debug("limit_not_asked", limit=limit, error=str(error))
