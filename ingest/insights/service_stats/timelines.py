"""Reads the time series of a service's or an endpoint's charts."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Final

import numpy as np

from ingest.insights.calls.summaries import Summaries
from ingest.insights.service_stats.activity import chart_unit_ms
from ingest.insights.service_stats.reader import PageReader, narrowed, release_of
from ingest.insights.service_stats.services import ServiceSummary
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_SECOND

_MAX_STEPS: Final = 64
#: The steps below a minute. A step spans at least two upload intervals, so that a late upload leaves no gap.
_SHORT_STEPS_MS: Final = (20 * MS_PER_SECOND, 30 * MS_PER_SECOND)
#: The upload interval that is assumed where many processes hide it.
_USUAL_INTERVAL_MS: Final = 10 * MS_PER_SECOND
#: A longer range is likely to contain a period with stored views, which saves more than two further queries cost.
_LONG_MS: Final = 15 * MS_PER_DAY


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
        if (unit_ms := chart_unit_ms(end_ms - start_ms - 1)) == MS_PER_HOUR:
            start_ms -= start_ms % MS_PER_HOUR
        elif not interval_ms and end_ms <= service.activity.period[1]:
            # The last step of the activity is partial, and some uploads may be outstanding.
            end_ms = service.activity.totals[-1][0][0] - _USUAL_INTERVAL_MS // 2
        length_ms = max(1, end_ms - start_ms)
        least_ms = max(2 * (interval_ms or _USUAL_INTERVAL_MS), length_ms / _MAX_STEPS)
        longer_ms = unit_ms * -(-length_ms // (_MAX_STEPS * unit_ms))
        step_ms = next((short_ms for short_ms in _SHORT_STEPS_MS if short_ms >= least_ms), longer_ms)
        return cls(start_ms, step_ms, length_ms // step_ms)

    @property
    def end_ms(self) -> int:
        """The exclusive end of the last step."""
        return self.start_ms + self.steps * self.step_ms


class CallTimeline:
    """The calls of a selection by release and step.

    In a short range, one read serves both the figures and the charts of a page. In a long one, the charts are read
    without releases and the figures for one release at a time, because no view of a period has handlers and releases.
    """

    def __init__(
        self,
        reader: PageReader,
        sel: Selection,
        grid: TimeGrid,
        measures: Collection[Measure],
        only_latency: bool = False,
        has_runs: bool = False,
    ) -> None:
        """See :meth:`CallReader.summaries`. A script's run may end before the grid, which begins with CPU time."""
        self._reader, self._sel, self._grid = reader, replace(sel, start_ms=grid.start_ms), grid
        self._read = partial(reader.calls.summaries, measures=measures, by=reader.by_release, only_latency=only_latency)
        self._before_grid = (
            replace(sel, end_ms=grid.start_ms - 1) if has_runs and sel.start_ms < grid.start_ms else None
        )
        self._is_long = bool(reader.release_label) and grid.end_ms - grid.start_ms > _LONG_MS
        steps = self._in_steps(self._read_steps(self._sel, by=())) if self._is_long else []
        # Without histograms, a chart shows the mean duration, which must leave out the releases that time no calls.
        needs_releases = not any(summary.median_ns for summary in steps)
        #: The calls of all releases in each step of the grid. With histograms, only these, the number of calls and the
        #: measures that have a base type are certain to be exact.
        self.steps = self._in_steps(self._by_release) if needs_releases else steps

    def summary(self, release: str) -> CallSummary:
        """Return the calls of a release, including those before the first and after the last whole step."""
        own = narrowed(self._sel, Matcher(self._reader.release_label, "=", release))
        within = self._read_steps(own, self._reader.by_release) if self._is_long else self._by_release
        every = (*self._earlier.items(), *within.items())
        return sum((summary for (group, _), summary in every if release_of(group) == release), CallSummary())

    def _read_steps(self, sel: Selection, by: Sequence[str]) -> Summaries:
        return self._reader.log.value(self._read(sel, by=by, step_ms=self._grid.step_ms))

    def _in_steps(self, summaries: Summaries) -> list[CallSummary]:
        by_step: dict[int, list[CallSummary]] = defaultdict(list)
        for (_, step), summary in summaries.items():
            by_step[step].append(summary)
        return [CallSummary.together(by_step[step]) for step in range(self._grid.steps)]

    @cached_property
    def _by_release(self) -> Summaries:
        return self._read_steps(self._sel, self._reader.by_release)

    @cached_property
    def _earlier(self) -> Summaries:
        """The runs that ended between the start of the range and that of the grid."""
        return {} if self._before_grid is None else self._reader.log.value(self._read(self._before_grid))

    def per_ms(self, kind: ProfileType) -> list[float]:
        """Return the rate of a profile type in each step.

        In short steps, one upload more or less would look like a spike, so uploads are spread over their durations.
        """
        reader, grid = self._reader, self._grid
        totals: Sequence[float | None]
        if grid.step_ms in _SHORT_STEPS_MS:
            totals = read_points(reader, replace(self._sel, over_duration=True), kind, grid)
        elif kind == CALLS:
            totals = [summary.calls for summary in self.steps]
        else:
            cells = reader.log.value(reader.querier.totals(replace(self._sel, profile_type=kind), grid.step_ms, ()))
            totals = np.bincount(cells.step, cells.total, grid.steps)[: grid.steps].tolist()
        return [(total or 0) / grid.step_ms for total in totals]


def read_points(reader: PageReader, sel: Selection, kind: ProfileType, grid: TimeGrid) -> list[float | None]:
    """Return the sum of each step, or the average for a gauge. A step without profiles is None."""
    ends = range(grid.start_ms + grid.step_ms - 1, grid.end_ms, grid.step_ms)
    points = replace(sel, profile_type=kind, start_ms=ends[0], end_ms=ends[-1])
    lines = reader.log.value(reader.querier.select_series(points, grid.step_ms, (), None, False))
    values = {at: value for line in lines for at, value in zip(line.timestamps_ms, line.values, strict=True)}
    return [values.get(at) for at in ends]
