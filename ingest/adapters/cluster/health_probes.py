"""Health monitoring in web processes: collects the inputs of the health status, and elects one process to log the
status.
"""

from contextlib import suppress
from pathlib import Path

import redis

from ingest.adapters.cluster.ingester_status import PeriodicWork, listen
from ingest.ingester.directory_lock import DirectoryInUseError, DirectoryLock
from ingest.operations.facts import HealthFacts, Service
from ingest.operations.outages import Outages
from ring.client import RingClient


class HealthProbe:
    """Collects health facts about the ring and the services. Not thread-safe."""

    def __init__(
        self,
        ring: RingClient,
        client: redis.Redis,
        services: Outages,
        periodic: PeriodicWork,
        max_queue_messages: int,
    ) -> None:
        """Create the probe. An ingester counts as lagging if its queue is longer than ``max_queue_messages``."""
        self._ring = ring
        self._client = client
        self._services = services
        self._periodic = periodic
        self._max_queue_messages = max_queue_messages
        self._redis_down_since_ms: int | None = None

    def facts(self, now_ms: int) -> HealthFacts:
        """Return the current state of the ring and the services. The state of tenants and of this process is not
        included.
        """
        ring = self._ring
        outages: dict[Service, int | None] = {**self._services.away()}
        statuses = None
        if ring.stale_since is None:  # otherwise the read would block until it times out
            with suppress(redis.RedisError):
                statuses = listen(self._client, ring.snapshot.instances, self._max_queue_messages)
        if statuses is None:
            self._redis_down_since_ms = self._redis_down_since_ms or now_ms - round(1000 * ring.stale_seconds)
            outages[Service.REDIS] = self._redis_down_since_ms
        else:
            self._redis_down_since_ms = None
            outages |= self._periodic.away(statuses, now_ms)
        snapshot, roster = ring.membership()
        reports = {} if statuses is None else statuses.reports
        duties = () if statuses is None else statuses.duties(outages)
        return HealthFacts(
            snapshot, ring.now_ms(), ring.config.silence_ms, reports, outages, roster=roster, duties=duties
        )


class HealthLogLeader:
    """Elects a leader among the web processes that share a metrics folder. The leader logs the health status."""

    def __init__(self, metrics_folder: str) -> None:
        self._lock = DirectoryLock(Path(metrics_folder, "health"))
        self._is_ours = not metrics_folder

    def __call__(self) -> bool:
        """Try to become the leader, and return whether this process is the leader.

        The leader holds a file lock, which the kernel releases when the process exits.
        """
        if not self._is_ours:
            with suppress(DirectoryInUseError):
                self._lock.acquire()
                self._is_ours = True
        return self._is_ours
