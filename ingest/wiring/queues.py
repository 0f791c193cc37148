"""Wires up the handling of orphaned ingester queues, and of queues that older server versions created."""

from __future__ import annotations

import time
from functools import reduce

from django.conf import settings

from ingest.adapters.redis.keys import TICK_KEY
from ingest.adapters.write_path.legacy_queues import LegacyQueues
from ingest.adapters.write_path.orphans import Orphans
from ingest.adapters.write_path.redis_queues import RedisQueues
from ingest.distributor.reroute import AbsenceWatch, QueueOutcome, Rerouter, together
from ingest.wiring.once import once
from ingest.wiring.processes import get_batcher, get_placement, get_queue_redises, get_redis, get_ring, queue_clients
from ring.core.desc import MAIN_REDIS

#: Time limit for rerouting a queue at an operator's request.
REROUTE_SECONDS = 30.0
#: Time limit for automatic rerouting per tick.
REROUTE_SECONDS_A_TICK = 5.0
#: TTL of the heartbeat that each periodic run leaves.
TICK_TTL_SECONDS = 3600


def get_queues() -> dict[str, RedisQueues]:
    """Return one accessor for the ingester queues per Redis server, keyed by server name."""
    return {name: RedisQueues(client, settings.INGEST.payload_keep_seconds) for name, client in queue_clients().items()}


def get_orphans() -> dict[str, Orphans]:
    """Return one handler for orphaned queues per Redis server, keyed by server name."""

    def build(name: str, queues: RedisQueues) -> Orphans:
        deadline_seconds = settings.INGEST.push_deadline_seconds
        rerouter = Rerouter(queues, get_placement(), get_batcher(), time.monotonic, deadline_seconds)
        watch = AbsenceWatch(settings.RING.heartbeat_timeout_seconds)
        return Orphans(get_ring(), queues, rerouter, watch, earlier_queues() if name == MAIN_REDIS else None, name)

    return once("orphans", lambda: {name: build(name, queues) for name, queues in get_queues().items()})


def earlier_queues(*queues: str) -> LegacyQueues | None:
    """Return the object that moves messages from the queues of older versions into ``queues``.

    Returns None if this ring has no key prefix, because its queue names are then the same as in older versions.
    """
    prefix = settings.RING.key_prefix
    return LegacyQueues(get_redis(), prefix, settings.INGEST.payload_keep_seconds, queues) if prefix else None


def reroute_queue(instance_id: str) -> QueueOutcome:
    """Reroute a departed ingester's queued pushes to the new owners of their series, for at most REROUTE_SECONDS.

    In the result, ``left`` and ``why_left`` describe the messages that remain. The queue of an ingester that is still
    in the ring is not touched.
    """
    until = time.monotonic() + REROUTE_SECONDS
    return reduce(together, (one.reroute(instance_id, until - time.monotonic()) for one in get_orphans().values()))


def purge_queue(instance_id: str) -> QueueOutcome:
    """Delete a departed ingester's queued messages and return the counts."""
    return reduce(together, (one.purge(instance_id) for one in get_orphans().values()))


def note_tick() -> None:
    """Record the heartbeat of a periodic run, for the health checks of the scheduler and the workers."""
    get_redis().set(TICK_KEY, time.time_ns() // 1_000_000, ex=TICK_TTL_SECONDS)


def reroute_orphans() -> None:
    """Reroute the queues that have had no consumer for longer than a restart takes."""
    several, until = get_queue_redises(), time.monotonic() + REROUTE_SECONDS_A_TICK
    for name, orphans in get_orphans().items():
        if several is None or not several.is_away(name):
            orphans.round(until - time.monotonic())
