"""Entry points of the periodic tasks."""

from __future__ import annotations

import time
from functools import partial

import redis
import structlog
from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.cluster.outcome_buckets import is_shedding_pushes
from ingest.adapters.redis.clocks import ClockWatch
from ingest.clock import unix_ms
from ingest.jobs import (
    audit,
    checks,
    compaction,
    debuginfo,
    disks,
    incidents,
    own_metrics,
    release_watch,
    reports,
    retention,
    rules,
    storage,
    ticks,
)
from ingest.maintenance.sums.service import GRACE_MS
from ingest.operations.identity import MismatchError
from ingest.operations.periodic import BackgroundRunner, OverloadThrottle, PeriodicRunner
from ingest.querier.types import UnavailableError
from ingest.storage.files.errors import BucketError, StorageError
from ingest.wiring import processes
from ingest.wiring.calls import get_verdicts
from ingest.wiring.singleton import singleton

log = structlog.get_logger(__name__)

#: Check interval while the bucket is missing or blocks are damaged, so that the health status reflects a repair
#: quickly.
RECHECK_SECONDS = 2.0
#: Longest interval between a worker's checks. Each tick reaches only one worker, but all must notice a rollback.
CHECK_SECONDS = 30.0
#: During an overload, analysis and compaction run once in this many of their intervals. Checks count as stopped only
#: after five.
OVERLOAD_INTERVALS = 3
_UNAVAILABLE = (StorageError, UnavailableError, DatabaseError, redis.RedisError)


def watch_clock() -> None:
    """Log a warning when this process's clock differs from the Redis clock."""
    _get_clock_watch().poll()


def tick() -> None:
    """Handle one scheduler tick: trigger maintenance on every ingester, reroute orphaned queues, and run other periodic
    work.
    """
    _get_tick_runner().run(_tick)


def check_storage() -> None:
    """Check the database against the bucket. Runs in a separate thread, because the bucket may hang."""
    _get_storage_thread().start_round()


def retain() -> None:
    """Mark and delete blocks that are older than their tenants' retention periods, unless there is a mismatch."""
    _get_retention_runner().run(_retain)


def repair_catalogue() -> None:
    """Take one step of the bucket's audit, and measure the disks. Failures are logged."""
    try:
        audit.audit_step()
    except (MismatchError, *_UNAVAILABLE) as error:
        log.warning("catalogue_not_compared", error=str(error))
    try:
        disks.measure_disks()
    except _UNAVAILABLE as error:
        log.warning("disks_not_measured", error=str(error))


def compact() -> None:
    """Plan compactions, send the jobs to workers, and update the sums, unless there is a mismatch."""
    if storage.get_storage_maintenance().is_consistent and _get_compaction_throttle().admit():
        _get_compaction_runner().run(compaction.plan)
        _get_sums_thread().start_round()


def watch_releases() -> None:
    """Send notifications of new releases and the weekly report to the operator's webhook."""
    _get_reports_thread().start_round()
    _get_release_runner().run(_get_releases_thread().start_round)


def evaluate_rules() -> None:
    """Evaluate the rules that are due, and send alert notifications."""
    rules.repeat_alerts()
    _get_rules_thread().start_round()


def judge_findings() -> None:
    """Analyse the tenants' profiles for findings to show on the home page."""
    checks.start_round(with_analysis=_get_analysis_throttle().admit())


def _update_sums() -> float | None:
    """Return the seconds until the next run, which deletes the replaced files and goes on with a backlog."""
    if not storage.get_storage_maintenance().is_consistent:
        return None
    try:
        return GRACE_MS / 1000 if compaction.update_sums() else None
    except (BucketError, UnavailableError) as error:
        log.warning("sums_not_planned", problem=str(error))
        return None


def _notify_releases() -> None:
    release_watch.notify_releases(get_verdicts())


def _send_reports() -> None:
    reports.send_weekly(unix_ms())


def _retain() -> None:
    """Incidents and verdicts expire only after a run over the blocks, which has checked the clock."""
    if storage.get_storage_maintenance().prepare_retention() and retention.retain() is not None:
        incidents.delete_expired()
        release_watch.delete_expired()


def _check_storage() -> float:
    """Check the storage. Return the seconds until the next check, unless a tick comes first."""
    maintenance = storage.get_storage_maintenance()
    needs_repair = maintenance.check()
    if maintenance.is_consistent:
        compaction.resume()
    return RECHECK_SECONDS if needs_repair else CHECK_SECONDS


def _tick() -> None:
    watch_clock()
    ticks.request_maintenance(flush=False)
    ticks.reroute_orphans()
    ticks.note_tick()
    check_storage()
    debuginfo.fetch_wanted()
    own_metrics.store_own_metrics()


@singleton
def _get_clock_watch() -> ClockWatch:
    return ClockWatch(processes.get_redis())


@singleton
def _get_tick_runner() -> PeriodicRunner:
    return PeriodicRunner(settings.INGEST.tick_seconds, time.monotonic)


@singleton
def _get_storage_thread() -> BackgroundRunner:
    return BackgroundRunner("storage", _check_storage)


@singleton
def _get_retention_runner() -> PeriodicRunner:
    return PeriodicRunner(settings.INGEST.retention_interval_seconds, time.monotonic)


@singleton
def _get_compaction_runner() -> PeriodicRunner:
    return PeriodicRunner(settings.INGEST.compaction_interval_seconds, time.monotonic)


@singleton
def _get_sums_thread() -> BackgroundRunner:
    return BackgroundRunner("sums", _update_sums)


@singleton
def _get_reports_thread() -> BackgroundRunner:
    return BackgroundRunner("reports", _send_reports)


@singleton
def _get_release_runner() -> PeriodicRunner:
    return PeriodicRunner(settings.INGEST.compaction_interval_seconds, time.monotonic)


@singleton
def _get_releases_thread() -> BackgroundRunner:
    return BackgroundRunner("releases", _notify_releases)


@singleton
def _get_rules_thread() -> BackgroundRunner:
    return BackgroundRunner("rules", rules.evaluate_due)


@singleton
def _get_compaction_throttle() -> OverloadThrottle:
    return _new_throttle(settings.INGEST.compaction_interval_seconds)


@singleton
def _get_analysis_throttle() -> OverloadThrottle:
    return _new_throttle(checks.interval_ms() / 1000)


def _new_throttle(interval_seconds: float) -> OverloadThrottle:
    is_overloaded = partial(is_shedding_pushes, processes.get_redis())
    return OverloadThrottle(OVERLOAD_INTERVALS * interval_seconds, is_overloaded, time.monotonic)
