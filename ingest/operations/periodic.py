"""Runs periodic tasks, skipping scheduler messages that piled up while no worker was free.

A late message cannot be recognized by its timestamp, because the clocks of two hosts may differ by more than a period.
Instead, messages count as late if they arrive in a burst. The first message of a burst runs the task, and the rest are
skipped.
"""

import threading
from collections.abc import Callable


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


class CoalescingRunner:
    """Runs one call at a time. At most one further call waits for its turn; the others are dropped."""

    def __init__(self) -> None:
        self._running, self._waiting = threading.Lock(), threading.Lock()

    def run(self, work: Callable[[], object]) -> bool:
        """Call `work` after the active run, unless another caller is already waiting. Return whether it was called."""
        if not self._waiting.acquire(blocking=False):
            return False
        with self._running:
            self._waiting.release()
            work()
        return True
