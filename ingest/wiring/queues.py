"""Wires up the handling of orphaned ingester queues, and of queues that older server versions created."""

from __future__ import annotations

import time

from django.conf import settings

from ingest.adapters.write_path.legacy_queues import LegacyQueues
from ingest.adapters.write_path.orphans import Orphans
from ingest.adapters.write_path.redis_queues import RedisQueues
from ingest.distributor.reroute import AbsenceWatch, Rerouter
from ingest.wiring.processes import get_batcher, get_placement, get_redis, get_ring, queue_clients
from ingest.wiring.singleton import singleton
from ring.core.desc import MAIN_REDIS

#: TTL of the heartbeat that each periodic run leaves.
TICK_TTL_SECONDS = 3600


def get_queues() -> dict[str, RedisQueues]:
    """Return one accessor for the ingester queues per Redis server, keyed by server name."""
    return {name: RedisQueues(client, settings.INGEST.payload_keep_seconds) for name, client in queue_clients().items()}


@singleton
def get_orphans() -> dict[str, Orphans]:
    """Return one handler for orphaned queues per Redis server, keyed by server name."""

    def build(name: str, queues: RedisQueues) -> Orphans:
        deadline_seconds = settings.INGEST.push_deadline_seconds
        rerouter = Rerouter(queues, get_placement(), get_batcher(), time.monotonic, deadline_seconds)
        watch = AbsenceWatch(settings.RING.heartbeat_timeout_seconds)
        return Orphans(get_ring(), queues, rerouter, watch, earlier_queues() if name == MAIN_REDIS else None, name)

    return {name: build(name, queues) for name, queues in get_queues().items()}


def earlier_queues(*queues: str) -> LegacyQueues | None:
    """Return the object that moves messages from the queues of older versions into ``queues``.

    Returns None if this ring has no key prefix, because its queue names are then the same as in older versions.
    """
    prefix = settings.RING.key_prefix
    return LegacyQueues(get_redis(), prefix, settings.INGEST.payload_keep_seconds, queues) if prefix else None
