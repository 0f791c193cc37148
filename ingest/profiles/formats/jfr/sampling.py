"""Sampling interval of a profiler, from its settings.

async-profiler samples by one event, ``event``, every ``interval``, and wall time beside it every ``wall``; or, where
the event is ``wall`` itself, nothing else. An interval of 0 is its default: 10 ms, of wall time 50 ms. The JDK has a
``period``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

#: The setting that says what the profiler samples by.
EVENT_SETTING = "event"
_WALL = "wall"
#: Settings of execution samples that say how often they are taken: async-profiler's two, and the JDK's.
SAMPLE_SETTINGS = INTERVAL, WALL_INTERVAL, _ = "interval", "wall", "period"

_DEFAULT_NS = 10_000_000
_DEFAULT_WALL_NS = 50_000_000


@dataclass(slots=True)
class ProfilerRun:
    """Settings of one run of a profiler."""

    event: str = ""  #: what the profiler samples by; empty when it does not say
    interval_ns: int = 0  #: between two samples of ``event``; 0 = not said, or the default
    wall_ns: int | None = None  #: the same of wall time, None when it has no interval of its own

    def say(self, name: str, value: str) -> None:
        """Take over one of SAMPLE_SETTINGS; of one that is said twice the last counts."""
        if name == WALL_INTERVAL:
            self.wall_ns = parsed_ns(value)
        else:
            self.interval_ns = parsed_ns(value)

    @property
    def is_described(self) -> bool:
        """Whether the recording has any setting for this run; otherwise the default interval is a guess."""
        return bool(self.event or self.interval_ns) or self.wall_ns is not None

    def row(self, said_ns: int | None) -> tuple[bool, bool, int, int]:
        """Return whether there are samples of wall time only, whether beside others, and what one of each stands for.

        First the nanoseconds of samples of ``event``, then those of wall time. ``said_ns`` is what somebody says beside
        the recording: it is about ``event`` and comes before the settings.
        """
        is_wall = self.event == _WALL
        has_own = self.wall_ns is not None
        wall_ns = self.wall_ns or _DEFAULT_WALL_NS if has_own else self._period_ns(said_ns, _DEFAULT_WALL_NS)
        return is_wall, has_own and not is_wall, self._period_ns(said_ns, _DEFAULT_NS), wall_ns

    def _period_ns(self, said_ns: int | None, default_ns: int) -> int:
        return (self.interval_ns or default_ns) if said_ns is None else said_ns


_DURATION = re.compile(r"([0-9]{1,15}) ?(ns|us|ms|s|m|h|d)?", re.ASCII)
_MAX_NS = (1 << 63) - 1
_UNITS_NS = {
    "ns": 1, "us": 1_000, "ms": 1_000_000, "s": 1_000_000_000, "m": 60_000_000_000, "h": 3_600_000_000_000,
    "d": 86_400_000_000_000,
}  # fmt: skip


def parsed_ns(text: str) -> int:
    """Return the nanoseconds of ``20 ms``, as the JDK writes it, or ``10000000``, as async-profiler does; else 0.

    No duration is longer than an int64 holds. The JDK also says ``everyChunk`` and the like, which is no duration.
    """
    match = _DURATION.fullmatch(text)
    return min(int(match[1]) * _UNITS_NS[match[2] or "ns"], _MAX_NS) if match else 0
