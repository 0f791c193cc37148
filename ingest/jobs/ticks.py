"""The work of a tick: it triggers the ingesters' uploads, and reroutes orphaned queues."""

import time

import redis
import structlog
from django.conf import settings

from ingest.adapters.cluster.duty_records import record_tick
from ingest.adapters.cluster.service_checks import probe_block_reads
from ingest.adapters.redis.keys import TICK_KEY, TICK_TTL_SECONDS, read_queue
from ingest.adapters.redis.task_publisher import send_task
from ingest.clock import unix_ms
from ingest.operations.duties import enabled_duties, tick_patience_seconds
from ingest.querier.types import UnavailableError
from ingest.wiring.processes import (
    get_queue_redises,
    get_redis,
    get_ring,
)
from ingest.wiring.queues import get_orphans

log = structlog.get_logger(__name__)

#: Time limit for automatic rerouting per tick.
REROUTE_SECONDS_PER_TICK = 5.0


def note_tick() -> None:
    """Record the heartbeat of a periodic run, for the health checks of the scheduler and the workers."""
    get_redis().set(TICK_KEY, unix_ms(), ex=TICK_TTL_SECONDS)
    record_tick(get_redis(), tick_patience_seconds(settings.INGEST), enabled_duties(settings.INGEST))


def reroute_orphans() -> None:
    """Reroute the queues that have had no consumer for longer than a restart takes."""
    several, until = get_queue_redises(), time.monotonic() + REROUTE_SECONDS_PER_TICK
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
        send_task(get_redis(), "ingest.maintain", [flush], read_queue(instance))
    return instances


def probe_reads() -> bool:
    """Return whether a worker executes block reads. Without queries, nothing else would show that."""
    try:
        return probe_block_reads(get_redis(), settings.INGEST.query_deadline_seconds)
    except (UnavailableError, redis.RedisError) as error:
        log.warning("block_reads_not_probed", problem=str(error))
        return False
