"""Wires up retention."""

import time
from collections.abc import Callable, Sequence

from django.conf import settings

from ingest.adapters.catalogue.identity_records import record_change_or_defer, upload_bucket
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollupRetention
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.database import database
from ingest.maintenance.compaction.rollups import calls_key, rollups_folder
from ingest.maintenance.retention.service import (
    Retention,
    RetentionCatalogue,
    RetentionDatabaseError,
)
from ingest.storage.block.meta import metrics_folder
from ingest.storage.files.fs import escape_component
from ingest.wiring.singleton import singleton


@singleton
def get_retention() -> Retention:
    """Return the retention service for profile blocks."""
    return _retention(OrmRetention(), escape_component, calls_key)


@singleton
def get_rollup_retention() -> Retention:
    """Return the retention service for roll-ups."""
    return _retention(OrmRollupRetention(), rollups_folder)


@singleton
def get_metric_retention() -> Retention:
    """Return the retention service for metric blocks."""
    return _retention(OrmMetricRetention(), metrics_folder)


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
        before_deleting=_record_deletion,
    )


def _record_deletion(folders: Sequence[str]) -> None:
    """A bucket that rejects the record does not stop retention, because only retention can free its space."""
    with database(RetentionDatabaseError):
        record_change_or_defer(upload_bucket(), folders)


def uptime_ns() -> int:
    """Return the time on a clock that cannot be set, and that also runs while the machine is suspended."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
