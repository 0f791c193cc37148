"""Collects the facts of the health status once. Commands do this, so the module loads no kernels and no Celery."""

import time
from collections.abc import Callable, Mapping
from functools import partial

import redis
from django.conf import settings

from ingest.adapters.catalogue.storages_bucket import check_block_storage
from ingest.adapters.cluster.ingester_status import PeriodicWork, listen
from ingest.adapters.cluster.outcome_buckets import read_buckets
from ingest.adapters.cluster.query_reports import read_reports
from ingest.adapters.cluster.storage_checks import check_database, read_storage_facts
from ingest.adapters.redis.keys import TICK_TTL_SECONDS
from ingest.adapters.tenants import tenant_records
from ingest.adapters.tenants.tenant_records import SHARD_SIZE
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_shards import RedisShardMonitor, with_queue_redises
from ingest.clock import unix_ms
from ingest.operations.duties import tick_patience_seconds
from ingest.operations.duty_status import DutyStatus
from ingest.operations.facts import HealthFacts, IngesterReport, Service, Shards
from ingest.operations.health import ComponentCheck, Health, HealthChecks
from ingest.operations.identity import Pairing
from ingest.operations.outcomes import HEALTH_BUCKETS, RecentOutcomes, judge_outcomes
from ingest.operations.query_load import QueryLoad
from ingest.operations.storage_monitor import StorageMonitor
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.wiring.redis_clients import get_redis, queue_clients
from ring.core.desc import RingDesc
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER
from ring.redis_store import RedisRingStore


def collect_once(observe: Callable[[Pairing], None] = lambda _: None) -> HealthFacts:
    """Run every check once and return the facts.

    ``observe`` receives the pairing of the database and the bucket. This function starts no long-lived threads.
    """
    storage = StorageMonitor(partial(read_storage_facts, get_redis(), observe), lambda _: None)
    down = [component.name for component in service_checks().components() if component.health is Health.DOWN]
    outages: dict[Service, int | None] = dict.fromkeys(map(Service, down))
    tenants = TenantSettings(settings.LIMITS, tenant_records, notes_default=False)
    if Service.DATABASE not in outages:
        tenants.refresh()
    client, config = get_redis(), settings.RING
    ring, ring_ms, is_full = Snapshot(RingDesc(), config.rules), unix_ms(), False
    reports: Mapping[str, IngesterReport] = {}
    duties: tuple[DutyStatus, ...] = ()
    query_load = QueryLoad()
    several, roster, outcomes = None, NO_ROSTER, RecentOutcomes()
    try:
        stored = RedisRingStore(client, config.name).load()
        loaded, roster = stored.view, stored.roster
        ring, ring_ms = Snapshot(loaded.ring, config.rules), loaded.ring_ms
        statuses = listen(client, ring.instances, settings.INGEST.max_queue_messages)
        reports = statuses.reports
        outcomes = judge_outcomes(list(read_buckets(client, HEALTH_BUCKETS).values()))
        outages |= PeriodicWork(TICK_TTL_SECONDS, tick_patience_seconds(settings.INGEST), listens_anew=False).away(
            statuses, unix_ms()
        )
        duties = statuses.duties(outages)
        query_load = read_reports(client)
        if settings.QUEUE_REDIS_URLS:
            several = RedisShardMonitor(queue_clients(), settings.REDIS_MAX_MEMORY_BYTES, lambda: loaded.ring)
            several.poll()
        else:
            memory = RedisMemory(client, settings.REDIS_MAX_MEMORY_BYTES, tuple)
            memory.poll()
            is_full = memory.rejection() is not None
    except redis.RedisError:
        outages[Service.REDIS] = None
    facts = HealthFacts(
        ring,
        ring_ms,
        config.silence_ms,
        reports,
        outages,
        is_full,
        checked_shards(tenants),
        storage=storage.facts(),
        roster=roster,
        outcomes=outcomes,
        duties=duties,
        query_queues=query_load.queues,
    )
    return with_queue_redises(facts, several, settings.INGEST.max_queue_messages)


def service_checks() -> HealthChecks:
    """Return the checks of the database and the bucket."""
    checks = [(Service.DATABASE, check_database), (Service.BUCKET, check_block_storage)]
    return HealthChecks([ComponentCheck(name.value, "service", check) for name, check in checks], time.monotonic)


def checked_shards(known: TenantSettings) -> Shards:
    """Return the shuffle shard that the health check tests for writability.

    With multi-tenancy, the whole ring is tested.
    """
    if not settings.INGEST.multitenancy_enabled:
        return Shards(DEFAULT_TENANT, known.write_size(DEFAULT_TENANT) or 0)
    sizes = [known.write_size(""), *(own.get(SHARD_SIZE) for own in known.overrides().values())]
    return Shards(has_others=any(sizes))
