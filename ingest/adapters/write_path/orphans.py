"""Handles orphaned queues, whose ingesters have left the ring or moved to another Redis."""

import time
from collections.abc import Callable
from dataclasses import asdict
from functools import partial

import redis
import structlog

from ingest.adapters.write_path.metrics import count_rerouted
from ingest.adapters.write_path.redis_queues import RedisQueues
from ingest.distributor.reroute import AbsenceWatch, QueueOutcome, QueuesUnreachableError, Rerouter, purge
from ring.client import RingClient
from ring.core.desc import MAIN_REDIS
from ring.errors import RingError

log = structlog.get_logger(__name__)


class Orphans:
    """Reroutes or purges a queue after verifying that no ring member reads it."""

    def __init__(
        self,
        ring: RingClient,
        queues: RedisQueues,
        rerouter: Rerouter,
        watch: AbsenceWatch,
        redis_name: str = MAIN_REDIS,
    ) -> None:
        """Manage the orphaned ``queues`` on the Redis server named ``redis_name``."""
        self._redis_name = redis_name
        self._ring = ring
        self._queues = queues
        self._rerouter = rerouter
        self._watch = watch

    def reroute(self, instance: str, budget_seconds: float) -> QueueOutcome:
        """Send the queued pushes of ``instance`` to the ingesters that now own their series."""
        return self._unless_present(instance, lambda: self._rerouter.reroute(instance, budget_seconds))

    def purge(self, instance: str) -> QueueOutcome:
        """Delete the queued messages of ``instance``."""
        return self._unless_present(instance, lambda: purge(self._queues, instance))

    def round(self, budget_seconds: float) -> None:
        """Reroute every queue whose ingester has been absent for long enough, starting with the longest absence."""
        ring = self._ring
        if ring.stale_since is not None or ring.snapshot.is_empty:
            self._watch.forget()
            return
        began = time.monotonic()
        try:
            queued = self._queues.instances()
        except (QueuesUnreachableError, redis.RedisError) as error:
            log.warning("queues_unreadable", error=str(error))
            return
        readers = [member.id for member in ring.snapshot.instances if member.reads_from(self._redis_name)]
        for instance in self._watch.due(queued, readers, began):
            left_seconds = budget_seconds - (time.monotonic() - began)
            if left_seconds <= 0:
                return
            self._unless_present(instance, partial(self._rerouter.reroute, instance, left_seconds), self._redis_name)

    def _unless_present(
        self, instance: str, see_to: Callable[[], QueueOutcome], redis_name: str = MAIN_REDIS
    ) -> QueueOutcome:
        """Call ``see_to`` to handle an instance's queue, unless the queue is still in use.

        This method first reloads the ring. The queue is in use if the ring says that the instance reads its pushes from
        the Redis server ``redis_name``.
        """
        try:
            self._ring.refresh()
        except (redis.RedisError, RingError) as error:
            return QueueOutcome(instance, why_left=f"The ring cannot be read: {error}.")
        member = self._ring.snapshot.ring.get(instance)
        if member is not None and member.reads_from(redis_name):
            return QueueOutcome(
                instance,
                why_left=(
                    f"{instance} is in the ring and keeps its queue. Only the queue of an ingester that has left the "
                    "ring can be changed."
                ),
            )
        done = see_to()
        log.info("queue_seen_to", **asdict(done))
        count_rerouted(done)
        return done
