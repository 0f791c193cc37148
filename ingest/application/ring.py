"""The operator's actions on the ring and its queues."""

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import reduce
from typing import cast

from django.conf import settings

from ingest.adapters.cluster.redis_commands import RedisIngesters
from ingest.adapters.cluster.ring_entries import SettledQueues, StoredEntries
from ingest.adapters.db.orm_audit import OrmAuditLog
from ingest.distributor.reroute import QueueOutcome, together
from ingest.operations.actions import RingActions
from ingest.operations.types import ActionResult, Actor, Timeouts
from ingest.wiring.processes import (
    get_redis,
    get_ring,
)
from ingest.wiring.queues import get_orphans
from ingest.wiring.singleton import singleton
from ring.config import RingConfig
from ring.core.availability import Coverage, read_extent
from ring.core.desc import Instance
from ring.redis_store import HistoryEntry, RedisRingStore

#: Time limit for rerouting a queue at an operator's request.
REROUTE_SECONDS = 30.0


def reroute_queue(instance_id: str) -> QueueOutcome:
    """Reroute a departed ingester's queued pushes to the new owners of their series, for at most REROUTE_SECONDS.

    In the result, ``left`` and ``why_left`` describe the messages that remain. The queue of an ingester that is still
    in the ring is not touched.
    """
    until = time.monotonic() + REROUTE_SECONDS
    return reduce(
        together, (instance.reroute(instance_id, until - time.monotonic()) for instance in get_orphans().values())
    )


def purge_queue(instance_id: str) -> QueueOutcome:
    """Delete a departed ingester's queued messages and return the counts."""
    return reduce(together, (instance.purge(instance_id) for instance in get_orphans().values()))


#: Timeout for an ingester's response to a command that uploads nothing.
COMMAND_TIMEOUT_SECONDS = 10.0
#: Timeout for a full flush. If the ingester dies in the meantime, that is detected within a minute.
FLUSH_SECONDS = 86_400.0


@singleton
def get_ring_actions() -> RingActions:
    """Return the operator actions on the ring."""
    return _ring_actions(settings.INGEST.leave_timeout_seconds + COMMAND_TIMEOUT_SECONDS)


def _ring_actions(slow_seconds: float) -> RingActions:
    config: RingConfig = settings.RING
    return RingActions(
        StoredEntries(RedisRingStore(get_redis(), config.name), config),
        RedisIngesters(get_redis()),
        SettledQueues(reroute_queue, purge_queue),
        OrmAuditLog(),
        Timeouts(COMMAND_TIMEOUT_SECONDS, slow_seconds),
    )


@dataclass(frozen=True, slots=True)
class FlushResult:
    """The result of flushing all ingesters."""

    results: tuple[ActionResult, ...]
    is_complete: bool  #: whether all previously acknowledged data was uploaded by at least one replica
    failing_tenants: tuple[str, ...] = ()  #: set if that holds for all tenants but these


def flush_all(actor: Actor, wait: bool) -> FlushResult:
    """Flush all ingesters in parallel. With `wait`, block until their uploads have finished.

    Raises NotReadyError if the ring cannot be read.
    """
    ring = get_ring()
    ring.wait_until_ready(COMMAND_TIMEOUT_SECONDS)
    # Read the ring and its time before flushing. After a long flush, the snapshot's heartbeats would look stale.
    (snapshot, roster), now_ms = ring.membership(), ring.now_ms()

    def flush(instance: Instance) -> ActionResult:
        # A long wait ends early only if the ingester's status disappears, and that of a dead one is already gone.
        is_alive = instance.is_fresh(now_ms, snapshot.rules.heartbeat_timeout_ms)
        return _ring_actions(FLUSH_SECONDS if is_alive else COMMAND_TIMEOUT_SECONDS).flush(actor, instance.id, wait)

    instances = [instance.id for instance in snapshot.instances]
    with ThreadPoolExecutor(max(1, len(instances))) as threads:
        results = tuple(threads.map(flush, snapshot.instances))
    failed = {name: result for name, result in zip(instances, results, strict=True) if not result.is_good}
    if read_extent(snapshot, now_ms, failed, roster) is Coverage.ALL:
        return FlushResult(results, wait)
    tenants = {name: cast("list[str]", result.details.get("failing_tenants", [])) for name, result in failed.items()}
    if read_extent(snapshot, now_ms, [name for name in failed if not tenants[name]], roster) is Coverage.ALL:
        return FlushResult(results, False, tuple(sorted(set().union(*tenants.values()))))
    return FlushResult(results, False)


def ring_history(limit: int) -> list[HistoryEntry]:
    """Return the latest changes of the ring, newest first. Raises redis.RedisError."""
    return RedisRingStore(get_redis(), settings.RING.name).history(limit)
