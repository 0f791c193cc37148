"""The checks of the status page."""

import time
from collections.abc import Callable
from functools import partial

import redis
from django.conf import settings

from ingest.adapters.catalogue.storages_bucket import check_block_storage
from ingest.adapters.cluster import service_checks, storage_checks
from ingest.adapters.cluster.ingester_status import report_from_status
from ingest.adapters.cluster.ring_view import InstanceCard
from ingest.adapters.db.database import release_connection
from ingest.adapters.redis.keys import TICK_TTL_SECONDS
from ingest.application.health_status import START_SECONDS, get_health_watch, uptime_seconds
from ingest.operations.duties import tick_patience_seconds
from ingest.operations.health import Component, ComponentCheck, HealthChecks
from ingest.operations.ingester_health import KIND, IngesterObservation, judge_ingester
from ingest.querier.ports import BUCKET
from ingest.wiring import processes
from ingest.wiring.redis_clients import queue_clients
from ingest.wiring.singleton import singleton
from ring.core.desc import MAIN_REDIS


@singleton
def get_health_checks() -> HealthChecks:
    """Return the checks of services and periodic work."""
    client = processes.get_redis()
    checks = (
        ComponentCheck("redis", "service", partial(service_checks.check_redis, client)),
        *(
            ComponentCheck(f"redis {name}", "service", partial(service_checks.check_redis, other))
            for name, other in queue_clients().items()
            if name != MAIN_REDIS
        ),
        ComponentCheck("database", "service", _check_database),
        ComponentCheck("bucket", "service", _check_bucket),
        ComponentCheck("blocks", "service", partial(_check_blocks, client), is_timed=False),
        ComponentCheck(
            "beat and worker",
            "process",
            partial(
                service_checks.check_periodic_runs, client, TICK_TTL_SECONDS, tick_patience_seconds(settings.INGEST)
            ),
            is_timed=False,
        ),
        ComponentCheck("worker", "process", lambda: get_source_probe()(BUCKET) or "serves reads of blocks"),
        ComponentCheck("compaction", "process", service_checks.check_compaction, is_timed=False),
    )
    return HealthChecks(checks, time.monotonic, is_young=lambda: uptime_seconds() < START_SECONDS)


def _check_database() -> str:
    detail = storage_checks.check_database()
    mismatch = get_health_watch().facts.storage.mismatch
    if mismatch is not None and not mismatch.is_about_bucket:
        raise LookupError(mismatch.message)
    return detail


def _check_bucket() -> str:
    detail, facts = check_block_storage(), get_health_watch().facts
    mismatch = facts.storage.mismatch
    if mismatch is not None and mismatch.is_about_bucket:
        raise LookupError(mismatch.message)
    for name, report in facts.reports.items():
        if report.upload_problem:
            raise LookupError(f"Uploads of {name} fail: {report.upload_problem}")
    return detail


def _check_blocks(client: redis.Redis) -> str:
    mismatch = get_health_watch().facts.storage.mismatch
    if mismatch is not None and mismatch.is_about_bucket:  # no block is readable, so do not suggest quarantining
        return "unknown while the bucket is unusable"
    return service_checks.check_damaged_blocks(client)


@singleton
def get_source_probe() -> Callable[[str], str]:
    """Return a function that sends a probe query to an ingester or a worker."""
    return partial(service_checks.read_from, processes.get_redis())


def all_components() -> list[Component]:
    """Return the health of the services, the periodic work and each ingester of the ring."""
    release_connection()  # the database check needs a connection in another thread
    view = processes.get_ring_view()
    stale_seconds = view.stale_seconds()
    ingesters = [_observation_of(card, stale_seconds) for card in view.instances()]
    probe = get_source_probe()
    probes = [
        ComponentCheck(ingester.member.id, KIND, partial(probe, ingester.member.id))
        for ingester in ingesters
        if ingester.is_queryable
    ]
    found = get_health_checks().components(probes)
    results = {component.name: component for component in found if component.kind == KIND}
    others = [component for component in found if component.kind != KIND]
    return others + [judge_ingester(ingester, results.get(ingester.member.id)) for ingester in ingesters]


def _observation_of(card: InstanceCard, stale_seconds: float) -> IngesterObservation:
    why = str(card.status.get("why_not_ready") or "")
    return IngesterObservation(
        card.member, report_from_status(card.status), why, stale_seconds, get_health_watch().facts.is_young
    )
