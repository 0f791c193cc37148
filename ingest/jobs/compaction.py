"""Plans compaction jobs, sends them to the workers, and runs them."""

from collections.abc import Iterator, Sequence

import redis
import structlog
from django.conf import settings

from ingest.adapters.catalogue.identity_records import record_change_or_defer, upload_bucket
from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.cluster.duty_records import record_success
from ingest.adapters.db.database import database
from ingest.adapters.redis.keys import GENERAL_QUEUE
from ingest.adapters.redis.task_publisher import send_task
from ingest.adapters.write_path.metrics import count_compaction, show_compaction
from ingest.jobs.runs import JobFailedError
from ingest.maintenance.compaction.plan import JobState
from ingest.maintenance.compaction.ports import CompactionDatabaseError
from ingest.maintenance.compaction.worker import JobResult
from ingest.operations.duties import Duty
from ingest.querier.types import UnavailableError
from ingest.wiring import processes
from ingest.wiring.compaction import (
    get_compaction_scope,
    get_compaction_turns,
    get_compactors,
    get_plannings,
    get_sum_maintenance,
    get_sums_scope,
)
from phlareweb.common.time_units import ALL_DAYS

log = structlog.get_logger(__name__)

JOB_TASK = "ingest.compact_job"
_GOOD_OUTCOMES = ("done", "void")


def _run(job: int) -> JobResult | None:
    """Run a job. Return None if it cannot be claimed."""
    with get_compaction_turns().job():
        for compactor in get_compactors():
            if (done := compactor.run(job)) is not None:
                _record_job(done.folders)
                return done
    return None


def _record_job(outputs: Sequence[str]) -> None:
    """Record a finished job in the bucket's identity.

    A failure is harmless: retention advances the sequence number itself before it deletes the job's sources.
    """
    try:
        with database(CompactionDatabaseError):
            record_change_or_defer(upload_bucket(), outputs)
    except CompactionDatabaseError as error:
        log.warning("bucket_metadata_not_written", error=str(error))


def _due(scope: Sequence[range] = (ALL_DAYS,)) -> Sequence[int]:
    """Plan jobs for all tenants, and return the ids of the jobs to run next."""
    return [job for planning in get_plannings(scope) for job in planning.round()]


def plan() -> None:
    """Plan jobs for all tenants, and send them to workers. Raises JobFailedError."""
    try:
        with database(CompactionDatabaseError):
            scope = get_compaction_scope().next_days()
        _send(_due(scope))
        jobs = OrmCompaction().jobs()
    except CompactionDatabaseError as error:
        log.warning("compaction_not_planned", problem=str(error))
        raise JobFailedError from error
    show_compaction(jobs)
    if all(job.state is JobState.ASIDE for job in jobs):  # otherwise only a finished job is a success
        record_success(processes.get_redis(), Duty.COMPACTION)


def update_sums() -> int:
    """Update the sums of the days that need it, and return their number. Raises UnavailableError."""
    with database(UnavailableError):
        scope = get_sums_scope().next_days()
    return get_sum_maintenance().run(scope)


def resume() -> None:
    """Resend jobs whose worker died. Database errors are logged."""
    if not settings.INGEST.compaction_enabled:
        return
    try:
        _send(get_plannings()[0].resume())
    except CompactionDatabaseError as error:
        log.warning("compaction_not_resumed", problem=str(error))


def carry_out(job: int) -> None:
    """Run a compaction job, then dispatch the next job. Raises JobFailedError after logging the reason."""
    try:
        result = _run(job)
        _note(result)
        if result is not None and result.outcome in _GOOD_OUTCOMES:
            record_success(processes.get_redis(), Duty.COMPACTION)
        if settings.INGEST.compaction_enabled:
            _send(get_plannings()[0].next())
    except CompactionDatabaseError as error:  # the lease expires, and the job is retried
        log.warning("compaction_job_left", job=job, problem=str(error))
        raise JobFailedError(str(error)) from error
    if result is not None and result.outcome not in _GOOD_OUTCOMES:
        raise JobFailedError(result.reason)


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
    write = log.info if done.outcome in _GOOD_OUTCOMES else log.error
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
