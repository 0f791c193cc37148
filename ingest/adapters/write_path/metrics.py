"""Prometheus metrics of ingesters and workers.

The exposition sums counters over all processes. Gauges report the latest value, and ingester gauges are labelled with
the ingester's name.
"""

import math
from collections.abc import Sequence
from functools import cache

from prometheus_client import Counter, Gauge

from ingest.adapters.read_path.workers import ReadOutcome
from ingest.distributor.reroute import QueueOutcome
from ingest.ingester.service import IngesterStatus
from ingest.maintenance.compaction.plan import JobState
from ingest.maintenance.compaction.ports import StoredJob
from ingest.maintenance.compaction.worker import JobResult
from ingest.maintenance.retention.service import RetentionResult
from ingest.operations.disk_forecast import DiskForecast
from ingest.profiles.record.acks import AckCode
from ingest.storage.block.shipper import UploadStats

_RECORDS = Counter("phlare_ingester_records", "Push records processed, by result.", ["ingester", "answer"])
_COMMITS = Counter("phlare_ingester_commits", "Flushes of the write-ahead log.", ["ingester"])
_OBJECTS = Counter("phlare_uploaded_objects", "Objects uploaded to the bucket.")
_BYTES = Counter("phlare_uploaded_bytes", "Bytes uploaded to the bucket.")
_BLOCKS = Counter("phlare_uploaded_blocks", "Blocks uploaded to the bucket.")
_REROUTED = Counter(
    "phlare_rerouted", "Messages processed from the queues of removed ingesters, by outcome.", ["outcome"]
)
_HINTS_SENT = Counter(
    "phlare_hints_sent", "Messages queued for an ingester that is unavailable or behind.", ["ingester"]
)
_HINTS_SKIPPED = Counter(
    "phlare_hints_skipped", "Messages that were not delivered to an ingester, by cause.", ["ingester", "cause"]
)
_RETENTION = Counter(
    "phlare_retention_blocks",
    "Expired blocks processed by retention, by outcome.",
    ["outcome"],
)
_RETENTION_BYTES = Counter("phlare_retention_deleted_bytes", "Bytes of blocks that retention deleted from the bucket.")
_RETENTION_SUCCESS = Gauge(
    "phlare_retention_last_success_timestamp_seconds",
    "Time of the last retention run without a failure.",
    multiprocess_mode="mostrecent",
)
_COMPACTION = Counter("phlare_compaction_jobs", "Compaction jobs, by result.", ["outcome"])
_COMPACTION_BYTES = Counter(
    "phlare_compaction_bytes", "Bytes of the source and output blocks of compaction jobs.", ["blocks"]
)
_COMPACTION_LEFT = Gauge(
    "phlare_compaction_jobs_left", "Pending compaction jobs, by state.", ["state"], multiprocess_mode="mostrecent"
)
_READS = Counter("phlare_bucket_reads", "Requests for blocks in the bucket, by result.", ["outcome"])
_MESSAGES = Counter(
    "phlare_receiver_messages", "Alert and release notifications sent to receivers, by result.", ["receiver", "outcome"]
)
_RULE_DELAY = Gauge(
    "phlare_rules_delay_seconds",
    "Time for which the oldest rule group that is waiting or running has been due.",
    multiprocess_mode="mostrecent",
)
_DISK_FREE = Gauge(
    "phlare_disk_free_bytes",
    "Free space of an ingester's disk or of a local bucket, without what must stay free.",
    ["disk"],
    multiprocess_mode="mostrecent",
)
_DISK_GROWTH = Gauge(
    "phlare_disk_growth_bytes_per_day", "Loss of free space in the last day.", ["disk"], multiprocess_mode="mostrecent"
)
#: The gauges of disks that this process has set.
_shown_disks: set[tuple[Gauge, str]] = set()
_GAUGES = {
    field: Gauge(f"phlare_ingester_{field}", text, ["ingester"], multiprocess_mode="mostrecent")
    for field, text in {
        "heads": "Open heads.",
        "sealed_heads": "Heads that are waiting to be written as blocks.",
        "late_heads": "Open and sealed heads that hold out-of-order profiles.",
        "head_bytes": "Memory used by all heads.",
        "head_profiles": "Profiles in all heads.",
        "head_series": "Series in all heads.",
        "wal_bytes": "Bytes of the write-ahead log on disk.",
        "wal_segments": "Segments of the write-ahead log.",
        "wbl_bytes": "Bytes of the write-behind log of out-of-order profiles on disk.",
        "wbl_segments": "Segments of the write-behind log.",
        "replayed_bytes": "Bytes of the write-ahead log replayed since the ingester started.",
        "replay_total_bytes": "Bytes of the write-ahead log that had to be replayed when the ingester started.",
        "local_blocks": "Blocks on the ingester's disk.",
        "damaged_blocks": "Unreadable blocks that are quarantined on the ingester's disk.",
        "quarantine_bytes": "Bytes of quarantined blocks and WAL ranges.",
        "write_stall_seconds": "Time for which writes have been waiting without any being finished.",
        "read_only": "1 while the ingester rejects writes because the disk is nearly full.",
    }.items()
}
_READY = Gauge("phlare_ingester_ready", "1 while the ingester is ready.", ["ingester"], multiprocess_mode="mostrecent")


