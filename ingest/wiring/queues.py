"""The composition root of what waits for ingesters: queues of those that are gone, and those of older processes."""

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

#: How long somebody who asked for it waits while a queue is rerouted.
REROUTE_SECONDS = 30.0
#: The part of a general worker's time between two ticks that rerouting may take.
REROUTE_SECONDS_A_TICK = 5.0
#: How long the word of a periodic round is kept.
TICK_TTL_SECONDS = 3600


def get_queues() -> dict[str, RedisQueues]:
    """Return the queues of ingesters on each Redis, by its name."""
    return {name: RedisQueues(client, settings.INGEST.payload_keep_seconds) for name, client in queue_clients().items()}


def get_orphans() -> dict[str, Orphans]:
    """Return the keeper of the queues that nobody reads on each Redis, by its name."""

    def build(name: str, queues: RedisQueues) -> Orphans:
        deadline_seconds = settings.INGEST.push_deadline_seconds
        rerouter = Rerouter(queues, get_placement(), get_batcher(), time.monotonic, deadline_seconds)
        watch = AbsenceWatch(settings.RING.heartbeat_timeout_seconds)
        return Orphans(get_ring(), queues, rerouter, watch, earlier_queues() if name == MAIN_REDIS else None, name)

    return once("orphans", lambda: {name: build(name, queues) for name, queues in get_queues().items()})


def earlier_queues(*queues: str) -> LegacyQueues | None:
    """Return the reader of older processes' messages, its thread those for ``queues``; None where their names
    are still in use.
    """
    prefix = settings.RING.key_prefix
    return LegacyQueues(get_redis(), prefix, settings.INGEST.payload_keep_seconds, queues) if prefix else None


def reroute_queue(instance_id: str) -> QueueOutcome:
    """Hand what waits for an ingester that left the ring to those that own its series now, for half a minute at most.

    Returns what became of it; ``left`` and ``why_left`` tell of messages that are still there. An ingester that is in
    the ring keeps its queue.
    """
    until = time.monotonic() + REROUTE_SECONDS
    return reduce(together, (one.reroute(instance_id, until - time.monotonic()) for one in get_orphans().values()))


def purge_queue(instance_id: str) -> QueueOutcome:
    """Drop what waits for an ingester that left the ring; returns how much that was."""
    return reduce(together, (one.purge(instance_id) for one in get_orphans().values()))


def note_tick() -> None:
    """Leave word that a periodic round was done, for whoever asks how scheduler and worker do."""
    get_redis().set(TICK_KEY, time.time_ns() // 1_000_000, ex=TICK_TTL_SECONDS)


def reroute_orphans() -> None:
    """Reroute the queues that nobody has read for longer than a restart takes."""
    several, until = get_queue_redises(), time.monotonic() + REROUTE_SECONDS_A_TICK
    for name, orphans in get_orphans().items():
        if several is None or not several.is_away(name):
            orphans.round(until - time.monotonic())
