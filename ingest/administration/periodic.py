"""Decides when to run a periodic round: the scheduler sends a message for each, and some may have waited for a worker.

Whether a message is late is not told by its time, for the clocks of two hosts may differ by more than a period. Those
that waited come all at once: the first is run, and those that follow on its heels are not.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

import structlog

log = structlog.get_logger(__name__)


class PeriodicRunner:
    """Runs the rounds of one kind in this process, one at a time, with a pause of half a period at least."""

    def __init__(self, period_seconds: float, clock_seconds: Callable[[], float]) -> None:
        self._pause_seconds = period_seconds / 2
        self._clock_seconds = clock_seconds
        self._ended: float | None = None
        self._running = threading.Lock()

    def run(self, work: Callable[[], object]) -> bool:
        """Do the work unless a round is under way or has just ended; returns whether it was done."""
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


class BackgroundRunner:
    """A thread for one kind of round. It ends with the process, in the middle of a round if need be.

    A worker has few threads for tasks. Two rounds that wait for blocks of the bucket would take all of them, and nobody
    would read these blocks.
    """

    def __init__(self, name: str, work: Callable[[], float | None]) -> None:
        """``work`` may return after how many seconds it is to be done again, whether or not anybody asks."""
        self._work = work
        self._wanted = threading.Event()
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def start_round(self) -> None:
        """Have the work done now, or once more after the round that is under way."""
        self._wanted.set()

    def _run(self) -> None:
        pause_seconds = None
        while True:
            self._wanted.wait(pause_seconds)
            self._wanted.clear()
            try:
                pause_seconds = self._work()
            except Exception:  # the next round may fare better
                log.exception("round_failed", thread=threading.current_thread().name)
                pause_seconds = None
