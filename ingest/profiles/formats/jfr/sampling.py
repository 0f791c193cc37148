"""Derives a profiler's sampling intervals from its settings.

async-profiler has three relevant settings: ``event`` names the sampled event, ``interval`` is its sampling interval,
and the optional ``wall`` is an interval for sampling wall time as well. If ``event`` is set to ``wall``, only wall time
is sampled. An interval of 0 selects the default: 10 ms, or 50 ms for wall time. In the JDK, the interval setting is
called ``period``.
"""

import re
from dataclasses import dataclass

#: The setting that names the sampling event.
EVENT_SETTING = "event"
_WALL = "wall"
#: The interval settings of execution samples: two from async-profiler, and one from the JDK.
SAMPLE_SETTINGS = INTERVAL, WALL_INTERVAL, _ = "interval", "wall", "period"

_DEFAULT_NS = 10_000_000
_DEFAULT_WALL_NS = 50_000_000


@dataclass(slots=True)
class ProfilerRun:
    """Settings of one run of a profiler."""

    event: str = ""  #: the sampling event; empty if unknown
    interval_ns: int = 0  #: sampling interval of ``event``; 0 if unset or the default
    wall_ns: int | None = None  #: sampling interval of wall time; None if it has no separate interval

    def say(self, name: str, value: str) -> None:
        """Apply one of SAMPLE_SETTINGS. If a setting is repeated, the last value wins."""
        if name == WALL_INTERVAL:
            self.wall_ns = parsed_ns(value)
        else:
            self.interval_ns = parsed_ns(value)

    @property
    def is_described(self) -> bool:
        """Whether the recording contains any setting for this profiler run.

        Without settings, the sampling interval must be guessed.
        """
        return bool(self.event or self.interval_ns) or self.wall_ns is not None

    def row(self, client_period_ns: int | None) -> tuple[bool, bool, int, int]:
        """Return the run's settings as four numbers.

        The first two are flags: whether the run samples only wall time, and whether it samples wall time in addition to
        ``event``. The last two are the sampling periods of ``event`` and of wall time, in nanoseconds.
        ``client_period_ns`` is the client's period for ``event``, and overrides the settings.
        """
        is_wall = self.event == _WALL
        has_own = self.wall_ns is not None
        wall_ns = self.wall_ns or _DEFAULT_WALL_NS if has_own else self._period_ns(client_period_ns, _DEFAULT_WALL_NS)
        return is_wall, has_own and not is_wall, self._period_ns(client_period_ns, _DEFAULT_NS), wall_ns

    def _period_ns(self, client_period_ns: int | None, default_ns: int) -> int:
        return (self.interval_ns or default_ns) if client_period_ns is None else client_period_ns


_DURATION = re.compile(r"([0-9]{1,15}) ?(ns|us|ms|s|m|h|d)?", re.ASCII)
_MAX_NS = (1 << 63) - 1
_UNITS_NS = {
    "ns": 1, "us": 1_000, "ms": 1_000_000, "s": 1_000_000_000, "m": 60_000_000_000, "h": 3_600_000_000_000,
    "d": 86_400_000_000_000,
}  # fmt: skip


def parsed_ns(text: str) -> int:
    """Parse a duration such as ``20 ms`` (JDK) or ``10000000`` (async-profiler) to nanoseconds, capped to int64.

    Returns 0 for anything else, such as the JDK's ``everyChunk``.
    """
    match = _DURATION.fullmatch(text)
    return min(int(match[1]) * _UNITS_NS[match[2] or "ns"], _MAX_NS) if match else 0
