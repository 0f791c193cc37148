"""Runs periodic jobs in turn, without letting one of them hold up the others."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Final, NamedTuple

import structlog

from ingest.scheduling.fair_scheduler import Capacity
from ingest.scheduling.thread_pool import ThreadPool

log = structlog.get_logger(__name__)

#: If eight jobs hang, their cause is common, and more threads would only add load. Further jobs are skipped, except for
#: tenants that have no job running, so that one tenant's slow jobs do not stop the others' jobs.
_CAPACITY: Final = Capacity(slots=8, client_reserve=0, tenant_reserve=8)


class JobKey(NamedTuple):
    tenant: str
    name: str


class JobLane:
    """Runs jobs one at a time, but starts the next job without waiting further if one is slow.

    The slow job continues in its thread, and does not delay a shutdown.
    """

    def __init__(self, name: str, patience_seconds: float) -> None:
        self._name, self._patience_seconds = name, patience_seconds
        self._threads = ThreadPool(_CAPACITY.max_running, name, idle_seconds=None)
        self._started: dict[JobKey, float] = {}
        self._failed: set[JobKey] = set()
        self._changed = threading.Condition()

    def run(self, key: JobKey, job: Callable[[], object]) -> Future[bool]:
        """Start a job and wait a while for it. Return whether it has raised no exception, once that is known.

        Exceptions are logged. The job is skipped if the last one with this key still runs, or if too many others do.
        """
        success: Future[bool] = Future()
        with self._changed:
            is_tenant_idle = all(running.tenant != key.tenant for running in self._started)
            if key in self._started or not _CAPACITY.has_slot(len(self._started), is_tenant_idle=is_tenant_idle):
                success.set_result(True)  # the callers that have started the running jobs get their results
                return success
            self._started[key] = time.monotonic()
            self._threads.submit(job).add_done_callback(partial(self._finish, key, success))
            self._changed.wait_for(lambda: key not in self._started, self._patience_seconds)
        return success

    def end_round(self, max_job_seconds: float) -> bool:
        """Return whether no job has raised since the last call, and none has been running for too long."""
        with self._changed:
            failed, self._failed = self._failed, set()
            return not failed and all(time.monotonic() - start <= max_job_seconds for start in self._started.values())

    def _finish(self, key: JobKey, success: Future[bool], done: Future[None]) -> None:
        error = done.exception()
        if error is not None:
            log.error("round_failed", thread=self._name, job=key, exc_info=error)
        with self._changed:
            del self._started[key]
            if error is not None:
                self._failed.add(key)
            self._changed.notify_all()
        success.set_result(error is None)
