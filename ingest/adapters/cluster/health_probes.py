"""Parts of a web process's watch over health: what finds the facts, and what chooses the process that logs them."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import redis

from ingest.adapters.cluster.ingester_status import PeriodicWork, listen
from ingest.administration.facts import HealthFacts, Service
from ingest.administration.outages import Outages
from ingest.ingester.directory_lock import DirectoryInUseError, DirectoryLock
from ring.client import RingClient


class HealthProbe:
    """Finds the facts about the ring and the services. For one thread."""

    def __init__(
        self,
        ring: RingClient,
        client: redis.Redis,
        services: Outages,
        periodic: PeriodicWork,
        max_queue_messages: int,
    ) -> None:
        """An ingester is behind once more than ``max_queue_messages`` pushes wait for it."""
        self._ring = ring
        self._client = client
        self._services = services
        self._periodic = periodic
        self._max_queue_messages = max_queue_messages
        self._unheard_since_ms: int | None = None

    def facts(self, now_ms: int) -> HealthFacts:
        """Return the facts; nothing about tenants and about this process itself."""
        ring = self._ring
        away: dict[Service, int | None] = {**self._services.away()}
        heard = None
        if ring.stale_since is None:  # else asking would take as long as the timeout of the connection
            with suppress(redis.RedisError):
                heard = listen(self._client, ring.snapshot.instances, self._max_queue_messages)
        if heard is None:
            self._unheard_since_ms = self._unheard_since_ms or now_ms - round(1000 * ring.stale_seconds)
            away[Service.REDIS] = self._unheard_since_ms
        else:
            self._unheard_since_ms = None
            away |= self._periodic.away(heard, now_ms)
        return HealthFacts(
            ring.snapshot, ring.now_ms(), ring.config.silence_ms, {} if heard is None else heard.words, away
        )


class HealthLogLeader:
    """Chooses the web process of a host that logs the verdict: one of those that keep metrics together."""

    def __init__(self, metrics_folder: str) -> None:
        self._lock = DirectoryLock(Path(metrics_folder, "health"))
        self._is_ours = not metrics_folder

    def __call__(self) -> bool:
        """Try to be the one; the kernel lets go of that when the process ends."""
        if not self._is_ours:
            with suppress(DirectoryInUseError):
                self._lock.acquire()
                self._is_ours = True
        return self._is_ours
