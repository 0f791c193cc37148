"""Runs the jobs of a periodic task, so that the task and the jobs' duties succeed only if the work is done."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import structlog
from celery.exceptions import Ignore

from ingest.adapters.cluster.duty_records import record_success
from ingest.operations.duties import Duty
from ingest.operations.periodic import CoalescingRunner, PeriodicRunner
from ingest.wiring import processes

log = structlog.get_logger(__name__)


class JobFailedError(Exception):
    """A task has not done all its work. The reason is already logged."""


class JobTakenError(Exception):
    """Another worker has the job's lock. That is neither a failure nor a success, because its run may yet hang."""


@dataclass(frozen=True, slots=True)
class Job:
    """A part of a periodic task. If it hangs, later tasks skip it and run their other jobs."""

    name: str
    runner: PeriodicRunner | CoalescingRunner
    work: Callable[[], bool]  #: returns whether it has succeeded, or raises JobTakenError
    duty: Duty | None = None


def run_jobs(*jobs: Job) -> None:
    """Run the jobs in order. Raises JobFailedError if any has failed, and Celery's Ignore if all were skipped."""
    successes: dict[str, bool] = {}

    def attempt(job: Job) -> None:
        with suppress(JobTakenError):
            successes[job.name] = _attempt(job)

    for job in jobs:
        job.runner.run(partial(attempt, job))
    if not successes:
        raise Ignore
    if failed := [name for name, has_succeeded in successes.items() if not has_succeeded]:
        raise JobFailedError(f"{', '.join(failed)} did not succeed. See the worker's log.")


def _attempt(job: Job) -> bool:
    try:
        has_succeeded = job.work()
    except JobTakenError:
        raise
    except Exception:  # the other jobs must still run
        log.exception("round_failed", job=job.name)
        return False
    if has_succeeded and job.duty is not None:
        record_success(processes.get_redis(), job.duty)
    return has_succeeded


def repeat_until(end_seconds: float, step: Callable[[], float | None]) -> bool:
    """Call ``step`` whenever it is due before a monotonic time, at which the next task takes over.

    ``step`` returns the seconds until it is due again, or None if it has failed. Returns whether all calls succeeded.
    """
    while (pause_seconds := step()) is not None:
        if time.monotonic() + pause_seconds >= end_seconds:
            return True
        time.sleep(pause_seconds)
    return False
