"""Runs periodic tasks, skipping scheduler messages that piled up while no worker was free.

A late message cannot be recognized by its timestamp, because the clocks of two hosts may differ by more than a period.
Instead, messages count as late if they arrive in a burst. The first message of a burst runs the task, and the rest are
skipped.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

import structlog

log = structlog.get_logger(__name__)


class PeriodicRunner:
    """Runs one periodic task in this process. Runs never overlap, and are at least half a period apart."""

    def __init__(self, period_seconds: float, clock_seconds: Callable[[], float]) -> None:
        self._pause_seconds = period_seconds / 2
        self._clock_seconds = clock_seconds
        self._ended: float | None = None
        self._running = threading.Lock()

    def run(self, work: Callable[[], object]) -> bool:
        """Call `work` unless a run is active or has just ended. Return whether it was called."""
        if not self._running.acquire(blocking=False):
            return False
        try:
            if self._ended is not None and self._clock_seconds() - self._ended < self._pause_seconds:
                return False
            try:
                work()
            finally:
                self._ended = self._clock_seconds()
        finally:
            self._running.release()
        return True


class OverloadThrottle:
    """Lets periodic work yield to pushes. It still runs now and then, because an overload can last for days."""

    def __init__(
        self, max_pause_seconds: float, is_overloaded: Callable[[], bool], clock_seconds: Callable[[], float]
    ) -> None:
        self._max_pause_seconds = max_pause_seconds
        self._is_overloaded = is_overloaded
        self._clock_seconds = clock_seconds
        self._admitted_seconds = clock_seconds()

    def admit(self) -> bool:
        """Return whether the work should run now."""
        now_seconds = self._clock_seconds()
        if now_seconds - self._admitted_seconds < self._max_pause_seconds and self._is_overloaded():
            return False
        self._admitted_seconds = now_seconds
        return True


class BackgroundRunner:
    """Runs one periodic task on its own daemon thread. The thread ends with the process, even in the middle of a run.

    Periodic tasks do not use the worker's task threads, because the worker has only a few such threads. Two periodic
    tasks that wait for block reads could occupy all task threads, and leave no thread to execute those reads.
    """

    def __init__(self, name: str, work: Callable[[], float | None]) -> None:
        """Create the runner.

        If ``work`` returns a delay in seconds, the runner calls ``work`` again after that delay.
        """
        self._work = work
        self._wanted = threading.Event()
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def start_round(self) -> None:
        """Trigger a run now. If a run is in progress, the new run starts when the current run ends."""
        self._wanted.set()

    def _run(self) -> None:
        pause_seconds = None
        while True:
            self._wanted.wait(pause_seconds)
            self._wanted.clear()
            try:
                pause_seconds = self._work()
            except Exception:  # the next run may succeed
                log.exception("round_failed", thread=threading.current_thread().name)
                pause_seconds = None
