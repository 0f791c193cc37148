"""Entry points of the periodic tasks."""

from __future__ import annotations

import time
from functools import partial

import structlog
from django.conf import settings

from ingest.adapters.cluster.outcome_buckets import is_shedding_pushes
from ingest.adapters.redis.clocks import ClockWatch
from ingest.maintenance.sums.service import GRACE_MS
from ingest.operations.periodic import BackgroundRunner, OverloadThrottle, PeriodicRunner
from ingest.querier.types import UnavailableError
from ingest.storage.files.errors import BucketError
from ingest.wiring import (
    catalogue,
    checks,
    compaction,
    debuginfo,
    incidents,
    own_metrics,
    processes,
    queues,
    release_watch,
    reports,
    retention,
    rules,
)
from ingest.wiring.calls import get_verdicts
from ingest.wiring.once import once

log = structlog.get_logger(__name__)

#: Interval between a worker's full scans of the bucket.
REPAIR_SECONDS = 3600.0
#: Check interval while the bucket is missing or blocks are damaged, so that the health status reflects a repair
#: quickly.
RECHECK_SECONDS = 2.0
#: Longest interval between a worker's checks. Each tick reaches only one worker, but all must notice a rollback.
CHECK_SECONDS = 30.0
#: During an overload, analysis and compaction run once in this many of their intervals. Checks count as stopped only
#: after five.
OVERLOAD_INTERVALS = 3


def watch_clock() -> None:
    """Log a warning when this process's clock differs from the Redis clock."""
    once("clock_watch", lambda: ClockWatch(processes.get_redis())).poll()


def tick() -> None:
    """Handle one scheduler tick: trigger maintenance on every ingester, reroute orphaned queues, and run other periodic
    work.
    """
    once("ticks", lambda: PeriodicRunner(settings.INGEST.tick_seconds, time.monotonic)).run(_tick)


def check_storage() -> None:
    """Check the database against the bucket. Runs in a separate thread, because the bucket may hang."""
    once("storage_rounds", lambda: BackgroundRunner("storage", _check_storage)).start_round()


def retain() -> None:
    """Mark and delete blocks that are older than their tenants' retention periods, unless there is a mismatch."""
    once("retentions", lambda: PeriodicRunner(settings.INGEST.retention_interval_seconds, time.monotonic)).run(_retain)


def repair_catalogue() -> None:
    """Compare the bucket with the catalogue, at the start of a worker and then every hour."""
    compare = catalogue.get_storage_maintenance().compare_with_catalogue
    once("mendings", lambda: PeriodicRunner(REPAIR_SECONDS, time.monotonic)).run(compare)


def compact() -> None:
    """Plan compactions, send the jobs to workers, and update the sums, unless there is a mismatch."""
    interval_seconds = settings.INGEST.compaction_interval_seconds
    if catalogue.get_storage_maintenance().is_consistent and _admit("compaction", interval_seconds):
        once("compactions", lambda: PeriodicRunner(interval_seconds, time.monotonic)).run(compaction.plan)
        once("sum_rounds", lambda: BackgroundRunner("sums", _update_sums)).start_round()


def watch_releases() -> None:
    """Send notifications of new releases and the weekly report to the operator's webhook."""
    once("report_rounds", lambda: BackgroundRunner("reports", _send_reports)).start_round()
    once("release_watches", lambda: PeriodicRunner(settings.INGEST.compaction_interval_seconds, time.monotonic)).run(
        once("release_rounds", lambda: BackgroundRunner("releases", _notify_releases)).start_round
    )


def evaluate_rules() -> None:
    """Evaluate the rules that are due, and send alert notifications."""
    rules.repeat_alerts()
    once("rule_rounds", lambda: BackgroundRunner("rules", rules.evaluate_due)).start_round()


def judge_findings() -> None:
    """Analyse the tenants' profiles for findings to show on the home page."""
    checks.start_round(with_analysis=_admit("analysis", checks.interval_ms() / 1000))


def _admit(work: str, interval_seconds: float) -> bool:
    """Return whether some periodic work should run now, or leave the CPU to pushes."""

    def build() -> OverloadThrottle:
        is_overloaded = partial(is_shedding_pushes, processes.get_redis())
        return OverloadThrottle(OVERLOAD_INTERVALS * interval_seconds, is_overloaded, time.monotonic)

    return once(f"{work}_throttle", build).admit()


def _update_sums() -> float | None:
    """Return the seconds until the next run, which deletes the replaced files and goes on with a backlog."""
    if not catalogue.get_storage_maintenance().is_consistent:
        return None
    maintenance = compaction.get_sum_maintenance()
    try:
        once("sum_orphans", lambda: PeriodicRunner(2 * REPAIR_SECONDS, time.monotonic)).run(maintenance.delete_orphans)
        return GRACE_MS / 1000 if maintenance.run() else None
    except (BucketError, UnavailableError) as error:
        log.warning("sums_not_planned", problem=str(error))
        return None


def _notify_releases() -> None:
    release_watch.notify_releases(get_verdicts())


def _send_reports() -> None:
    reports.send_weekly(time.time_ns() // 1_000_000)


def _retain() -> None:
    """Incidents and verdicts expire only after a run over the blocks, which has checked the clock."""
    if catalogue.get_storage_maintenance().prepare_retention() and retention.retain() is not None:
        incidents.delete_expired()
        release_watch.delete_expired()


def _check_storage() -> float:
    """Check the storage. Return the seconds until the next check, unless a tick comes first."""
    maintenance = catalogue.get_storage_maintenance()
    needs_repair = maintenance.check()
    if maintenance.is_consistent:
        compaction.resume()
    return RECHECK_SECONDS if needs_repair else CHECK_SECONDS


def _tick() -> None:
    watch_clock()
    processes.request_maintenance(flush=False)
    queues.reroute_orphans()
    queues.note_tick()
    check_storage()
    debuginfo.fetch_wanted()
    own_metrics.store_own_metrics()
