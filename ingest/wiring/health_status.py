"""The composition root of the verdict of health: who finds the facts, a web process all the time and a command once."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import redis
from django.conf import settings

from ingest.adapters.catalogue.storages_bucket import look_at_blocks
from ingest.adapters.cluster.health_probes import HealthLogLeader, HealthProbe
from ingest.adapters.cluster.ingester_status import PeriodicWork, listen
from ingest.adapters.cluster.service_checks import look_at_database, look_at_storage
from ingest.adapters.tenants import tenant_records
from ingest.adapters.tenants.tenant_records import SHARD_SIZE
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_shards import RedisShardMonitor, with_queue_redises
from ingest.administration.facts import HealthFacts, IngesterReport, Service, Shards, StorageFacts
from ingest.administration.health import ComponentCheck, Health, HealthChecks
from ingest.administration.health_status import HealthState, HealthStatus, judge, judge_without
from ingest.administration.outages import PERIOD_SECONDS as SERVICE_PERIOD_SECONDS
from ingest.administration.outages import Outages
from ingest.administration.storage_monitor import StorageMonitor
from ingest.administration.watch import PERIOD_SECONDS, HealthWatch
from ingest.jit import compilation
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.wiring import processes
from ingest.wiring.access import access_problems
from ingest.wiring.once import once
from ingest.wiring.queues import TICK_TTL_SECONDS
from ingest.wiring.tenants import get_tenant_settings
from ring.core.desc import RingDesc
from ring.core.hashring import Snapshot
from ring.redis_store import RedisRingStore

#: For so long after the start of a process others may be starting too: what is missing is on its way.
START_SECONDS = 60.0
#: Rounds that may be missed before scheduler or worker count as away, and what a round may take.
_ROUNDS, _ROUND_SECONDS = 3, 15.0
_LOADING = "The numeric kernels are being loaded."
_COMPILING = "The numeric kernels are being compiled, which takes a minute or two, once for each version."


def uptime_seconds() -> float:
    """Return the time for which this process has served."""
    started_seconds = once("started_seconds", time.monotonic)
    return time.monotonic() - started_seconds


def patience_seconds() -> float:
    """Return the age of the last periodic round from which on its scheduler or worker counts as away."""
    return float(_ROUNDS * settings.INGEST.tick_seconds + _ROUND_SECONDS)


# ------------------------------------------------------------------------------------------------------- web process


def get_health_watch() -> HealthWatch:
    """Return the judge of the installation's health, as this web process finds it."""

    def build() -> HealthWatch:
        first = HealthFacts(
            Snapshot(RingDesc(), settings.RING.rules),
            _now_ms(),
            settings.RING.silence_ms,
            unprepared=(_LOADING if compilation.progress() is None else _COMPILING,),
            is_young=True,
        )
        voice = HealthLogLeader(os.environ.get("PROMETHEUS_MULTIPROC_DIR", ""))
        made = HealthWatch(_look, first, voice, processes.warm_up)
        made.start()
        return made

    return once("health_watch", build)


def has_started() -> bool:
    """Return whether this process takes pushes, or has stopped waiting for what they need."""
    verdict = get_health_watch().verdict
    return verdict.is_ready or verdict.state is not HealthState.STARTING


def forecast(ingester: str, leaves: bool) -> HealthStatus:
    """Return the verdict as it would be with an ingester out of the ring, or else read-only."""
    ring = processes.get_ring()  # knows at once of an action just before
    facts = replace(get_health_watch().facts, ring=ring.snapshot, now_ms=ring.now_ms())
    return judge_without(facts, stopped=[ingester]) if leaves else judge_without(facts, read_only=[ingester])


