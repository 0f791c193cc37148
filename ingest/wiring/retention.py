"""Wires up retention. A Redis lock allows one run at a time across all workers."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import asdict

import redis
import structlog
from django.conf import settings

from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollupRetention
from ingest.adapters.catalogue.overdue_data import save_overdue
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.redis.keys import RETENTION_KEY
from ingest.adapters.write_path.metrics import count_retention
from ingest.maintenance.compaction.rollups import calls_key, rollups_folder
from ingest.maintenance.retention.service import (
    ClockSkewError,
    Retention,
    RetentionCatalogue,
    RetentionDatabaseError,
    RetentionResult,
)
from ingest.storage.block.meta import metrics_folder
from ingest.storage.files.fs import escape_component
from ingest.time_units import NS_PER_HOUR
from ingest.wiring import processes
from ingest.wiring.once import once

log = structlog.get_logger(__name__)

#: Time limit of one retention run over profile blocks.
ROUND_SECONDS = 20.0
#: Time limit for roll-ups and for metric blocks, of which there are only a few per day.
ROLLUP_SECONDS = 5.0
#: TTL of the lock, in case the lock's process is killed. A run that takes longer, for example because the bucket hangs,
#: may overlap with another run. Such an overlap is harmless.
LOCK_SECONDS = 30.0
#: How long a block may wait for its compaction, once that is due, before the health status reports its expired data.
COMPACTION_SECONDS = 1800.0


def get_retention() -> Retention:
    """Return the retention service for profile blocks."""
    return once("retention", lambda: _retention(OrmRetention(), escape_component, calls_key))


def get_rollup_retention() -> Retention:
    """Return the retention service for roll-ups."""
    return once("rollup_retention", lambda: _retention(OrmRollupRetention(), rollups_folder))


def get_metric_retention() -> Retention:
    """Return the retention service for metric blocks."""
    return once("metric_retention", lambda: _retention(OrmMetricRetention(), metrics_folder))


def _retention(
    records: RetentionCatalogue, folder_of: Callable[[str], str], derived_key: Callable[[str, str], str] | None = None
) -> Retention:
    config = settings.INGEST
    return Retention(
        records,
        blocks_bucket(),
        held_ns=round(config.held_seconds * 1e9),
        delay_ns=round(config.retention_delay_seconds * 1e9),
        wall_ns=time.time_ns,
        grace_ns=round(max(config.compaction_grace_seconds, config.longest_query_seconds) * 1e9),
        folder_of=folder_of,
        uptime_ns=uptime_ns,
        derived_key=derived_key,
    )


def uptime_ns() -> int:
    """Return the time on a clock that cannot be set, and that also runs while the machine is suspended."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def retain() -> RetentionResult | None:
    """Run retention and return the result. Return None if another run is active or an error occurs. Errors
    are logged.
    """
    lock = processes.get_redis().lock(RETENTION_KEY, timeout=LOCK_SECONDS, blocking=False)
    try:
        if not lock.acquire():
            return None
    except redis.RedisError as error:
        log.warning("retention_not_run", problem=f"Redis cannot be reached: {error}")
        return None
    try:
        return _round()
    finally:
        try:
            lock.release()
        except redis.RedisError:  # the lock has already expired, or Redis is down and the lock will expire
            log.warning("retention_lock_not_released")


def _round() -> RetentionResult | None:
    try:
        done = get_retention().round(round(ROUND_SECONDS * 1e9))
        rollups = get_rollup_retention().round(round(ROLLUP_SECONDS * 1e9))
        metrics = get_metric_retention().round(round(ROLLUP_SECONDS * 1e9))
        _report([*done.problems, *rollups.problems, *metrics.problems, *_awaiting_rules()])
    except (RetentionDatabaseError, ClockSkewError) as error:
        log.error("retention_not_run", problem=str(error))
        if isinstance(error, ClockSkewError):  # the database has a health check of its own
            _report([f"Retention is paused: {error}"])
        return None
    count_retention(done, time.time())
    if done != RetentionResult():
        log.info("retention_round", **asdict(done))
    if rollups != RetentionResult():
        log.info("rollup_retention_round", **asdict(rollups))
    if metrics != RetentionResult():
        log.info("metric_retention_round", **asdict(metrics))
    return done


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
    """Pass the problems to the health status. They outlast a few missed runs."""
    config = settings.INGEST
    ttl_seconds = 3 * (config.retention_interval_seconds + config.tick_seconds + LOCK_SECONDS)
    try:
        save_overdue(processes.get_redis(), problems, ttl_seconds)
    except redis.RedisError as error:
        log.warning("retention_not_reported", problem=str(error))
