"""Removes a tenant with everything that the installation stores about it.

The other processes keep running, and some write on the tenant's behalf until they notice. So each round deletes what
it finds, waits for them, and looks again. Every step is idempotent, and an interrupted removal is simply repeated.

The functions raise RemovalError, MismatchError, StorageError, redis.RedisError and django.db.DatabaseError.

A tenant is removed in rounds, until a search finds nothing. Rules, checks and compactions write on its behalf from
other processes. Searching again needs no lock in any of them, and makes the command repeatable. Its tombstone is an
ordinary deletion, so it also hides what a backup brings back.
"""

import time
from collections.abc import Callable
from typing import Final, cast

from django.conf import settings

from ingest.access.types import AccessAction
from ingest.adapters.alerting.receiver_records import ReceiverRecords
from ingest.adapters.catalogue import tenant_purge
from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.catalogue.tenant_tombstones import CACHE_POLL_SECONDS, create_tombstone
from ingest.adapters.cluster.redis_commands import RedisIngesters
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.redis.tenant_keys import delete_keys_of_tenant, keys_of_tenant
from ingest.alerting.rules.evaluation import RetryLaterError
from ingest.application import installation
from ingest.application.ring import COMMAND_TIMEOUT_SECONDS, FLUSH_SECONDS, flush_all
from ingest.models import ProfileDeletion
from ingest.operations.types import Actor, IngesterCommand, ServiceUnreachableError
from ingest.wiring.processes import get_redis, get_ring
from phlareweb.common.time_units import NS_PER_MS
from ring.errors import NotReadyError

#: Within this time, every process has noticed a deleted token or rule, and every worker has cleared its cache.
_SETTLE_SECONDS: Final = CACHE_POLL_SECONDS + 2
_MAX_ROUNDS: Final = 4
#: A compaction job that takes longer is left to the next run of the command.
_JOB_WAIT_SECONDS: Final = 900


class RemovalError(Exception):
    """The removal cannot be finished now. The message says what to do."""


def count_stored(tenant: str, tombstone: ProfileDeletion | None = None) -> dict[str, int]:
    """Count a tenant's items in the database, the bucket and Redis, by description. Counts of zero are omitted."""
    counts = tenant_purge.count_stored(blocks_bucket(), tenant, tombstone)
    redis_keys = len(keys_of_tenant(get_redis(), tenant))
    return counts | ({"keys in Redis": redis_keys} if redis_keys else {})


def remove_tenant(tenant: str, actor: Actor, report: Callable[[str], None]) -> None:
    """Remove a tenant, and return when a search has found nothing of it. ``report`` gets the progress."""
    if tenant == settings.INGEST.own_metrics_tenant:
        raise RemovalError("The server stores its own metrics in this tenant. Unset PHLARE_OWN_METRICS_TENANT first.")
    _require_ingesters()
    installation.require_consistency()
    tombstone = create_tombstone(tenant, actor)
    record_access(actor, AccessAction.REMOVE_TENANT, tenant, "begun")
    tenant_purge.delete_configuration(tenant, actor)
    installation.synchronize()  # copies the revoked access to the bucket
    report("Its data is hidden from queries, and its tokens, roles and rules are deleted.")
    time.sleep(_SETTLE_SECONDS)
    for _ in range(_MAX_ROUNDS):
        try:
            _delete_everywhere(tombstone, actor, report)
            time.sleep(_SETTLE_SECONDS)
            held = _evict_from_ingesters(tenant)
        except (NotReadyError, RetryLaterError, ServiceUnreachableError) as error:
            raise RemovalError(f"The server must be running: {error}") from error
        left = count_stored(tenant, tombstone) | ({"heads and blocks of ingesters": held} if held else {})
        if not left:
            ProfileDeletion.objects.filter(pk=tombstone.pk).update(removed_ms=database_now_ns() // NS_PER_MS)
            record_access(actor, AccessAction.REMOVE_TENANT, tenant, "finished")
            tenant_purge.erase_free_pages()
            return
        report(f"Written meanwhile: {', '.join(f'{name} ({count})' for name, count in left.items())}.")
    raise RemovalError("The tenant keeps getting new data. Stop its senders, or turn on access control.")


def _require_ingesters() -> None:
    """Raise RemovalError unless every ingester can respond. A command to one that cannot would wait for a day."""
    ring = get_ring()
    try:
        ring.wait_until_ready(COMMAND_TIMEOUT_SECONDS)
    except NotReadyError as error:
        raise RemovalError(f"The server must be running: {error}") from error
    snapshot, now_ms = ring.snapshot, ring.now_ms()
    for instance in snapshot.instances:
        if not instance.is_fresh(now_ms, snapshot.rules.heartbeat_timeout_ms):
            raise RemovalError(f"The ingester {instance.id} is not running. Start it; see `phlareweb ring status`.")


def _delete_everywhere(tombstone: ProfileDeletion, actor: Actor, report: Callable[[str], None]) -> None:
    tenant = tombstone.tenant
    # A WAL has all tenants' records, and is truncated only when all of them are in blocks.
    report("The ingesters upload their data, so that their WALs can be truncated.")
    flushed = flush_all(actor, wait=True)
    if failed := [result.message for result in flushed.results if not result.is_good]:
        raise RemovalError(f"Every ingester must take part: {' '.join(failed)}")
    if not (flushed.results and flushed.is_complete):
        raise RemovalError("Every ingester must take part, but some are missing. See `phlareweb ring status`.")
    _evict_from_ingesters(tenant)
    deadline = time.monotonic() + _JOB_WAIT_SECONDS
    tenant_purge.hide_blocks(tenant)
    while tenant_purge.has_running_jobs(tenant):
        if time.monotonic() > deadline:
            raise RemovalError("A compaction of its blocks is still running. See `phlareweb compaction status`.")
        time.sleep(1)
    report("Its objects, rows and keys are being deleted.")
    tenant_purge.delete_data(upload_bucket(), tombstone)
    delete_keys_of_tenant(get_redis(), tenant)
    receivers = ReceiverRecords(get_redis())
    for receiver, _ in receivers.list_receivers() or ():
        receivers.clear_rejections(receiver, tenant)
    tenant_purge.delete_configuration(tenant, actor)


def _evict_from_ingesters(tenant: str) -> int:
    """Have each ingester evict a tenant's uploaded blocks. Return how many heads and blocks they had before."""
    ingesters, held = RedisIngesters(get_redis()), 0
    for instance in get_ring().snapshot.instances:
        result = ingesters.send_command(instance.id, IngesterCommand.EVICT_REMOVED_TENANTS, FLUSH_SECONDS)
        if not result.is_good or tenant not in result.details:
            raise RemovalError(f"Every ingester must take part: {result.message}")
        held += cast(int, result.details[tenant])
    return held
