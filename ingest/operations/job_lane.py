"""Runs periodic jobs in turn, without letting one of them hold up the others."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Final, NamedTuple

import structlog

log = structlog.get_logger(__name__)

#: If this many jobs hang, their cause is common, and more threads would only add load. Further jobs are skipped.
_MAX_JOBS: Final = 8
#: The limit for a tenant that has no job running, so that another tenant's slow jobs do not stop its jobs.
_MAX_THREADS: Final = 16


class JobKey(NamedTuple):
    tenant: str
    name: str


class JobLane:
    """Runs jobs one at a time, but starts the next job without waiting further if one is slow.

    The slow job continues in its thread. Threads are reused because they hold connections. They are daemons, so a job
    that hangs does not delay a shutdown.
    """

    def __init__(self, name: str, patience_seconds: float) -> None:
        self._name, self._patience_seconds = name, patience_seconds
        self._jobs: SimpleQueue[tuple[JobKey, Callable[[], object], Future[bool]]] = SimpleQueue()
        self._started: dict[JobKey, float] = {}
        self._failed: set[JobKey] = set()
        self._threads = 0
        self._changed = threading.Condition()

    def run(self, key: JobKey, job: Callable[[], object]) -> Future[bool]:
        """Start a job and wait a while for it. Return whether it has raised no exception, once that is known.

        Exceptions are logged. The job is skipped if the last one with this key still runs, or if too many others do.
        """
        success: Future[bool] = Future()
        with self._changed:
            is_tenant_busy = any(running.tenant == key.tenant for running in self._started)
            if key in self._started or len(self._started) >= (_MAX_JOBS if is_tenant_busy else _MAX_THREADS):
                success.set_result(True)  # the callers that have started the running jobs get their results
                return success
            if len(self._started) == self._threads:
                threading.Thread(target=self._work, name=f"{self._name}-{self._threads}", daemon=True).start()
                self._threads += 1
            self._started[key] = time.monotonic()
            self._jobs.put((key, job, success))
            self._changed.wait_for(lambda: key not in self._started, self._patience_seconds)
        return success

    def end_round(self, max_job_seconds: float) -> bool:
        """Return whether no job has raised since the last call, and none has been running for too long."""
        with self._changed:
            failed, self._failed = self._failed, set()
            return not failed and all(time.monotonic() - start <= max_job_seconds for start in self._started.values())

    def _work(self) -> None:
        while True:
            key, job, success = self._jobs.get()
            failed = set()
            try:
                job()
            except Exception:
                log.exception("round_failed", thread=self._name, job=key)
                failed.add(key)
            with self._changed:
                del self._started[key]
                self._failed |= failed
                self._changed.notify_all()
            success.set_result(not failed)
