"""The composition root of periodic rounds."""

from __future__ import annotations

import time

from django.conf import settings

from ingest.adapters.clocks import ClockWatch
from ingest.administration.rounds import OwnThread, Rounds
from ingest.wiring import (
    attention,
    catalogue,
    compaction,
    debuginfo,
    own_metrics,
    processes,
    queues,
    release_watch,
    reports,
    retention,
    rules,
)
from ingest.wiring.once import once

#: Time between two looks of a worker at everything in the bucket.
MEND_SECONDS = 3600.0


def watch_clock() -> None:
    """Log a warning when the clock of this process differs from that of Redis."""
    once("clock_watch", lambda: ClockWatch(processes.get_redis())).look()


def tick() -> None:
    """Have every ingester of the ring do its periodic work, and see to the queues of those that left it."""
    once("ticks", lambda: Rounds(settings.INGEST.tick_seconds, time.monotonic)).run(_tick)


def retain() -> None:
    """Mark and delete blocks that are older than their tenants keep them."""
    once("retentions", lambda: Rounds(settings.INGEST.retention_interval_seconds, time.monotonic)).run(retention.retain)


def mend() -> None:
    """Compare bucket and catalogue, at the start of a worker and then every hour."""
    once("mendings", lambda: Rounds(MEND_SECONDS, time.monotonic)).run(catalogue.mend)


def compact() -> None:
    """Plan which blocks are merged, and send jobs to workers."""
    once("compactions", lambda: Rounds(settings.INGEST.compaction_interval_seconds, time.monotonic)).run(
        compaction.plan
    )


def watch_releases() -> None:
    """Send messages about new releases, and the report of each week, to the operator's webhook."""
    once("report_rounds", lambda: OwnThread("reports", _send_reports)).start_round()
    once("release_watches", lambda: Rounds(settings.INGEST.compaction_interval_seconds, time.monotonic)).run(
        release_watch.look
    )


def evaluate_rules() -> None:
    """Evaluate the rules that are due, and tell of alerts."""
    rules.repeat_alerts()
    once("rule_rounds", lambda: OwnThread("rules", rules.evaluate_due)).start_round()


def judge_attention() -> None:
    """Look for what needs attention in the profiles of tenants."""
    once("attention_rounds", lambda: OwnThread("attention", attention.judge)).start_round()


def _send_reports() -> None:
    reports.send_weekly(time.time_ns() // 1_000_000)


def _tick() -> None:
    watch_clock()
    processes.request_maintenance(flush=False)
    queues.reroute_orphans()
    queues.note_tick()
    compaction.resume()
    debuginfo.fetch_wanted()
    own_metrics.store_own_metrics()
