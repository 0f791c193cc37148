"""Reads the cores, memory and release of services in a period and the one before it, for reports and the overview."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.releases.current import CurrentRelease
from ingest.insights.releases.detection import Release, releases_in
from ingest.insights.service_stats.current import ResultHandler, read_current
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import GaugeAverage, QueryRejectedError, Selection, whole
from ingest.time_units import MS_PER_MINUTE, NS_PER_MS

#: Maximum number of steps in a period: the hours of a week.
_STEPS: Final = 168
#: A new label value counts as a release if it first appears at least ``_NEW_STEPS`` steps after another value. A known
#: value counts as a release again after being absent for ``_QUIET_STEPS`` steps.
_NEW_STEPS, _QUIET_STEPS = 2, 6
#: The previous period is compared only if its profiles cover at least this fraction of the time that they cover in
#: the current period.
MIN_COVERAGE: Final = 0.9

#: One value per step; NaN for steps without profiles.
Steps = NDArray[np.float64]
#: Cores by service and profile type, then by release.
_Cores = dict[tuple[str, ProfileType], dict[str, Steps]]


@dataclass(frozen=True, slots=True)
class Period:
    """A time range that is divided into equal steps.

    Times are Unix milliseconds. A step includes its end but not its start.
    """

    from_ms: int
    step_ms: int
    steps: int

    @classmethod
    def of(cls, from_ms: int, until_ms: int) -> Period:
        """Return the period that covers a time range in steps of whole minutes.

        The period may start up to one step before the range, so that it consists of a whole number of steps.
        """
        step_ms = MS_PER_MINUTE * -(-(until_ms - from_ms) // (_STEPS * MS_PER_MINUTE))
        steps = -(-(until_ms - from_ms) // step_ms)
        return cls(until_ms - steps * step_ms, step_ms, steps)

    @property
    def length_ms(self) -> int:
        return self.steps * self.step_ms

    @property
    def until_ms(self) -> int:
        return self.from_ms + self.length_ms

    @property
    def before(self) -> Period:
        """The preceding period, which ends where this period begins."""
        return Period(self.from_ms - self.length_ms, self.step_ms, self.steps)

    def time_of(self, step: int) -> int:
        """Return the start of a step."""
        return self.from_ms + step * self.step_ms

    def step_of(self, time_ms: int) -> int:
        """Return the index of the last step that starts at or before ``time_ms``."""
        return (time_ms - self.from_ms) // self.step_ms


@dataclass(frozen=True)
class Usage:
    """The CPU usage of one service."""

    name: str
    cpu_type: ProfileType
    #: Cores by the value of the release label, which is empty for profiles without it.
    by_release: Mapping[str, Steps]
    by_release_before: Mapping[str, Steps]

    @cached_property
    def line(self) -> Steps:
        """The CPU usage in cores at each step, summed over all releases."""
        return sum_steps(list(self.by_release.values()))

    @cached_property
    def line_before(self) -> Steps | None:
        """The CPU usage in cores per step during the previous period, or None if that period has too few profiles."""
        return _to_compare(list(self.by_release_before.values()), self.line)

    @property
    def cores(self) -> float:
        """The average CPU usage in cores over the period."""
        return average(self.line)

    @property
    def cores_before(self) -> float | None:
        """The average CPU usage in cores during the previous period, or None if that period has too few profiles."""
        before = self.line_before
        return None if before is None else average(before)

    def step_starts_by_release(self, period: Period) -> dict[str, list[int]]:
        """Return the start of each step in which a release has profiles, in both periods, in ascending order."""
        seen: dict[str, list[int]] = defaultdict(list)
        for steps, lines in ((period.before, self.by_release_before), (period, self.by_release)):
            for release in lines.keys() - {""}:
                seen[release] += map(steps.time_of, np.flatnonzero(np.isfinite(lines[release])).tolist())
        return {release: times for release, times in seen.items() if times}

    def releases(self, period: Period, since_ms: int) -> list[Release]:
        """Return the releases that started at or after ``since_ms``, which may be in the previous period.

        Each transition between two releases is listed only once.
        """
        seen = {(self.name, release): times for release, times in self.step_starts_by_release(period).items()}
        begun = releases_in(seen, _NEW_STEPS * period.step_ms)
        new = [release for release in begun if release.first_seen_ms == seen[self.name, release.value][0]]
        first: dict[tuple[str, str], Release] = {}
        for release in (*new, *releases_in(seen, _QUIET_STEPS * period.step_ms)):
            if release.first_seen_ms >= since_ms:
                first.setdefault((release.before, release.value), release)
        return list(first.values())


def sum_steps(lines: list[Steps]) -> Steps:
    """Sum several time series step by step. A step of the sum is NaN only if that step is NaN in every series."""
    total: Steps = np.where(np.isfinite(lines).any(axis=0), np.nansum(lines, axis=0), np.nan)
    return total


def _to_compare(lines_before: list[Steps], now: Steps) -> Steps | None:
    """Return the sum of the previous period's series, or None if too few steps have data for a comparison."""
    before = sum_steps(lines_before) if lines_before else None
    return before if before is not None and np.isfinite(before).sum() >= MIN_COVERAGE * np.isfinite(now).sum() else None