def _look() -> HealthFacts:
    """Find the facts, on the thread of the watch."""

    def build() -> HealthProbe:
        return HealthProbe(
            processes.get_ring(),
            processes.get_redis(),
            Outages(_service_checks(), time.monotonic, _now_ms),
            PeriodicWork(TICK_TTL_SECONDS, patience_seconds()),
            settings.INGEST.max_queue_messages,
        )

    poll = partial(look_at_storage, processes.get_redis())
    storage = once("storage_monitor", lambda: StorageMonitor(poll, _storage_period_seconds))
    found, tenants = once("fact_finder", build).facts(_now_ms()), get_tenant_settings()
    unprepared = access_problems()
    if tenants.write_size(DEFAULT_TENANT) is None:
        unprepared.append("Tenant settings have not been loaded yet: the database is unavailable.")
    return replace(
        with_queue_redises(found, processes.get_queue_redises(), settings.INGEST.max_queue_messages),
        is_redis_full=processes.redis_rejection()() is not None,
        shards=_shards(tenants),
        unprepared=tuple(unprepared),
        is_young=uptime_seconds() < START_SECONDS,
        storage=storage.facts(),
    )


def _storage_period_seconds(last: StorageFacts) -> float:
    """Poll often while a repair is expected, and rarely where requests cost money."""
    if last != StorageFacts():
        return PERIOD_SECONDS / 2
    return SERVICE_PERIOD_SECONDS if settings.S3_BUCKET else PERIOD_SECONDS


# ----------------------------------------------------------------------------------------------------------- command


def check_once() -> HealthStatus:
    """Return the verdict as a command finds it, which starts no thread that stays and asks everybody once."""
    storage = StorageMonitor(partial(look_at_storage, processes.get_redis()), lambda _: None)
    down = [one.name for one in _service_checks().components() if one.health is Health.DOWN]
    away: dict[Service, int | None] = dict.fromkeys(map(Service, down))
    tenants = TenantSettings(settings.LIMITS, tenant_records, notes_default=False)
    if Service.DATABASE not in away:
        tenants.refresh()
    client, config = processes.get_redis(), settings.RING
    ring, ring_ms, is_full = Snapshot(RingDesc(), config.rules), _now_ms(), False
    words: Mapping[str, IngesterReport] = {}
    several = None
    try:
        loaded = RedisRingStore(client, config.name).load().view
        ring, ring_ms = Snapshot(loaded.ring, config.rules), loaded.ring_ms
        heard = listen(client, ring.instances, settings.INGEST.max_queue_messages)
        words = heard.words
        away |= PeriodicWork(TICK_TTL_SECONDS, patience_seconds(), listens_anew=False).away(heard, _now_ms())
        if settings.QUEUE_REDIS_URLS:
            several = RedisShardMonitor(processes.queue_clients(), settings.REDIS_MAX_MEMORY_BYTES, lambda: loaded.ring)
            several.look()
        else:
            memory = RedisMemory(client, settings.REDIS_MAX_MEMORY_BYTES, tuple)
            memory.look()
            is_full = memory.refusal() is not None
    except redis.RedisError:
        away[Service.REDIS] = None
    facts = HealthFacts(
        ring, ring_ms, config.silence_ms, words, away, is_full, _shards(tenants), storage=storage.facts()
    )
    return judge(with_queue_redises(facts, several, settings.INGEST.max_queue_messages))


# ----------------------------------------------------------------------------------------------------------- details


def _service_checks() -> HealthChecks:
    questions = [(Service.DATABASE, look_at_database), (Service.BUCKET, look_at_blocks)]
    return HealthChecks([ComponentCheck(name.value, "service", ask) for name, ask in questions], time.monotonic)


def _shards(known: TenantSettings) -> Shards:
    """Return whose pushes are judged: of several tenants nobody's, but the whole ring, of which each has a part."""
    if not settings.INGEST.multitenancy_enabled:
        return Shards(DEFAULT_TENANT, known.write_size(DEFAULT_TENANT) or 0)
    sizes = [known.write_size(""), *(own.get(SHARD_SIZE) for own in known.overrides().values())]
    return Shards(has_others=any(sizes))


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
