"""Detects steps of the wall clock, so that a step does not count as time that a block has waited."""

from collections.abc import Callable
from typing import Final

import structlog

log = structlog.get_logger(__name__)

#: Smaller differences between two readings are drift, or a slow response from the database.
_MIN_STEP_NS: Final = 60 * 10**9


class ClockStepDetector:
    """Compares successive readings of the wall clock with a clock that cannot be set."""

    def __init__(self, uptime_ns: Callable[[], int]) -> None:
        self._uptime_ns = uptime_ns
        self._offset_ns: int | None = None
        self._stepped_ns: int | None = None  #: uptime at the last step

    def since_step_ns(self, now_ns: int) -> int | None:
        """Record a reading of the wall clock. Return the time since its last step, or None if no step was seen."""
        uptime_ns = self._uptime_ns()
        before_ns, self._offset_ns = self._offset_ns, now_ns - uptime_ns
        if before_ns is not None and abs(self._offset_ns - before_ns) >= _MIN_STEP_NS:
            log.warning("clock_stepped", seconds=round((self._offset_ns - before_ns) / 1e9))
            self._stepped_ns = uptime_ns
        return None if self._stepped_ns is None else uptime_ns - self._stepped_ns
