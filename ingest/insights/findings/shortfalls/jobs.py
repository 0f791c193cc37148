"""Finds the regular scripts and tasks that have missed two runs.

A job's weeks of history are read only when it is new, or when its usual interval says that it may be late.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.thresholds import MAX_SHORTFALL_MS
from ingest.insights.process_state.schedules import HISTORY_MS, JobRun, learn_schedule
from ingest.profiles.calls import LABEL_TASK
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_MINUTE

#: More frequent tasks are judged by their rate.
_MAX_RUNS_PER_MINUTE: Final = 3
#: Per check. The other jobs wait for the next one.
_MAX_READS: Final = 10


class WatchedJob(msgspec.Struct, frozen=True, omit_defaults=True):
    """A script or a task that may be regular. Times are Unix milliseconds."""

    service: str
    name: str
    is_script: bool
    ran_ms: int  #: the start of the step in which its latest run ended
    seen_ms: int = 0  #: when that run was first seen. Its host's clock may be slow.
    read_ms: int = 0  #: when its history is read next
    interval_ms: int = 0  #: 0 unless it is regular
    started_ms: int = 0  #: of its latest run, as of the last read
    missed_ms: int = 0  #: when the first missing run was due; 0 unless the job is overdue
    unconfirmed_ms: int = 0  #: the same if the uploads of the missing runs may have been lost


def recent_jobs(counts: WorkCounts) -> Iterator[WatchedJob]:
    """Yield the scripts and the infrequent tasks that have run."""
    for service, own in counts.services.items():
        for handler, row in (*own.runs.items(), *own.calls.items()):
            if handler.label == LABEL_TASK and len(steps := row.nonzero()[0]):
                minutes = (steps[-1] - steps[0] + 1) * counts.step_ms / MS_PER_MINUTE
                if handler in own.runs or row.sum() <= _MAX_RUNS_PER_MINUTE * minutes:
                    ran_ms = counts.start_ms + int(steps[-1]) * counts.step_ms
                    yield WatchedJob(service, handler.name, handler in own.runs, ran_ms)


def watch_jobs(
    known: Iterable[WatchedJob],
    seen: Iterable[WatchedJob],
    read_runs: Callable[[WatchedJob], list[JobRun]],
    observed_ms: int,
    now_ms: int,
) -> tuple[WatchedJob, ...]:
    """Return the jobs after the runs in ``seen``. The server has been receiving uploads since ``observed_ms``."""
    jobs = {(job.service, job.name): job for job in known if now_ms - job.ran_ms < HISTORY_MS}
    for run in seen:
        job = jobs.setdefault((run.service, run.name), run)
        if run.ran_ms > job.ran_ms:
            jobs[run.service, run.name] = replace(_after_run(job, run.ran_ms), seen_ms=now_ms)
    due = [job for job in jobs.values() if job.read_ms <= now_ms and (job.interval_ms or job.ran_ms > job.started_ms)]
    for job in sorted(due, key=lambda job: (not job.interval_ms, job.read_ms, -job.ran_ms))[:_MAX_READS]:
        jobs[job.service, job.name] = _judge_job(replace(job, unconfirmed_ms=0), read_runs(job), observed_ms, now_ms)
    return tuple(jobs.values())


def _after_run(job: WatchedJob, ran_ms: int) -> WatchedJob:
    # The latest gap covers a schedule that has become more frequent. The minute is for the run's place in its step.
    read_ms = ran_ms + MS_PER_MINUTE + 3 * min(job.interval_ms, ran_ms - job.ran_ms) // 2
    return replace(
        job, ran_ms=ran_ms, read_ms=read_ms if job.interval_ms else job.read_ms, missed_ms=0, unconfirmed_ms=0
    )


def _judge_job(job: WatchedJob, runs: list[JobRun], observed_ms: int, now_ms: int) -> WatchedJob:
    if (schedule := learn_schedule(runs)) is None:
        # It is read again after a further run, and the less often the longer it has been irregular.
        age_ms = now_ms - min(runs).start_ms if runs else 0
        read_ms = now_ms + min(age_ms // 8, MS_PER_DAY)
        return replace(job, read_ms=read_ms, interval_ms=0, started_ms=job.ran_ms, missed_ms=0)
    job = replace(job, interval_ms=schedule.interval_ms, started_ms=schedule.starts_ms[-1])
    retired_ms = schedule.overdue_ms() + max(MAX_SHORTFALL_MS, schedule.interval_ms)
    if now_ms >= retired_ms:
        return replace(job, read_ms=now_ms + HISTORY_MS, missed_ms=0)
    if job.missed_ms != schedule.due_ms and now_ms < (overdue_ms := schedule.overdue_ms(max(observed_ms, job.seen_ms))):
        is_unconfirmed = now_ms >= schedule.overdue_ms(job.seen_ms)
        return replace(job, read_ms=overdue_ms, missed_ms=0, unconfirmed_ms=schedule.due_ms if is_unconfirmed else 0)
    return replace(
        job, read_ms=min(retired_ms, now_ms + max(60 * MS_PER_MINUTE, job.interval_ms)), missed_ms=schedule.due_ms
    )
