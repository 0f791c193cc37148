"""The composition root of compaction: what plans merges of blocks, and what carries them out on a general worker."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

import redis
import structlog
from django.conf import settings
from ulid import ULID

from ingest.adapters.catalogue.orm_compaction import LEASE_SECONDS, OrmCompaction, OrmMetricCompaction
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollups
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.redis.celery_messages import task_message
from ingest.adapters.redis.keys import GENERAL_QUEUE
from ingest.adapters.write_path.metrics import count_compaction, show_compaction
from ingest.compaction.merger import BlockMerger
from ingest.compaction.plan import PlanLimits
from ingest.compaction.planner import Planner
from ingest.compaction.ports import CompactionDatabaseError, Merger
from ingest.compaction.rollups import RollupBuilder
from ingest.compaction.worker import Compactor, JobResult, Scratch
from ingest.storage.merge.bounds import bounds_within
from ingest.storage.merge.compact import compact
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics.series_list import listed_metrics
from ingest.wiring import processes
from ingest.wiring.once import once

log = structlog.get_logger(__name__)

JOB_TASK = "ingest.compact_job"
#: Most new jobs of a tenant in one round.
_JOBS_A_ROUND = 50


def get_merger() -> Merger:
    """Return the merger of blocks."""
    bounds = bounds_within(settings.INGEST.compaction_memory_bytes)
    return once("merger", lambda: BlockMerger(_new_ulid, OrmRetention().limits, partial(compact, bounds=bounds)))


def get_plannings() -> Sequence[Planner]:
    """Return the planners of merges, for blocks of profiles and of metrics."""
    config = settings.INGEST
    bounds = PlanLimits(round(config.upload_seconds * 1e9), config.compaction_job_bytes, _JOBS_A_ROUND)
    return [Planner(jobs, bounds, config.compaction_jobs) for jobs in (OrmCompaction(), OrmMetricCompaction())]


def get_compactors() -> Sequence[Compactor]:
    """Return the workers of merges, one for each kind of block."""
    config = settings.INGEST
    scratch = Scratch(config.data_dir / "compaction", config.min_free_disk_bytes)
    rollups = RollupBuilder(OrmRollups(), blocks_bucket(), config.rollup_labels)
    metrics = BlockMerger(_new_ulid, OrmMetricRetention().limits, compact_metrics)
    return (
        Compactor(OrmCompaction(), blocks_bucket(), get_merger(), scratch, LEASE_SECONDS / 5, rollups.make),
        Compactor(
            OrmMetricCompaction(), blocks_bucket(), metrics, scratch, LEASE_SECONDS / 5, series_of=listed_metrics
        ),
    )


def _new_ulid() -> str:
    return str(ULID())


def _run(job: int) -> JobResult | None:
    """Carry out a job; None if it is not to be had."""
    return next((done for compactor in get_compactors() if (done := compactor.run(job)) is not None), None)


def _due() -> Sequence[int]:
    """Plan for all tenants and return the jobs whose turn it is."""
    return [job for planning in get_plannings() for job in planning.round()]


def plan() -> None:
    """Plan for all tenants and send jobs to workers. What is in the way is logged."""
    if not settings.INGEST.compaction_enabled:
        return
    try:
        _send(_due())
        show_compaction(OrmCompaction().jobs())
    except CompactionDatabaseError as error:
        log.warning("compaction_not_planned", problem=str(error))


def resume() -> None:
    """Send jobs again whose worker ended. What is in the way is logged."""
    if not settings.INGEST.compaction_enabled:
        return
    try:
        _send(get_plannings()[0].resume())
    except CompactionDatabaseError as error:
        log.warning("compaction_not_resumed", problem=str(error))


def carry_out(job: int) -> None:
    """Carry out a job and send the next one. What is in the way is logged."""
    try:
        _note(_run(job))
        if settings.INGEST.compaction_enabled:
            _send(get_plannings()[0].next())
    except CompactionDatabaseError as error:  # its lease will be over
        log.warning("compaction_job_left", job=job, problem=str(error))


def carry_out_all() -> Iterator[JobResult]:
    """Plan and carry out in this process until nothing is due that no other one has. Raises CompactionDatabaseError."""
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
    """Send jobs to the workers. A message that is lost is sent again later."""
    try:
        for job in jobs:
            processes.get_redis().lpush(GENERAL_QUEUE, task_message(JOB_TASK, [job], GENERAL_QUEUE))
    except redis.RedisError as error:
        log.warning("compaction_not_sent", problem=str(error))