#: Cached, so that each flush skips the library's label validation.
_commits = cache(_COMMITS.labels)


@cache
def _records(ingester: str, code: int) -> Counter:
    return _RECORDS.labels(ingester, AckCode.from_wire(code).name.lower())


def count_commit(ingester: str, codes: list[bytes]) -> None:
    """Count one WAL flush and the result of each record in it."""
    _commits(ingester).inc()
    joined = b"".join(codes)
    for code in set(joined):
        _records(ingester, code).inc(joined.count(code))


def count_shipped(shipped: UploadStats) -> None:
    """Count one uploaded block with its objects and bytes."""
    _OBJECTS.inc(shipped.objects_put)
    _BYTES.inc(shipped.bytes_put)
    _BLOCKS.inc()


def count_rerouted(done: QueueOutcome) -> None:
    """Count the results of rerouting a queue."""
    for outcome in ("messages", "records", "refused", "gone", "damaged"):
        _REROUTED.labels(outcome).inc(getattr(done, outcome))


def count_retention(done: RetentionResult, now_seconds: float) -> None:
    """Count the results of a retention run."""
    for outcome in ("marked", "unmarked", "deleted", "failed"):
        _RETENTION.labels(outcome).inc(getattr(done, outcome))
    _RETENTION_BYTES.inc(done.deleted_bytes)
    if not done.failed:
        _RETENTION_SUCCESS.set(now_seconds)


def show_disks(forecasts: Sequence[DiskForecast]) -> None:
    """Set the gauges of the disks. A shared gauge cannot be removed, so one that is no longer known becomes NaN."""
    values: dict[tuple[Gauge, str], float] = dict.fromkeys(_shown_disks, math.nan)
    for disk in forecasts:
        values[_DISK_FREE, disk.name] = disk.free_bytes
        if disk.growth_bytes_per_day is not None:
            values[_DISK_GROWTH, disk.name] = disk.growth_bytes_per_day
    for (gauge, name), value in values.items():
        gauge.labels(name).set(value)
    _shown_disks.update(values)


def count_compaction(done: JobResult) -> None:
    """Count the result of a compaction job."""
    _COMPACTION.labels(done.outcome).inc()
    if done.blocks:
        _COMPACTION_BYTES.labels("merged").inc(done.claim.size_bytes)
        _COMPACTION_BYTES.labels("written").inc(done.size_bytes)


def count_read(outcome: ReadOutcome) -> None:
    """Count the result of a request to a block worker."""
    _READS.labels(outcome.value).inc()


def show_rule_delay(seconds: float) -> None:
    """Set the gauge for the rule evaluation delay."""
    _RULE_DELAY.set(seconds)


def show_compaction(jobs: Sequence[StoredJob]) -> None:
    """Set the gauges for pending compaction jobs."""
    for state in JobState:
        _COMPACTION_LEFT.labels(state.value).set(sum(job.state is state for job in jobs))


def count_hint(ingester: str, skipped: str = "") -> None:
    """Count a hint (a write queued for an unavailable ingester). If the hint was not sent, `skipped` gives
    the cause.
    """
    if skipped:
        _HINTS_SKIPPED.labels(ingester, skipped).inc()
    else:
        _HINTS_SENT.labels(ingester).inc()


def show_status(status: IngesterStatus) -> None:
    """Set the gauges of one ingester."""
    _READY.labels(status.instance).set(not status.why_not_ready)
    for field, gauge in _GAUGES.items():
        gauge.labels(status.instance).set(float(getattr(status, field)))


def count_message(receiver: str, outcome: str) -> None:
    """Count a notification about alerts or releases."""
    _MESSAGES.labels(receiver, outcome).inc()
