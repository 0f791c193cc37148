"""Deletes the blocks and roll-ups that are past their retention period."""

import time
from dataclasses import asdict

import redis
import structlog
from django.conf import settings

from ingest.adapters.catalogue.bucket_metadata import write_expired_blocks
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.overdue_data import save_overdue
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.database import database
from ingest.adapters.write_path.metrics import count_retention
from ingest.application.deletions import clear_inboxes
from ingest.clock import unix_ms
from ingest.jobs.runs import JobFailedError
from ingest.maintenance.retention.service import (
    ClockSkewError,
    RetentionDatabaseError,
    RetentionResult,
)
from ingest.querier.types import UnavailableError
from ingest.storage.files.errors import StorageError
from ingest.wiring import processes
from ingest.wiring.pages import get_adhoc_profiles
from ingest.wiring.retention import get_metric_retention, get_retention, get_rollup_retention
from phlareweb.common.time_units import NS_PER_HOUR

log = structlog.get_logger(__name__)

#: Time limit of one retention run over profile blocks.
ROUND_SECONDS = 20.0
#: Time limit for roll-ups and for metric blocks, of which there are only a few per day.
ROLLUP_SECONDS = 5.0
#: How long a block may wait for its compaction, once that is due, before the health status reports its expired data.
COMPACTION_SECONDS = 1800.0


def retain() -> None:
    """Run retention once, within its time limits. Raises JobFailedError."""
    try:
        done = get_retention().round(round(ROUND_SECONDS * 1e9))
        rollups = get_rollup_retention().round(round(ROLLUP_SECONDS * 1e9))
        metrics = get_metric_retention().round(round(ROLLUP_SECONDS * 1e9))
        _report([*done.problems, *rollups.problems, *metrics.problems, *_awaiting_rules(), *_list_expired()])
        _clear_inboxes_and_files()
    except (RetentionDatabaseError, ClockSkewError) as error:
        log.error("retention_not_run", problem=str(error))
        if isinstance(error, ClockSkewError):  # the database has a health check of its own
            _report([f"Retention is paused: {error}"])
        raise JobFailedError from error
    count_retention(done, time.time())
    if done != RetentionResult():
        log.info("retention_round", **asdict(done))
    if rollups != RetentionResult():
        log.info("rollup_retention_round", **asdict(rollups))
    if metrics != RetentionResult():
        log.info("metric_retention_round", **asdict(metrics))


def _list_expired() -> list[str]:
    """Update the bucket's list of hidden blocks, and describe a failure."""
    try:
        with database(RetentionDatabaseError):
            write_expired_blocks(blocks_bucket())
    except StorageError as error:
        return [f"SQL over the bucket may still show expired blocks, because their list cannot be written: {error}"]
    return []


def _clear_inboxes_and_files() -> None:
    try:
        with database(RetentionDatabaseError):
            get_adhoc_profiles().delete_expired()
            clear_inboxes(unix_ms())
    except UnavailableError as error:  # Redis and the database have health checks of their own
        log.warning("inbox_not_cleared", problem=str(error))


def _awaiting_rules() -> list[str]:
    """Describe the blocks with expired data that compaction should have processed by now."""
    config, profiles = settings.INGEST, OrmRetention()
    ended_ns = created_ns = now_ns = profiles.now_ns()
    if config.compaction_enabled:
        created_ns -= round((config.upload_seconds + config.compaction_interval_seconds + COMPACTION_SECONDS) * 1e9)
        ended_ns = created_ns - NS_PER_HOUR
    times_ns = now_ns, ended_ns, created_ns
    return [*profiles.awaiting_rules(*times_ns), *OrmMetricRetention().awaiting_rules(*times_ns)]


def _report(problems: list[str]) -> None:
    """Store the problems for the health status. They expire only after a few missed runs."""
    config = settings.INGEST
    ttl_seconds = 3 * (config.retention_interval_seconds + config.tick_seconds + ROUND_SECONDS + 2 * ROLLUP_SECONDS)
    try:
        save_overdue(processes.get_redis(), problems, ttl_seconds)
    except redis.RedisError as error:
        log.warning("retention_not_reported", problem=str(error))
