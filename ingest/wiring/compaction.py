"""Wires up compaction: the planners, and the compactors that run jobs on general workers."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import redis
import structlog
from django.conf import settings
from ulid import ULID

from ingest.adapters.catalogue.identity_records import record_change, upload_bucket
from ingest.adapters.catalogue.orm_compaction import LEASE_SECONDS, OrmCompaction, OrmMetricCompaction
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollups
from ingest.adapters.catalogue.orm_sums import OrmSums
from ingest.adapters.db.database import database
from ingest.adapters.read_path.block_cache import claim_folder
from ingest.adapters.redis.keys import GENERAL_QUEUE
from ingest.adapters.redis.task_publisher import send_task
from ingest.adapters.write_path.metrics import count_compaction, show_compaction
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.maintenance.compaction.plan import PlanLimits
from ingest.maintenance.compaction.planner import Planner
from ingest.maintenance.compaction.ports import CompactionDatabaseError, Merger
from ingest.maintenance.compaction.rollups import RollupBuilder
from ingest.maintenance.compaction.worker import Compactor, DiskFullError, JobResult, Scratch
from ingest.maintenance.sums.service import SumMaintenance
from ingest.maintenance.sums.turns import CompactionTurns
from ingest.storage.files.errors import BucketError
from ingest.storage.merge.bounds import BOUNDS, bounds_within
from ingest.storage.merge.compact import compact
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics.series_list import listed_metrics
from ingest.wiring import processes
from ingest.wiring.once import once

log = structlog.get_logger(__name__)

JOB_TASK = "ingest.compact_job"
#: Maximum number of new jobs per tenant and planning run.
_JOBS_A_ROUND = 50


def get_merger() -> Merger:
    bounds = bounds_within(settings.INGEST.compaction_memory_bytes)
    return once("merger", lambda: BlockMerger(_new_ulid, OrmRetention().limits, partial(compact, bounds=bounds)))


def get_plannings() -> Sequence[Planner]:
    """Return the compaction planners for profile blocks and for metric blocks."""
    config = settings.INGEST
    bounds = PlanLimits(round(config.upload_seconds * 1e9), config.compaction_job_bytes, _JOBS_A_ROUND)
    return [Planner(jobs, bounds, config.compaction_jobs) for jobs in (OrmCompaction(), OrmMetricCompaction())]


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
        lambda tenant: (*config.rollup_labels, "release", OrmRetention().limits(tenant).release_label),
        _new_ulid,
        round(config.upload_seconds * 1e9),
        adds_hours=config.compaction_enabled,
    )


@contextmanager
def _sum_scratch() -> Iterator[Path]:
    with once("compaction_turns", CompactionTurns).update():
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


def _run(job: int) -> JobResult | None:
    """Run a job. Return None if it cannot be claimed."""
    with once("compaction_turns", CompactionTurns).job():
        for compactor in get_compactors():
            if (done := compactor.run(job)) is not None:
                _record_job()
                return done
    return None


def _record_job() -> None:
    """If this fails, retention still advances the sequence number before it deletes the job's sources."""
    try:
        with database(CompactionDatabaseError):
            record_change(upload_bucket())
    except (BucketError, CompactionDatabaseError) as error:
        log.warning("bucket_metadata_not_written", error=str(error))


def _due() -> Sequence[int]:
    """Plan jobs for all tenants, and return the ids of the jobs to run next."""
    return [job for planning in get_plannings() for job in planning.round()]


def plan() -> None:
    """Plan jobs for all tenants and send them to workers. Database errors are logged."""
    if not settings.INGEST.compaction_enabled:
        return
    try:
        _send(_due())
        show_compaction(OrmCompaction().jobs())
    except CompactionDatabaseError as error:
        log.warning("compaction_not_planned", problem=str(error))


def resume() -> None:
    """Resend jobs whose worker died. Database errors are logged."""
    if not settings.INGEST.compaction_enabled:
        return
    try:
        _send(get_plannings()[0].resume())
    except CompactionDatabaseError as error:
        log.warning("compaction_not_resumed", problem=str(error))


def carry_out(job: int) -> None:
    """Run a compaction job, then dispatch the next job. Database errors are logged."""
    try:
        _note(_run(job))
        if settings.INGEST.compaction_enabled:
            _send(get_plannings()[0].next())
    except CompactionDatabaseError as error:  # the lease expires, and the job is retried
        log.warning("compaction_job_left", job=job, problem=str(error))


def carry_out_all() -> Iterator[JobResult]:
    """Plan and run jobs in this process until no unclaimed job is due. Raises CompactionDatabaseError."""
    while jobs := _due():
        for job in jobs:
            done = _run(job)
            _note(done)
            if done is not None:
                yield done


def _note(done: JobResult | None) -> None:
    if done is None:
        return
    count_compaction(done)
    claim = done.claim
    write = log.info if done.outcome in ("done", "void") else log.error
    write(
        "compaction_job",
        job=claim.job,
        tenant=claim.tenant,
        level=claim.level,
        outcome=done.outcome,
        reason=done.reason,
        sources=len(claim.sources),
        source_bytes=claim.size_bytes,
        blocks=done.blocks,
        bytes=done.size_bytes,
    )


def _send(jobs: Sequence[int]) -> None:
    """Send jobs to the workers. Lost messages are resent later."""
    try:
        for job in jobs:
            send_task(processes.get_redis(), JOB_TASK, [job], GENERAL_QUEUE)
    except redis.RedisError as error:
        log.warning("compaction_not_sent", problem=str(error))
