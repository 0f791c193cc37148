"""Detects OTLP senders that write to the same series because their resources do not tell them apart.

Their cumulative counters would interleave, and ``rate()`` would take each step down for a reset. Their gauges
would replace each other. The workers of one server may have equal resources, but two readings still reveal them: they
cover overlapping intervals, yet began at different times, or a counter has fallen. After a restart, the intervals do
not overlap. The first sender keeps the series.

A sender without an instance id first gets a derived ``instance``, unlike in Prometheus, where rates are then wrong by
orders of magnitude.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

#: A start time that is derived from the uptime varies by up to this much between readings.
_START_JITTER_MS = 2_000
#: A sender that has been silent for this long, which is PromQL's lookback, has left its series to the next one.
_TAKEOVER_MS = 300_000


class CounterReading(NamedTuple):
    """A data point that has a start time, and is no delta."""

    series: int  #: 63-bit hash of the series key
    start_ms: int
    time_ms: int
    value: float  #: 0 if the metric may fall


def collide(one: CounterReading, other: CounterReading) -> bool:
    """Return whether two readings come from different counters that run at the same time, in the same series."""
    earlier, later = sorted((one, other), key=lambda reading: (reading.time_ms, -reading.value))
    overlap = one.series == other.series and max(one.start_ms, other.start_ms) < earlier.time_ms
    is_current = later.time_ms - earlier.time_ms <= _TAKEOVER_MS
    return (
        overlap
        and is_current
        and (later.value < earlier.value or abs(one.start_ms - other.start_ms) > _START_JITTER_MS)
    )


def arbitrate(
    by_resource: Mapping[int, Mapping[CounterReading, str]], earlier: Iterable[CounterReading]
) -> tuple[dict[int, str], list[CounterReading]]:
    """Decide which resources of a request may write. ``by_resource`` has their readings, with the series' names.

    Returns the resources that may not, each with a series that another sender has, and the readings of the others.
    """
    latest = {reading.series: reading for reading in earlier}
    rejected: dict[int, str] = {}
    accepted: list[CounterReading] = []
    for resource, readings in by_resource.items():
        clashes = (reading for reading in readings if collide(reading, latest.get(reading.series, reading)))
        if (clash := next(clashes, None)) is not None:
            rejected[resource] = readings[clash]
        else:
            accepted += readings
            latest |= {reading.series: reading for reading in readings}
    return rejected, accepted
