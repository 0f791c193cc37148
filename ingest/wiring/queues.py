"""Wires up the handling of orphaned ingester queues."""

import time

from django.conf import settings

from ingest.adapters.write_path.orphans import Orphans
from ingest.adapters.write_path.redis_queues import RedisQueues
from ingest.distributor.reroute import AbsenceWatch, Rerouter
from ingest.wiring.processes import get_batcher, get_placement, get_ring
from ingest.wiring.redis_clients import queue_clients
from ingest.wiring.singleton import singleton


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
        return Orphans(get_ring(), queues, rerouter, watch, name)

    return {name: build(name, queues) for name, queues in get_queues().items()}
