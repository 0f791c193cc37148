"""Detects OTLP senders that write to the same series because they have no ``service.instance.id``.

Their cumulative counters interleave, and ``rate()`` takes each step down for a reset. The resource does not identify a
sender: the workers of one server have equal resources. Two readings do: they count over overlapping intervals, yet
cannot be readings of one counter. After a restart, the intervals do not overlap.
"""

from __future__ import annotations

from typing import NamedTuple

#: A start time that is derived from the uptime varies by up to this much between readings.
_START_JITTER_MS = 2_000


class CounterReading(NamedTuple):
    """A data point of a cumulative, monotonic series."""

    series: int  #: 63-bit hash of the series key
    start_ms: int
    time_ms: int
    value: float


def collide(one: CounterReading, other: CounterReading) -> bool:
    """Return whether two readings come from different counters that run at the same time, in the same series."""
    earlier, later = sorted((one, other), key=lambda reading: (reading.time_ms, -reading.value))
    overlap = one.series == other.series and max(one.start_ms, other.start_ms) < earlier.time_ms
    return overlap and (later.value < earlier.value or abs(one.start_ms - other.start_ms) > _START_JITTER_MS)
