"""All Redis with push queues, where there are several: which one reaches an ingester, and how each of them does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import redis

from ingest.adapters.write_path.metrics import show_redis
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.administration.facts import HealthFacts, RedisFault, RedisFaultKind
from ring.core.desc import MAIN_REDIS, RingDesc


class RedisShardMonitor:
    """Watches each on a thread of its own, so that one that hangs hides nothing of the others. Thread-safe."""

    def __init__(self, clients: Mapping[str, redis.Redis], bound_bytes: int, ring: Callable[[], RingDesc]) -> None:
        """``clients`` are by name, the main Redis among them. ``bound_bytes`` counts for one without a bound."""
        self.clients = clients
        self._ring = ring
        self.memories = {
            name: RedisMemory(client, bound_bytes, partial(self._readers, name), lambda *_: self._show())
            for name, client in clients.items()
        }

    def look(self) -> None:
        """Ask all of them now, side by side."""
        with ThreadPoolExecutor(len(self.memories)) as threads:
            list(threads.map(RedisMemory.look, self.memories.values()))

    def start(self) -> None:
        """Look once, then go on looking."""
        with ThreadPoolExecutor(len(self.memories)) as threads:
            list(threads.map(RedisMemory.start, self.memories.values()))

    def close(self) -> None:
        """Stop looking."""
        for memory in self.memories.values():
            memory.close()

    def name_for(self, instance: str) -> str:
        """Return the Redis by which this process reaches an ingester.

        Every ingester also reads its queue on the main one, for processes that have not been told of its own.
        """
        found = self._ring().get(instance)
        return found.queue_redis if found is not None and found.queue_redis in self.clients else MAIN_REDIS

    def is_away(self, name: str) -> bool:
        """Return whether a Redis did not answer at the last look."""
        return self.memories[name].unavailable_since_ms is not None

    def depths(self) -> Counter[str]:
        """Return the messages of pushes that waited for each ingester at the last look, on all Redis together."""
        total: Counter[str] = Counter()
        for memory in self.memories.values():
            total.update(memory.depths)
        return total

    def fault(self, name: str) -> RedisFault | None:
        """Return the fault that the last look at a Redis found."""
        memory = self.memories.get(name)
        if memory is None:
            return RedisFault(RedisFaultKind.UNKNOWN)
        if memory.unavailable_since_ms is not None:
            return RedisFault(RedisFaultKind.AWAY, memory.unavailable_since_ms)
        return None if memory.refusal() is None else RedisFault(RedisFaultKind.FULL)

    def _readers(self, name: str) -> list[str]:
        return [one.id for one in self._ring() if one.reads_from(name)]

    def _show(self) -> None:
        """Show the fullest, so that one alert covers all."""
        shares = [memory.share for memory in self.memories.values() if memory.unavailable_since_ms is None]
        show_redis(max(shares, default=0.0), self.depths())


def with_queue_redises(facts: HealthFacts, several: RedisShardMonitor | None, max_queue_messages: int) -> HealthFacts:
    """Return the facts with the faults of each Redis that the ring names, and with the queues that are too long there.

    ``several`` is None in a process that knows the main Redis only.
    """
    names = {one.queue_redis for one in facts.ring.instances}
    if several is None:
        return replace(facts, redis_faults=dict.fromkeys(names - {MAIN_REDIS}, RedisFault(RedisFaultKind.UNKNOWN)))
    faults = {name: fault for name in names if (fault := several.fault(name)) is not None}
    depths = several.depths()
    words = {
        name: replace(word, is_behind=True) if depths[name] > max_queue_messages else word
        for name, word in facts.words.items()
    }
    return replace(facts, words=words, redis_faults=faults)
