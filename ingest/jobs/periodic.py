"""The code of each periodic job. :mod:`ingest.operations.duties` declares when it runs, and what health says of it."""

import math
from collections.abc import Iterator
from contextlib import contextmanager

import redis
import structlog
from celery.exceptions import Ignore
from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.cluster.duty_records import is_postponed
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
from ingest.jobs.runs import JobFailedError, job_of, new_throttle, repeat_for
from ingest.maintenance.sums.service import GRACE_MS
from ingest.operations.duties import Duty
from ingest.operations.identity import MismatchError
from ingest.operations.periodic import CoalescingRunner, OverloadThrottle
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
_UNAVAILABLE = (StorageError, UnavailableError, DatabaseError, redis.RedisError)


@job_of(Duty.TICK)
def tick() -> None:
    """Trigger maintenance on every ingester, reroute orphaned queues, and record that the workers are alive."""
    _get_clock_watch().poll()
    ticks.request_maintenance(flush=False)
    ticks.reroute_orphans()
    ticks.note_tick()
    check_storage()
    debuginfo.fetch_wanted()
    own_metrics.store_own_metrics()


@job_of(Duty.BLOCK_READS)
def probe_block_reads() -> None:
    """Check that a worker executes reads of blocks."""
    _require(ticks.probe_reads())


@job_of(Duty.NOTIFICATIONS)
def report_notifications() -> None:
    """Make sure that firing alerts are resent, and record whether notifications are being delivered."""
    rules.repeat_alerts()
    _require(rules.report_notifications())


@job_of(Duty.RULES)
def evaluate_rules() -> None:
    """Evaluate the rule groups that become due before the next tick. Fails while any group awaits a retry."""

    def evaluate_due() -> float:
        if (pause_seconds := rules.evaluate_due()) is None:
            raise JobFailedError
        return pause_seconds

    repeat_for(settings.INGEST.tick_seconds, evaluate_due)
    _require(not is_postponed(processes.get_redis(), Duty.RULES))


@job_of(Duty.CHECKS)
def run_checks() -> None:
    """Analyse the tenants' profiles for findings, and track their incidents."""
    _require(checks.run_lanes(with_analysis=_get_analysis_throttle().admit()))


def _is_storage_consistent() -> bool:
    return storage.get_storage_maintenance().is_consistent


@job_of(Duty.COMPACTION, only_if=_is_storage_consistent)
def plan_compaction() -> None:
    """Plan compaction jobs, and send them to the workers."""
    compaction.plan()


@job_of(Duty.SUMS, only_if=_is_storage_consistent)
def update_sums() -> None:
    """Update the sums. After a change, run again soon, to delete the replaced files and go on with a backlog."""

    def update() -> float:
        _require(_is_storage_consistent())
        try:
            return GRACE_MS / 1000 if compaction.update_sums() else math.inf
        except (BucketError, UnavailableError) as error:
            log.warning("sums_not_planned", problem=str(error))
            raise JobFailedError from error

    repeat_for(settings.INGEST.compaction_interval_seconds, update)


@job_of(Duty.AUDIT)
def audit_bucket() -> None:
    """Take one step of the bucket's audit."""
    with _failing_as("catalogue_not_compared", MismatchError, *_UNAVAILABLE):
        audit.get_audit_steps().run_step()


@job_of(Duty.DISKS)
def measure_disks() -> None:
    """Record the free space of the disks."""
    with _failing_as("disks_not_measured", *_UNAVAILABLE):
        disks.measure_disks()


@job_of(Duty.RETENTION)
def retain() -> None:
    """Delete expired blocks, incidents and verdicts. The blocks come first, because that step checks the clock."""
    _require(storage.get_storage_maintenance().prepare_retention())
    retention.retain()
    incidents.delete_expired()
    release_watch.delete_expired()


@job_of(Duty.RELEASE_MESSAGES)
def announce_releases() -> None:
    """Send messages about new releases to the operator's webhook."""
    _require(release_watch.notify_releases(get_verdicts()))


@job_of(Duty.WEEKLY_REPORT)
def send_weekly_reports() -> None:
    """Send last week's reports to the operator's webhook, unless they were sent already."""
    _require(reports.send_weekly(unix_ms()))


def maintain_ingester(flush: bool) -> None:
    """Trigger a maintenance cycle of this ingester, and wait for it. Raises like :func:`ingest.jobs.runs.run_task`.

    This is no declared job. The cycle runs on the ingester's own thread, because uploads must also go on without Redis
    and beat, and the ingester reports that duty itself.
    """
    cycle = get_ingester().maintenance.wake(flush)
    _get_clock_watch().poll()
    processes.get_write_times().note({})  # retry write times that the last commit could not store in Redis
    if not _get_maintenance_waiters().run(cycle.result):
        raise Ignore
    if not cycle.result():
        raise JobFailedError("Maintenance did not succeed. See the ingester's log.")


def check_storage() -> None:
    """Check the database against the bucket now.

    Every worker needs the result, so this is not a periodic job: each task reaches only one worker.
    """
    _get_storage_thread().wake()


def _require(has_succeeded: bool) -> None:
    """Fail the job after a step that has logged its own error."""
    if not has_succeeded:
        raise JobFailedError


@contextmanager
def _failing_as(event: str, *expected: type[Exception]) -> Iterator[None]:
    """Log an expected error of the ``with`` block as ``event``, without a traceback, and fail the job."""
    try:
        yield
    except expected as error:
        log.warning(event, error=str(error))
        raise JobFailedError from error


def _check_storage() -> float:
    """Check the storage. Return the seconds until the next check, unless a tick comes first."""
    maintenance = storage.get_storage_maintenance()
    needs_repair = maintenance.check()
    if maintenance.is_consistent:
        compaction.resume()
    return RECHECK_SECONDS if needs_repair else CHECK_SECONDS


@singleton
def _get_maintenance_waiters() -> CoalescingRunner:
    """Return the runner that limits how many tasks wait for a maintenance cycle, in case that cycle hangs."""
    return CoalescingRunner()


@singleton
def _get_clock_watch() -> ClockWatch:
    return ClockWatch(processes.get_redis())


@singleton
def _get_storage_thread() -> PollingThread:
    thread = PollingThread("storage", _check_storage, CHECK_SECONDS)
    thread.start(after_seconds=CHECK_SECONDS)
    return thread


@singleton
def _get_analysis_throttle() -> OverloadThrottle:
    return new_throttle(checks.interval_ms() / 1000)
