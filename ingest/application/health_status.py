"""Collects the facts of the health status: continuously in web processes, and once in commands."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

import redis
from django.conf import settings

from ingest.adapters.catalogue.storages_bucket import check_block_storage
from ingest.adapters.cluster.health_probes import HealthLogLeader, HealthProbe
from ingest.adapters.cluster.ingester_status import PeriodicWork, listen
from ingest.adapters.cluster.outcome_buckets import read_buckets, share_outcomes
from ingest.adapters.cluster.query_reports import read_reports
from ingest.adapters.cluster.service_checks import check_database, read_storage_facts
from ingest.adapters.tenants import tenant_records
from ingest.adapters.tenants.tenant_records import SHARD_SIZE
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_shards import RedisShardMonitor, with_queue_redises
from ingest.application.access import access_problems
from ingest.application.running_queries import exchange_reports
from ingest.clock import unix_ms
from ingest.jit import compilation
from ingest.operations.duties import tick_patience_seconds
from ingest.operations.duty_status import DutyStatus
from ingest.operations.facts import HealthFacts, IngesterReport, Service, Shards, StorageFacts
from ingest.operations.health import ComponentCheck, Health, HealthChecks
from ingest.operations.health_status import HealthState, HealthStatus, faulty_subjects, judge, judge_without
from ingest.operations.outages import PERIOD_SECONDS as SERVICE_PERIOD_SECONDS
from ingest.operations.outages import Outages
from ingest.operations.outcomes import HEALTH_BUCKETS, RecentOutcomes, judge_outcomes
from ingest.operations.query_load import QueryLoad
from ingest.operations.storage_monitor import StorageMonitor
from ingest.operations.types import RingAction
from ingest.operations.watch import PERIOD_SECONDS, HealthWatch
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.wiring import processes
from ingest.wiring.outcomes import RECORDER
from ingest.wiring.queues import TICK_TTL_SECONDS
from ingest.wiring.singleton import singleton
from ingest.wiring.tenants import get_tenant_settings
from ring.core.desc import RingDesc
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER
from ring.redis_store import RedisRingStore

#: For this long after a process starts, missing components are assumed to be starting too.
START_SECONDS = 60.0
_LOADING = "The numeric kernels are being loaded."
_COMPILING = "The numeric kernels are being compiled. This takes a minute or two and happens once per version."


def uptime_seconds() -> float:
    """Return the seconds since this process began serving."""
    started_seconds = _get_started_seconds()
    return time.monotonic() - started_seconds


@singleton
def _get_started_seconds() -> float:
    return time.monotonic()


# ------------------------------------------------------------------------------------------------------- web process


@singleton
def get_health_watch() -> HealthWatch:
    """Return this web process's health monitor."""
    first = HealthFacts(
        Snapshot(RingDesc(), settings.RING.rules),
        unix_ms(),
        settings.RING.silence_ms,
        unprepared=(_LOADING if compilation.progress() is None else _COMPILING,),
        is_young=True,
    )
    leader = HealthLogLeader(os.environ.get("PROMETHEUS_MULTIPROC_DIR", ""))
    made = HealthWatch(_collect_facts, first, leader, processes.warm_up)
    made.start()
    return made


def has_started() -> bool:
    """Return whether this process has finished starting: it accepts pushes, or its health state is no
    longer STARTING.
    """
    verdict = get_health_watch().verdict
    return verdict.is_ready or verdict.state is not HealthState.STARTING


def forecast(ingester: str, action: RingAction) -> dict[str, object]:
    """Predict the health status after making an ingester read-only, shutting it down or forgetting it.

    Returns the status as a document. Its field ``loss`` warns if the action may drop the last copy of some data.
    """
    ring = processes.get_ring()  # the ring is newer than the monitor's facts and reflects recent operator actions
    snapshot, roster = ring.membership()
    facts = replace(get_health_watch().facts, ring=snapshot, roster=roster, now_ms=ring.now_ms())
    loss = ""
    match action:
        case RingAction.FORGET:
            status = judge_without(facts, forgotten=[ingester])
            loss = roster.loss_by_forgetting(ingester, snapshot.rules.replication)
        case RingAction.SHUTDOWN:
            status = judge_without(facts, stopped=[ingester])
        case _:
            status = judge_without(facts, read_only=[ingester])
    return {**status.as_json(), "loss": loss}


