"""Reads the time series of a service's or an endpoint's charts."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final

from ingest.profiles.calls import CALLS
from ingest.profiles.labels.profile_type import ProfileType
from ingest.querier.types import Selection
from ingest.releases.calls.statistics import CallStats
from ingest.service_stats.activity import HOURLY_MS
from ingest.service_stats.reader import PageReader, release_of
from ingest.service_stats.services import ServiceSummary
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

_MAX_STEPS: Final = 64
#: The steps below a minute. A step spans at least two upload intervals, so that a late upload leaves no gap.
_SHORT_STEPS_MS: Final = (20 * MS_PER_SECOND, 30 * MS_PER_SECOND)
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
        start_ms, end_ms, interval_ms = service.start_ms, service.end_ms, service.activity.interval_ms
        unit_ms = MS_PER_MINUTE
        if end_ms - start_ms > HOURLY_MS + 1:
            start_ms, unit_ms = start_ms // MS_PER_HOUR * MS_PER_HOUR, MS_PER_HOUR
        elif not interval_ms and end_ms <= service.activity.period[1]:
            # The last step of the activity is partial, and some uploads may be outstanding.
            end_ms = service.activity.totals[-1][0][0] - _USUAL_INTERVAL_MS // 2
        length_ms = max(1, end_ms - start_ms)
        least_ms = max(2 * (interval_ms or _USUAL_INTERVAL_MS), length_ms / _MAX_STEPS)
        longer_ms = unit_ms * -(-length_ms // (_MAX_STEPS * unit_ms))
        step_ms = next((one for one in _SHORT_STEPS_MS if one >= least_ms), longer_ms)
        return cls(start_ms, step_ms, length_ms // step_ms)

    @property
    def end_ms(self) -> int:
        """The exclusive end of the last step."""
        return self.start_ms + self.steps * self.step_ms


class CallTimeline:
    """The totals of a selection by release and step. One read serves both the figures and the charts of a page."""

    def __init__(self, reader: PageReader, sel: Selection, grid: TimeGrid, skip: Collection[ProfileType]) -> None:
        """Read all totals but those of the types in ``skip``."""
        self._reader, self._sel, self._grid = reader, sel, grid
        self._totals = reader.stats(
            replace(sel, start_ms=grid.start_ms), reader.by_release, step_ms=grid.step_ms, skip=skip
        )
        #: The totals of all releases in each step of the grid.
        self.steps = [CallStats()] * grid.steps
        for key, one in self._totals.items():
            if key.step < grid.steps:
                self.steps[key.step] += one

    def stats(self, release: str) -> CallStats:
        """Return the totals of a release, including those after the last whole step."""
        return sum((one for key, one in self._totals.items() if release_of(key) == release), CallStats())

    def per_ms(self, kind: ProfileType) -> list[float]:
        """Return the rate in each step. ``kind`` is ``CALLS`` or the selection's type.

        In short steps, one upload more or less would look like a spike, so uploads are spread over their durations.
        """
        totals: Sequence[float | None] = [one.calls if kind == CALLS else one.cpu_ns for one in self.steps]
        if self._grid.step_ms in _SHORT_STEPS_MS:
            totals = read_points(self._reader, replace(self._sel, over_duration=True), kind, self._grid)
        return [(one or 0) / self._grid.step_ms for one in totals]


def read_points(reader: PageReader, sel: Selection, kind: ProfileType, grid: TimeGrid) -> list[float | None]:
    """Return the sum of each step, or the average for a gauge. A step without profiles is None."""
    ends = range(grid.start_ms + grid.step_ms - 1, grid.end_ms, grid.step_ms)
    points = replace(sel, profile_type=kind, start_ms=ends[0], end_ms=ends[-1])
    lines = reader.log.value(reader.querier.select_series(points, grid.step_ms, (), None, False))
    values = {at: value for line in lines for at, value in zip(line.timestamps_ms, line.values, strict=True)}
    return [values.get(at) for at in ends]
