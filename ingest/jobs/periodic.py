"""What each periodic task does. The functions raise like :func:`ingest.jobs.runs.run_jobs`."""

from __future__ import annotations

import math
import time
from functools import partial

import redis
import structlog
from celery.exceptions import Ignore
from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.cluster.duty_records import is_postponed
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
from ingest.jobs.runs import Job, JobFailedError, repeat_until, run_jobs
from ingest.maintenance.sums.service import GRACE_MS
from ingest.operations.duties import Duty
from ingest.operations.identity import MismatchError
from ingest.operations.periodic import CoalescingRunner, OverloadThrottle, PeriodicRunner
from ingest.polling_thread import PollingThread
from ingest.querier.types import UnavailableError
from ingest.storage.files.errors import BucketError, StorageError
from ingest.wiring import processes
from ingest.wiring.calls import get_verdicts
from ingest.wiring.ingester import get_ingester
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


def tick() -> None:
    """Trigger maintenance on every ingester, reroute orphaned queues, and check that workers read blocks."""
    run_jobs(
        Job("tick", _get_runners().tick, _tick),
        Job("block reads", _get_runners().block_reads, ticks.probe_reads, Duty.BLOCK_READS),
    )


def maintain_ingester(flush: bool) -> None:
    """Trigger a maintenance cycle of this ingester, and wait for it.

    The cycle runs on the ingester's own thread, because uploads must also go on without Redis and beat.
    """
    cycle = get_ingester().maintenance.wake(flush)
    _get_clock_watch().poll()
    processes.get_write_times().note({})  # retry write times that the last commit could not store in Redis
    run_jobs(Job("maintenance", _get_runners().maintenance, cycle.result))


def retain() -> None:
    """Take one step of the bucket's audit, measure the disks, and apply retention unless there is a mismatch."""
    run_jobs(
        Job("audit", _get_runners().audit, _audit, Duty.AUDIT),
        Job("disks", _get_runners().disks, _measure_disks),
        Job("retention", _get_runners().retention, _retain, Duty.RETENTION),
    )


def compact() -> None:
    """Plan compactions, send the jobs to workers, and update the sums, unless there is a mismatch."""
    end_seconds = time.monotonic() + settings.INGEST.compaction_interval_seconds
    if not (storage.get_storage_maintenance().is_consistent and _get_compaction_throttle().admit()):
        raise Ignore
    run_jobs(
        Job("planning", _get_runners().planning, compaction.plan),
        Job("sums", _get_runners().sums, partial(repeat_until, end_seconds, _update_sums)),
    )


def watch_releases() -> None:
    """Send notifications of new releases and the weekly report to the operator's webhook."""
    run_jobs(
        Job("releases", _get_runners().releases, lambda: release_watch.notify_releases(get_verdicts())),
        Job("weekly report", _get_runners().reports, lambda: reports.send_weekly(unix_ms())),
    )


def evaluate_rules() -> None:
    """Evaluate the rules that are due before the next tick, and report whether notifications are being delivered."""
    end_seconds = time.monotonic() + settings.INGEST.tick_seconds
    rules.repeat_alerts()
    run_jobs(
        Job("notifications", _get_runners().notifications, rules.report_notifications, Duty.NOTIFICATIONS),
        Job("rules", _get_runners().rules, partial(_evaluate_rules, end_seconds), Duty.RULES),
    )


def judge_findings() -> None:
    """Analyse the tenants' profiles for findings, and track their incidents."""
    if not checks.run_lanes(with_analysis=_get_analysis_throttle().admit()):
        raise JobFailedError("Some checks did not succeed. See the worker's log.")


def check_storage() -> None:
    """Check the database against the bucket now. It is no task, because each tick reaches only one of the workers."""
    _get_storage_thread().wake()


def _tick() -> bool:
    _get_clock_watch().poll()
    ticks.request_maintenance(flush=False)
    ticks.reroute_orphans()
    ticks.note_tick()
    check_storage()
    debuginfo.fetch_wanted()
    own_metrics.store_own_metrics()
    return True


def _evaluate_rules(end_seconds: float) -> bool:
    """That no group is due is no success while a postponed one waits for its retry."""
    return repeat_until(end_seconds, rules.evaluate_due) and not is_postponed(processes.get_redis(), Duty.RULES)


def _audit() -> bool:
    try:
        audit.audit_step()
    except (MismatchError, *_UNAVAILABLE) as error:
        log.warning("catalogue_not_compared", error=str(error))
        return False
    return True


def _measure_disks() -> bool:
    try:
        disks.measure_disks()
    except _UNAVAILABLE as error:
        log.warning("disks_not_measured", error=str(error))
        return False
    return True


def _retain() -> bool:
    """Incidents and verdicts expire only after a run over the blocks, which has checked the clock."""
    if not storage.get_storage_maintenance().prepare_retention() or retention.retain() is None:
        return False
    incidents.delete_expired()
    release_watch.delete_expired()
    return True


def _update_sums() -> float | None:
    """Return the seconds until the next run, which deletes the replaced files and goes on with a backlog."""
    if not storage.get_storage_maintenance().is_consistent:
        return None
    try:
        return GRACE_MS / 1000 if compaction.update_sums() else math.inf
    except (BucketError, UnavailableError) as error:
        log.warning("sums_not_planned", problem=str(error))
        return None


def _check_storage() -> float:
    """Check the storage. Return the seconds until the next check, unless a tick comes first."""
    maintenance = storage.get_storage_maintenance()
    needs_repair = maintenance.check()
    if maintenance.is_consistent:
        compaction.resume()
    return RECHECK_SECONDS if needs_repair else CHECK_SECONDS


class _Runners:
    """Keeps the runs of each job apart in this process."""

    def __init__(self) -> None:
        config = settings.INGEST
        self.tick = PeriodicRunner(config.tick_seconds, time.monotonic)
        self.block_reads = PeriodicRunner(config.tick_seconds, time.monotonic)
        self.notifications = PeriodicRunner(config.tick_seconds, time.monotonic)
        self.audit = PeriodicRunner(config.retention_interval_seconds, time.monotonic)
        self.disks = PeriodicRunner(config.retention_interval_seconds, time.monotonic)
        self.retention = PeriodicRunner(config.retention_interval_seconds, time.monotonic)
        self.planning = PeriodicRunner(config.compaction_interval_seconds, time.monotonic)
        self.releases = PeriodicRunner(config.compaction_interval_seconds, time.monotonic)
        self.maintenance = CoalescingRunner()
        self.sums = CoalescingRunner()
        self.reports = CoalescingRunner()
        self.rules = CoalescingRunner()


@singleton
def _get_runners() -> _Runners:
    return _Runners()


@singleton
def _get_clock_watch() -> ClockWatch:
    return ClockWatch(processes.get_redis())


@singleton
def _get_storage_thread() -> PollingThread:
    thread = PollingThread("storage", _check_storage, CHECK_SECONDS)
    thread.start(after_seconds=CHECK_SECONDS)
    return thread


@singleton
def _get_compaction_throttle() -> OverloadThrottle:
    return _new_throttle(settings.INGEST.compaction_interval_seconds)


@singleton
def _get_analysis_throttle() -> OverloadThrottle:
    return _new_throttle(checks.interval_ms() / 1000)


def _new_throttle(interval_seconds: float) -> OverloadThrottle:
    is_overloaded = partial(is_shedding_pushes, processes.get_redis())
    return OverloadThrottle(OVERLOAD_INTERVALS * interval_seconds, is_overloaded, time.monotonic)
