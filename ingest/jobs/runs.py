"""Runs periodic jobs as :mod:`ingest.operations.duties` declares them.

A job's function returns if it has succeeded, and raises otherwise. A task and a duty succeed only if the work is done.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from operator import call
from typing import Final

import redis
import structlog
from celery.exceptions import Ignore
from django.conf import settings

from ingest.adapters.cluster.duty_records import record_success
from ingest.adapters.cluster.outcome_buckets import is_shedding_pushes
from ingest.adapters.redis.keys import job_lock_key
from ingest.operations.duties import JOBS, ClusterLock, Duty, Overlap, PeriodicTask, enabled_duties
from ingest.operations.periodic import CoalescingRunner, OverloadThrottle, PeriodicRunner
from ingest.wiring import processes
from ingest.wiring.singleton import singleton

log = structlog.get_logger(__name__)

#: During an overload, work that yields to pushes runs once in this many of its intervals.
OVERLOAD_INTERVALS: Final = 3

Work = Callable[[], None]


class JobFailedError(Exception):
    """A job or a task has not done all its work. The reason is already logged."""


class JobTakenError(Exception):
    """Another worker has the job's lock. That is neither a failure nor a success, because its run may yet hang."""


@dataclass(frozen=True, slots=True)
class _Implementation:
    work: Work
    is_possible: Callable[[], bool]


_implementations: dict[Duty, _Implementation] = {}


def job_of(duty: Duty, only_if: Callable[[], bool] = lambda: True) -> Callable[[Work], Work]:
    """Decorate the function that does a duty's work. While ``only_if`` returns False, tasks skip the job."""

    def register(work: Work) -> Work:
        _implementations[duty] = _Implementation(work, only_if)
        return work

    return register


def run_task(task: PeriodicTask) -> None:
    """Run a task's jobs in order. Raises JobFailedError if any has failed, and Celery's Ignore if all were skipped.

    A job that fails or hangs does not stop the others: later tasks skip it while it is still running.
    """
    duties = [duty for duty in enabled_duties(settings.INGEST) if JOBS[duty].task is task]
    outcomes = {duty: get_job_runners()[duty].run() for duty in duties}
    if all(has_succeeded is None for has_succeeded in outcomes.values()):
        raise Ignore
    if failed := [duty for duty, has_succeeded in outcomes.items() if has_succeeded is False]:
        raise JobFailedError(f"{', '.join(failed)} did not succeed. See the worker's log.")


class JobRunner:
    """The state of one job in this process."""

    def __init__(self, duty: Duty) -> None:
        self._duty, self._job = duty, JOBS[duty]
        self._implementation = _implementations[duty]
        self._interval_seconds = self._job.task.interval_seconds(settings.INGEST)
        self._throttle = new_throttle(self._interval_seconds) if self._job.yields_to_pushes else None
        runners: dict[Overlap, Callable[[Work], object]] = {
            Overlap.SKIP: PeriodicRunner(self._interval_seconds, time.monotonic).run,
            Overlap.WAIT: CoalescingRunner().run,
            Overlap.RUN: call,
        }
        self._run_unless_overlapping = runners[self._job.overlap]

    def run(self) -> bool | None:
        """Run the job, and return whether it has succeeded. Return None if it was skipped."""
        if not self._implementation.is_possible() or (self._throttle is not None and not self._throttle.admit()):
            return None
        has_succeeded: bool | None = None

        def attempt() -> None:
            nonlocal has_succeeded
            with suppress(JobTakenError):
                has_succeeded = self._attempt()

        self._run_unless_overlapping(attempt)
        return has_succeeded

    def _attempt(self) -> bool:
        lock = self._job.lock
        try:
            with nullcontext() if lock is None else _cluster_lock(lock, self._interval_seconds / 2):
                self._implementation.work()
        except JobTakenError:
            raise
        except JobFailedError:
            return False
        except Exception:  # the task's other jobs must still run
            log.exception("round_failed", job=self._duty.value)
            return False
        if not self._job.records_own_success:
            record_success(processes.get_redis(), self._duty)
        return True


@singleton
def get_job_runners() -> dict[Duty, JobRunner]:
    """Return this process's runners. Raises KeyError if a declared job has no function."""
    return {duty: JobRunner(duty) for duty in JOBS}


@contextmanager
def _cluster_lock(declared: ClusterLock, pause_seconds: float) -> Iterator[None]:
    """Hold a job's lock during the ``with`` block. Raises JobTakenError, and JobFailedError without Redis.

    After a success, the lock is held for ``pause_seconds`` more, so that messages that have piled up in the queue do
    not cause a burst of runs on different workers.
    """
    lock = processes.get_redis().lock(job_lock_key(declared.name), timeout=declared.seconds, blocking=False)
    try:
        if not lock.acquire():
            raise JobTakenError
    except redis.RedisError as error:
        log.warning("job_not_run", lock=declared.name, problem=f"Redis cannot be reached: {error}")
        raise JobFailedError from error
    end_lock: Callable[[], object] = lock.release
    try:
        yield
        end_lock = partial(lock.extend, pause_seconds, replace_ttl=True)
    finally:
        with suppress(redis.RedisError):  # the lock has expired, or Redis is down and it will expire
            end_lock()


def new_throttle(interval_seconds: float) -> OverloadThrottle:
    """Return a throttle for work with this interval."""
    is_overloaded = partial(is_shedding_pushes, processes.get_redis())
    return OverloadThrottle(OVERLOAD_INTERVALS * interval_seconds, is_overloaded, time.monotonic)


def repeat_for(seconds: float, step: Callable[[], float]) -> None:
    """Call ``step`` whenever it is due in the next ``seconds``, after which the next task takes over.

    ``step`` returns the seconds until it is due again. Its exceptions end the repetition.
    """
    end_seconds = time.monotonic() + seconds
    while (pause_seconds := step()) + time.monotonic() < end_seconds:
        time.sleep(pause_seconds)
