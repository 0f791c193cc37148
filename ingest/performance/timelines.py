"""Reads the time series of a service's or an endpoint's charts."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from ingest.performance.activity import HOURLY_MS
from ingest.performance.reader import PageReader
from ingest.performance.services import ServiceSummary
from ingest.profiles.labels.profile_type import ProfileType
from ingest.querier.types import Selection
from ingest.releases.calls.statistics import CallStats
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

_MOST_STEPS: Final = 64
#: The steps below a minute. A step must be a multiple of the upload interval, so that constant load is a flat line.
_SHORT_STEPS_MS: Final = (10 * MS_PER_SECOND, 15 * MS_PER_SECOND, 30 * MS_PER_SECOND)
#: The upload interval that is assumed where many processes hide it.
_USUAL_INTERVAL_MS: Final = 10 * MS_PER_SECOND


@dataclass(frozen=True, slots=True)
class TimeGrid:
    """Equal steps within the period in which a service ran. A partial step would look like a drop, so there is none."""

    start_ms: int
    step_ms: int
    steps: int

    @classmethod
    def of(cls, service: ServiceSummary) -> TimeGrid:
        """Return the grid of a service's charts."""
        end_ms, interval_ms = service.end_ms, service.activity.interval_ms
        unit_ms = MS_PER_MINUTE
        if end_ms - service.start_ms > HOURLY_MS:
            end_ms, unit_ms = end_ms // MS_PER_HOUR * MS_PER_HOUR, MS_PER_HOUR
        elif not interval_ms and end_ms <= service.activity.period[1]:
            # The last step of the activity is partial, and some uploads may be outstanding.
            end_ms = service.activity.totals()[-1][0][0] - _USUAL_INTERVAL_MS // 2
        length_ms = max(1, end_ms - service.start_ms)
        fitting = (one for one in _SHORT_STEPS_MS if one % (interval_ms or _USUAL_INTERVAL_MS) == 0)
        longer_ms = unit_ms * -(-length_ms // (_MOST_STEPS * unit_ms))
        step_ms = next((one for one in fitting if one * _MOST_STEPS >= length_ms), longer_ms)
        steps = length_ms // step_ms
        return cls(end_ms - steps * step_ms, step_ms, steps)

    @property
    def end_ms(self) -> int:
        """The exclusive end of the last step."""
        return self.start_ms + self.steps * self.step_ms


def read_call_timeline(reader: PageReader, sel: Selection, grid: TimeGrid) -> list[CallStats]:
    """Return the totals of each step. ``cpu_ns`` is the total of the selection's profile type."""
    stats = reader.stats(replace(sel, start_ms=grid.start_ms, end_ms=grid.end_ms - 1), step_ms=grid.step_ms)
    by_step = {key.step: one for key, one in stats.items()}
    return [by_step.get(step, CallStats()) for step in range(grid.steps)]


def read_gauge_timeline(reader: PageReader, sel: Selection, kind: ProfileType, grid: TimeGrid) -> list[float | None]:
    """Return the average of a gauge in each step, or None for a step without profiles."""
    ends = range(grid.start_ms + grid.step_ms - 1, grid.end_ms, grid.step_ms)
    points = replace(sel, profile_type=kind, start_ms=ends[0], end_ms=ends[-1])
    lines = reader.log.value(reader.querier.select_series(points, grid.step_ms, (), None, False))
    values = {at: value for line in lines for at, value in zip(line.timestamps_ms, line.values, strict=True)}
    return [values.get(at) for at in ends]
