"""Wires up compaction: the planners, and the compactors that run jobs on general workers."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from django.conf import settings
from ulid import ULID

from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.catalogue.orm_compaction import LEASE_SECONDS, OrmCompaction, OrmMetricCompaction
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollups
from ingest.adapters.catalogue.orm_sums import OrmSums
from ingest.adapters.catalogue.planning_scope import PlanningScope
from ingest.adapters.read_path.block_cache import claim_folder
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.maintenance.compaction.plan import PlanLimits
from ingest.maintenance.compaction.planner import Planner
from ingest.maintenance.compaction.ports import Merger
from ingest.maintenance.compaction.rollups import RollupBuilder
from ingest.maintenance.compaction.worker import Compactor, DiskFullError, Scratch
from ingest.maintenance.sums.service import SumMaintenance
from ingest.maintenance.sums.turns import CompactionTurns
from ingest.storage.merge.bounds import BOUNDS, bounds_within
from ingest.storage.merge.compact import compact
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics.series_list import listed_metrics
from ingest.wiring.singleton import singleton
from phlareweb.common.time_units import ALL_DAYS

#: Maximum number of new jobs per tenant and planning run.
_JOBS_PER_RUN = 50


@singleton
def get_merger() -> Merger:
    bounds = bounds_within(settings.INGEST.compaction_memory_bytes)
    return BlockMerger(_new_ulid, OrmRetention().limits, partial(compact, bounds=bounds))


@singleton
def get_compaction_scope() -> PlanningScope:
    return PlanningScope()


@singleton
def get_sums_scope() -> PlanningScope:
    return PlanningScope()


def get_plannings(scope: Sequence[range] = (ALL_DAYS,)) -> Sequence[Planner]:
    """Return the compaction planners for the profile blocks of some days, and for metric blocks."""
    config = settings.INGEST
    bounds = PlanLimits(round(config.upload_seconds * 1e9), config.compaction_job_bytes, _JOBS_PER_RUN)
    return [Planner(jobs, bounds, config.compaction_jobs) for jobs in (OrmCompaction(scope), OrmMetricCompaction())]


def get_compactors() -> Sequence[Compactor]:
    """Return the compactors for profile blocks and for metric blocks."""
    config = settings.INGEST
    scratch = Scratch(config.data_dir / "compaction", config.min_free_disk_bytes)
    rollups = RollupBuilder(OrmRollups(), upload_bucket(), config.rollup_labels)
    metrics = BlockMerger(_new_ulid, OrmMetricRetention().limits, compact_metrics)
    return (
        Compactor(OrmCompaction(), upload_bucket(), get_merger(), scratch, LEASE_SECONDS / 5, rollups.make),
        Compactor(
            OrmMetricCompaction(), upload_bucket(), metrics, scratch, LEASE_SECONDS / 5, series_of=listed_metrics
        ),
    )


def get_sum_maintenance() -> SumMaintenance:
    """Return the service that keeps the sum blocks up to date."""
    config = settings.INGEST
    return SumMaintenance(
        OrmSums(),
        upload_bucket(),
        _sum_scratch,
        lambda tenant: (*config.rollup_labels, "release", _release_label_of(tenant)),
        _release_label_of,
        _new_ulid,
        round(config.upload_seconds * 1e9),
        adds_hours=config.compaction_enabled,
    )


def _release_label_of(tenant: str) -> str:
    return OrmRetention().limits(tenant).release_label


@singleton
def get_compaction_turns() -> CompactionTurns:
    """Return the lock that lets compaction jobs and updates of sums take turns."""
    return CompactionTurns()


@contextmanager
def _sum_scratch() -> Iterator[Path]:
    with get_compaction_turns().update():
        lock, folder = claim_folder(settings.INGEST.data_dir / "summing")
        try:
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            if shutil.disk_usage(folder).free < settings.INGEST.min_free_disk_bytes + BOUNDS.output_bytes:
                raise DiskFullError(f"{folder} has too little free space")
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)
            lock.release()


def _new_ulid() -> str:
    return str(ULID())
