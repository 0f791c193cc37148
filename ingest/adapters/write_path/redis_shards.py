"""Support for push queues on several Redis servers: which server each ingester uses, and the health of each server."""

from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import redis

from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_metrics import show_redis
from ingest.operations.facts import HealthFacts, RedisFault, RedisFaultKind
from ring.core.desc import MAIN_REDIS, RingDesc


class RedisShardMonitor:
    """Polls each Redis in its own thread, so that a hung server does not delay the others. Thread-safe."""

    def __init__(self, clients: Mapping[str, redis.Redis], bound_bytes: int, ring: Callable[[], RingDesc]) -> None:
        """Create the monitor. ``clients`` maps Redis names to clients, and includes the main Redis.

        ``bound_bytes`` is the memory limit to assume for a server that has no ``maxmemory``.
        """
        self.clients = clients
        self._ring = ring
        self.memories = {
            name: RedisMemory(client, bound_bytes, partial(self._readers, name), lambda *_: self._show())
            for name, client in clients.items()
        }

    def poll(self) -> None:
        """Poll all servers now, in parallel."""
        with ThreadPoolExecutor(len(self.memories)) as threads:
            list(threads.map(RedisMemory.poll, self.memories.values()))

    def start(self) -> None:
        """Poll once, then start the polling threads."""
        with ThreadPoolExecutor(len(self.memories)) as threads:
            list(threads.map(RedisMemory.start, self.memories.values()))

    def close(self) -> None:
        """Stop the polling threads."""
        for memory in self.memories.values():
            memory.close()

    def name_for(self, instance: str) -> str:
        """Return the name of the Redis server to which this process sends an ingester's pushes.

        If this process has no URL for the ingester's own server, return the name of the main Redis. Every ingester also
        reads from the main Redis.
        """
        found = self._ring().get(instance)
        return found.queue_redis if found is not None and found.queue_redis in self.clients else MAIN_REDIS

    def is_away(self, name: str) -> bool:
        """Return whether the last poll of a Redis failed."""
        return self.memories[name].unavailable_since_ms is not None

    def depths(self) -> Counter[str]:
        """Return the number of queued pushes per ingester at the last poll, summed over all servers."""
        total: Counter[str] = Counter()
        for memory in self.memories.values():
            total.update(memory.depths)
        return total

    def fault(self, name: str) -> RedisFault | None:
        """Return the problem that the last poll of a Redis server found, or None if the server was healthy."""
        memory = self.memories.get(name)
        if memory is None:
            return RedisFault(RedisFaultKind.UNKNOWN)
        if memory.unavailable_since_ms is not None:
            return RedisFault(RedisFaultKind.AWAY, memory.unavailable_since_ms)
        return None if memory.rejection() is None else RedisFault(RedisFaultKind.FULL)

    def _readers(self, name: str) -> list[str]:
        return [instance.id for instance in self._ring() if instance.reads_from(name)]

    def _show(self) -> None:
        """Export the memory usage of the fullest server, so that one alert covers all servers."""
        shares = [memory.share for memory in self.memories.values() if memory.unavailable_since_ms is None]
        show_redis(max(shares, default=0.0), self.depths())


def with_queue_redises(facts: HealthFacts, several: RedisShardMonitor | None, max_queue_messages: int) -> HealthFacts:
    """Return the health facts, extended by the faults and backlogs of the Redis servers that host push queues.

    ``several`` is None if this process is configured with only the main Redis.
    """
    names = {instance.queue_redis for instance in facts.ring.instances}
    if several is None:
        return replace(facts, redis_faults=dict.fromkeys(names - {MAIN_REDIS}, RedisFault(RedisFaultKind.UNKNOWN)))
    faults = {name: fault for name in names if (fault := several.fault(name)) is not None}
    depths = several.depths()
    reports = {
        name: replace(report, is_behind=True) if depths[name] > max_queue_messages else report
        for name, report in facts.reports.items()
    }
    return replace(facts, reports=reports, redis_faults=faults)