def average(line: Steps) -> float:
    """Return the average over all steps. Steps without profiles count as zero."""
    return float(np.nansum(line)) / len(line)


class CoreUsage(NamedTuple):
    """The CPU usage of all services, in cores."""

    period: Period  #: the period that the figures cover
    services: list[Usage]  #: sorted by cores, highest first
    #: total in the previous period, including services that have stopped; None if it has too few profiles
    before: Steps | None


class MemoryUsage(NamedTuple):
    """The memory in use of one service, summed over its processes."""

    profile_type: ProfileType
    average: GaugeAverage  #: in bytes, over the time for which the service has profiles


@dataclass(frozen=True, slots=True)
class UsageReader:
    """Reads the usage of the matching services. Methods raise QueryRejectedError and UnavailableError.

    If two profilers cover a service, the one that reports more is used.
    """

    querier: Querier
    tenants: tuple[str, ...]
    matchers: tuple[Matcher, ...]
    release_label: str
    value: ResultHandler = whole

    def read(self, requested: Period) -> CoreUsage:
        """Return the CPU usage of the services that have CPU profiles in a period.

        If the previous period has no profiles, the requested period is trimmed to the part that has profiles, so that
        the days before profiling began do not make services look idle.
        """
        now, before = self._cores(requested), self._cores_before(requested)
        period = requested
        if now and not before:
            period, now = self._with_profiles(requested, now)
            if (finer := Period.of(period.from_ms, period.until_ms)).step_ms < period.step_ms:
                period, now = self._with_profiles(finer, self._cores(finer))
        earlier, services = _by_service(before, {}), _by_service(now, before)
        total = sum_steps([usage.line for usage in services]) if services else np.zeros(0)
        return CoreUsage(period, services, _to_compare([usage.line for usage in earlier], total))

    def cores(self, period: Period) -> list[Usage]:
        """Return the CPU usage of the services that have CPU profiles in a period or in the one before it."""
        before = self._cores_before(period)
        stopped = {key: {"": np.full(period.steps, np.nan)} for key in before}
        return _by_service(stopped | self._cores(period), before)

    def names(self, period: Period) -> tuple[str, ...]:
        """Return the services with profiles of any type."""
        return self.value(self.querier.label_values(self._selection(period, None), LABEL_SERVICE_NAME))

    def memory(self, start_ms: int, end_ms: int) -> dict[str, MemoryUsage]:
        """Return each service's memory in use in a range whose ends are inclusive."""
        types = self.value(self.querier.profile_types(self.tenants, start_ms, end_ms))
        usages = [
            (name, MemoryUsage(gauge, average))
            for gauge in types
            if gauge.is_gauge and gauge.sample_unit == "bytes"
            for name, average in self.averages(gauge, start_ms, end_ms).items()
        ]
        return dict(sorted(usages, key=lambda item: item[1].average.value))

    def averages(self, gauge: ProfileType, start_ms: int, end_ms: int) -> dict[str, GaugeAverage]:
        """Return each service's average of a gauge in a range whose ends are inclusive."""
        sel = Selection(self.tenants, self.matchers, gauge, start_ms, end_ms)
        averages = self.value(self.querier.gauge_averages(sel, (LABEL_SERVICE_NAME,)))
        return {label_value(average.labels, LABEL_SERVICE_NAME): average for average in averages}

    def running(self, period: Period, services: Sequence[Usage]) -> dict[str, CurrentRelease]:
        """Return the release that each service runs at the end of the period."""
        current: dict[str, CurrentRelease] = {}
        for cpu_type in {usage.cpu_type for usage in services}:
            ends = {
                usage.name: {
                    name: [at + period.step_ms for at in times]
                    for name, times in usage.step_starts_by_release(period).items()
                }
                for usage in services
                if usage.cpu_type == cpu_type
            }
            sel = self._selection(period, cpu_type)
            current |= read_current(self.querier, sel, self.release_label, ends, period.step_ms, self.value)
        return current

    def lines(self, period: Period, profile_type: ProfileType, label: str = "") -> dict[tuple[str, str], Steps]:
        """Return the sum of each step, or the average for a gauge, by service and by the value of ``label``."""
        # A point covers the step before it, so the first point is one step after the start.
        sel = Selection(self.tenants, self.matchers, profile_type, period.time_of(1), period.until_ms)
        group_by = (LABEL_SERVICE_NAME, label) if label else (LABEL_SERVICE_NAME,)
        lines = {}
        for line in self.value(self.querier.select_series(sel, period.step_ms, group_by, None, average=False)):
            values = np.full(period.steps, np.nan)
            at = (np.array(line.timestamps_ms, np.int64) - period.from_ms - 1) // period.step_ms
            values[np.minimum(at, period.steps - 1)] = line.values
            if np.isfinite(values).any():
                lines[label_value(line.labels, LABEL_SERVICE_NAME), label_value(line.labels, label)] = values
        return lines

    def _selection(self, period: Period, profile_type: ProfileType | None) -> Selection:
        return Selection(self.tenants, self.matchers, profile_type, period.from_ms + 1, period.until_ms)

    def _with_profiles(self, period: Period, cores: _Cores) -> tuple[Period, _Cores]:
        if not cores:  # the profiles were deleted since the previous query
            return period, cores
        seen = np.flatnonzero(np.isfinite(sum_steps([line for lines in cores.values() for line in lines.values()])))
        first, end = int(seen[0]), int(seen[-1]) + 1
        cut = {key: {value: line[first:end] for value, line in lines.items()} for key, lines in cores.items()}
        return Period(period.time_of(first), period.step_ms, end - first), cut

    def _cores_before(self, period: Period) -> _Cores:
        try:
            return self._cores(period.before) if period.before.from_ms > 0 else {}
        except QueryRejectedError:  # the previous period is beyond the tenant's query limits
            return {}

    def _cores(self, period: Period) -> _Cores:
        cores: _Cores = {}
        for cpu_type in self.value(self.querier.profile_types(self.tenants, period.from_ms + 1, period.until_ms)):
            if cpu_type.is_cpu_time:
                for (name, release), line in self.lines(period, cpu_type, self.release_label).items():
                    cores.setdefault((name, cpu_type), {})[release] = line / (period.step_ms * NS_PER_MS)
        return cores


def _by_service(cores: _Cores, before: _Cores) -> list[Usage]:
    usages = [Usage(*key, lines, before.get(key, {})) for key, lines in cores.items()]
    by_name = {usage.name: usage for usage in sorted(usages, key=lambda usage: usage.cores)}
    return sorted(by_name.values(), key=lambda usage: (-usage.cores, usage.name))
