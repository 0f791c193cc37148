"""Collects the facts of the health status continuously, in web processes."""

import os
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial

import redis
from django.conf import settings

from ingest.adapters.cluster.health_probes import HealthLogLeader, HealthProbe
from ingest.adapters.cluster.ingester_status import PeriodicWork
from ingest.adapters.cluster.outcome_buckets import share_outcomes
from ingest.adapters.cluster.storage_checks import read_storage_facts
from ingest.adapters.redis.keys import TICK_TTL_SECONDS
from ingest.adapters.write_path.redis_shards import with_queue_redises
from ingest.application.access import access_problems
from ingest.application.health_check import checked_shards, service_checks
from ingest.application.running_queries import exchange_reports
from ingest.clock import unix_ms
from ingest.jit import compilation
from ingest.operations.duties import tick_patience_seconds
from ingest.operations.facts import HealthFacts, Service, StorageFacts
from ingest.operations.health_status import HealthState, faulty_subjects, judge_without
from ingest.operations.outages import PERIOD_SECONDS as SERVICE_PERIOD_SECONDS
from ingest.operations.outages import Outages
from ingest.operations.outcomes import RecentOutcomes, judge_outcomes
from ingest.operations.storage_monitor import StorageMonitor
from ingest.operations.types import RingAction
from ingest.operations.watch import PERIOD_SECONDS, HealthWatch
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.wiring import processes
from ingest.wiring.outcomes import RECORDER
from ingest.wiring.singleton import singleton
from ingest.wiring.tenants import get_tenant_settings
from ring.core.desc import RingDesc
from ring.core.hashring import Snapshot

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
        Outages(service_checks(), time.monotonic, unix_ms),
        PeriodicWork(TICK_TTL_SECONDS, tick_patience_seconds(settings.INGEST)),
        settings.INGEST.max_queue_messages,
    )


@singleton
def _get_storage_monitor() -> StorageMonitor:
    poll = partial(read_storage_facts, processes.get_redis(), processes.get_rollback_guard().observe)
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
        shards=checked_shards(tenants),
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