@singleton
def _get_health_probe() -> HealthProbe:
    return HealthProbe(
        processes.get_ring(),
        processes.get_redis(),
        Outages(_service_checks(), time.monotonic, unix_ms),
        PeriodicWork(TICK_TTL_SECONDS, tick_patience_seconds(settings.INGEST)),
        settings.INGEST.max_queue_messages,
    )


@singleton
def _get_storage_monitor() -> StorageMonitor:
    poll = partial(read_storage_facts, processes.get_redis(), processes.get_rollback_guard())
    return StorageMonitor(poll, _storage_period_seconds)


def _collect_facts() -> HealthFacts:
    """Collect the health facts. Runs on the monitor's thread."""
    storage = _get_storage_monitor()
    found, tenants = _get_health_probe().facts(unix_ms()), get_tenant_settings()
    unprepared = access_problems()
    if tenants.write_size(DEFAULT_TENANT) is None:
        unprepared.append("The settings have not been loaded yet: the database is unavailable.")
    facts = replace(
        with_queue_redises(found, processes.get_queue_redises(), settings.INGEST.max_queue_messages),
        is_redis_full=processes.redis_rejection()() is not None,
        shards=_shards(tenants),
        unprepared=tuple(unprepared),
        is_young=uptime_seconds() < START_SECONDS,
        storage=storage.facts(),
        hides_tenants=settings.ACCESS_ENABLED is not False,
        query_queues=() if Service.REDIS in found.away else exchange_reports().queues,
    )
    return replace(facts, outcomes=_share_outcomes(facts))


def _share_outcomes(facts: HealthFacts) -> RecentOutcomes:
    """Publish this process's outcomes, and return those of all web processes."""
    faulty = faulty_subjects(facts)
    if Service.REDIS not in facts.away:
        with suppress(redis.RedisError):
            return judge_outcomes(list(share_outcomes(processes.get_redis(), RECORDER, faulty).values()))
    RECORDER.defer(faulty)
    return RecentOutcomes()


def _storage_period_seconds(last: StorageFacts) -> float:
    """Return the delay before the next poll of the storage.

    The delay is short while the storage has a problem. For a healthy S3 bucket it is long, because S3 requests cost
    money.
    """
    if replace(last, quarantined=(), quarantined_tenants=(), overdue=()) != StorageFacts():  # these may last for days
        return PERIOD_SECONDS / 2
    return PERIOD_SECONDS if settings.BUCKET_IS_LOCAL else SERVICE_PERIOD_SECONDS


# ----------------------------------------------------------------------------------------------------------- command


def check_once() -> HealthStatus:
    """Run every check once and return the health status."""
    return judge(collect_once())


def collect_once() -> HealthFacts:
    """Run every check once and return the facts.

    This function is meant for commands, so it starts no long-lived threads.
    """
    storage = StorageMonitor(
        partial(read_storage_facts, processes.get_redis(), processes.get_rollback_guard()), lambda _: None
    )
    down = [component.name for component in _service_checks().components() if component.health is Health.DOWN]
    outages: dict[Service, int | None] = dict.fromkeys(map(Service, down))
    tenants = TenantSettings(settings.LIMITS, tenant_records, notes_default=False)
    if Service.DATABASE not in outages:
        tenants.refresh()
    client, config = processes.get_redis(), settings.RING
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
            several = RedisShardMonitor(processes.queue_clients(), settings.REDIS_MAX_MEMORY_BYTES, lambda: loaded.ring)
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
        _shards(tenants),
        storage=storage.facts(),
        roster=roster,
        outcomes=outcomes,
        duties=duties,
        query_queues=query_load.queues,
    )
    return with_queue_redises(facts, several, settings.INGEST.max_queue_messages)


# ----------------------------------------------------------------------------------------------------------- details


def _service_checks() -> HealthChecks:
    checks = [(Service.DATABASE, check_database), (Service.BUCKET, check_block_storage)]
    return HealthChecks([ComponentCheck(name.value, "service", check) for name, check in checks], time.monotonic)


def _shards(known: TenantSettings) -> Shards:
    """Return the shuffle shard that the health check tests for writability.

    With multi-tenancy, the whole ring is tested.
    """
    if not settings.INGEST.multitenancy_enabled:
        return Shards(DEFAULT_TENANT, known.write_size(DEFAULT_TENANT) or 0)
    sizes = [known.write_size(""), *(own.get(SHARD_SIZE) for own in known.overrides().values())]
    return Shards(has_others=any(sizes))
