"""The work of a tick: it triggers the ingesters' uploads, and reroutes orphaned queues."""

from __future__ import annotations

import time

from ingest.adapters.redis.keys import TICK_KEY
from ingest.adapters.redis.task_publisher import send_task
from ingest.clock import unix_ms
from ingest.wiring.processes import (
    get_queue_redises,
    get_redis,
    get_ring,
    read_address,
)
from ingest.wiring.queues import TICK_TTL_SECONDS, get_orphans

#: Time limit for automatic rerouting per tick.
REROUTE_SECONDS_A_TICK = 5.0


def note_tick() -> None:
    """Record the heartbeat of a periodic run, for the health checks of the scheduler and the workers."""
    get_redis().set(TICK_KEY, unix_ms(), ex=TICK_TTL_SECONDS)


def reroute_orphans() -> None:
    """Reroute the queues that have had no consumer for longer than a restart takes."""
    several, until = get_queue_redises(), time.monotonic() + REROUTE_SECONDS_A_TICK
    for name, orphans in get_orphans().items():
        if several is None or not several.is_away(name):
            orphans.round(until - time.monotonic())


def request_maintenance(flush: bool) -> tuple[str, ...]:
    """Make every ingester write its due heads to blocks, and upload its blocks.

    With ``flush``, all heads are written, whether or not they are due. Returns the ids of the ingesters. Raises
    redis.RedisError if the messages cannot be sent.
    """
    instances = tuple(instance.id for instance in get_ring().snapshot.instances)
    for instance in instances:
        send_task(get_redis(), "ingest.maintain", [flush], read_address(instance))
    return instances
