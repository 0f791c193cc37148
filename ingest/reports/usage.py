"""Reads the CPU and memory usage of services in a report's period and in the previous period."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection, whole
from ingest.releases.current import current_releases
from ingest.releases.detection import Release, releases_in
from ingest.time_units import MS_PER_MINUTE, NS_PER_MS

#: Maximum number of steps in a period: the hours of a week.
_STEPS: Final = 168
#: A new label value counts as a release if it first appears at least ``_NEW_STEPS`` steps after another value. A known
#: value counts as a release again after being absent for ``_QUIET_STEPS`` steps.
_NEW_STEPS, _QUIET_STEPS = 2, 6
#: The previous period is compared only if it has enough steps with data: at least this fraction of the number in the
#: current period.
_ENOUGH: Final = 0.9

#: One value per step; NaN for steps without profiles.
Steps = NDArray[np.float64]
#: Cores by service and profile type, then by release.
_Cores = dict[tuple[str, ProfileType], dict[str, Steps]]


@dataclass(frozen=True, slots=True)
class Period:
    """A time range that is divided into equal steps of whole minutes.

    Times are Unix milliseconds. A step includes its end but not its start.
    """

    from_ms: int
    step_ms: int
    steps: int

    @classmethod
    def of(cls, from_ms: int, until_ms: int) -> Period:
        """Return the period that covers a time range.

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
        return added(list(self.by_release.values()))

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

    @property
    def release(self) -> str:
        """The most recently seen release. If several releases were last seen in the same step, the newest is chosen."""
        seen = {value: np.flatnonzero(np.isfinite(line)) for value, line in self.by_release.items() if value}
        return max(seen, key=lambda value: (seen[value][-1], seen[value][0], value), default="")

    def releases(self, period: Period, since_ms: int) -> list[Release]:
        """Return the releases that started at or after ``since_ms``, which may be in the previous period.

        Each transition between two releases is listed only once.
        """
        seen: dict[tuple[str, str], list[int]] = defaultdict(list)
        for of, lines in ((period.before, self.by_release_before), (period, self.by_release)):
            for value in lines.keys() - {""}:
                seen[self.name, value] += map(of.time_of, np.flatnonzero(np.isfinite(lines[value])).tolist())
        begun = releases_in(seen, _NEW_STEPS * period.step_ms)
        new = [one for one in begun if one.first_seen_ms == seen[self.name, one.value][0]]
        first: dict[tuple[str, str], Release] = {}
        for one in (*new, *releases_in(seen, _QUIET_STEPS * period.step_ms)):
            if one.first_seen_ms >= since_ms:
                first.setdefault((one.before, one.value), one)
        return list(first.values())


def added(lines: list[Steps]) -> Steps:
    """Sum several time series step by step. A step of the sum is NaN only if that step is NaN in every series."""
    found: Steps = np.where(np.isfinite(lines).any(axis=0), np.nansum(lines, axis=0), np.nan)
    return found


def _to_compare(lines_before: list[Steps], now: Steps) -> Steps | None:
    """Return the sum of the previous period's series, or None if too few steps have data for a comparison."""
    before = added(lines_before) if lines_before else None
    return before if before is not None and np.isfinite(before).sum() >= _ENOUGH * np.isfinite(now).sum() else None


def average(line: Steps) -> float:
    """Return the average over all steps. Steps without profiles count as zero."""
    return float(np.nansum(line)) / len(line)


class CoreUsage(NamedTuple):
    """The CPU usage of all services, in cores."""

    period: Period  #: the period that the figures cover
    services: list[Usage]  #: sorted by cores, highest first
    #: total in the previous period, including services that have stopped; None if it has too few profiles
    before: Steps | None


@dataclass(frozen=True, slots=True)
class UsageReader:
    """Reads the usage of a tenant's matching services. Methods raise QueryRejectedError and UnavailableError."""

    querier: Querier
    tenant: str
    matchers: tuple[Matcher, ...]
    release_label: str

    def read(self, requested: Period) -> CoreUsage:
        """Return the CPU usage of the services.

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
        total = added([one.line for one in services]) if services else np.zeros(0)
        return CoreUsage(period, services, _to_compare([one.line for one in earlier], total))

    def names(self, period: Period) -> tuple[str, ...]:
        """Return the services with profiles of any type."""
        return whole(self.querier.label_values(self._selection(period, None), LABEL_SERVICE_NAME))

    def memory(self, period: Period) -> dict[str, float]:
        """Return each service's memory in use in bytes, averaged over the time for which the service has profiles."""
        found: dict[str, float] = {}
        for one in self._types(period):
            if one.is_gauge and one.sample_unit == "bytes":
                for gauge in whole(self.querier.gauge_averages(self._selection(period, one), (LABEL_SERVICE_NAME,))):
                    name = label_value(gauge.labels, LABEL_SERVICE_NAME)
                    found[name] = max(found.get(name, 0.0), gauge.value)
        return found

    def running(self, period: Period, services: Sequence[Usage]) -> dict[str, str]:
        """Return the release that each service runs at the end of the period.

        A single step can contain both a release and its rollback, so the end of the period is read again in one-minute
        steps.
        """
        found = {one.name: one.release for one in services}
        changed = [one for one in services if len(one.by_release) > 1]
        for cpu_type in {one.cpu_type for one in changed}:
            with suppress(QueryRejectedError):  # the tenant's limits allow only shorter ranges
                current = whole(current_releases(self.querier, self._selection(period, cpu_type), self.release_label))
                names = {one.name for one in changed if one.cpu_type == cpu_type}
                found |= {name: current[name].value for name in names & current.keys()}
        return found

    def _selection(self, period: Period, one: ProfileType | None) -> Selection:
        return Selection((self.tenant,), self.matchers, one, period.from_ms + 1, period.until_ms)

    def _with_profiles(self, period: Period, cores: _Cores) -> tuple[Period, _Cores]:
        if not cores:  # the profiles were deleted since the previous query
            return period, cores
        seen = np.flatnonzero(np.isfinite(added([line for lines in cores.values() for line in lines.values()])))
        first, end = int(seen[0]), int(seen[-1]) + 1
        cut = {key: {value: line[first:end] for value, line in lines.items()} for key, lines in cores.items()}
        return Period(period.time_of(first), period.step_ms, end - first), cut

    def _cores_before(self, period: Period) -> _Cores:
        try:
            return self._cores(period.before) if period.before.from_ms > 0 else {}
        except QueryRejectedError:  # the previous period is beyond the tenant's query limits
            return {}

    def _cores(self, period: Period) -> _Cores:
        found: _Cores = {}
        for one in self._types(period):
            if one.is_cpu_time:
                for (name, release), line in self._lines(period, one):
                    found.setdefault((name, one), {})[release] = line / (period.step_ms * NS_PER_MS)
        return found

    def _types(self, period: Period) -> tuple[ProfileType, ...]:
        return whole(self.querier.profile_types((self.tenant,), period.from_ms + 1, period.until_ms))

    def _lines(self, period: Period, one: ProfileType) -> Iterator[tuple[tuple[str, str], Steps]]:
        label = self.release_label
        # A point covers the step before it, so the first point is one step after the start.
        selection = Selection((self.tenant,), self.matchers, one, period.time_of(1), period.until_ms)
        group_by = (LABEL_SERVICE_NAME, label) if label else (LABEL_SERVICE_NAME,)
        for line in whole(self.querier.select_series(selection, period.step_ms, group_by, None, average=False)):
            values = np.full(period.steps, np.nan)
            at = (np.array(line.timestamps_ms, np.int64) - period.from_ms - 1) // period.step_ms
            values[np.minimum(at, period.steps - 1)] = line.values
            if np.isfinite(values).any():
                yield (label_value(line.labels, LABEL_SERVICE_NAME), label_value(line.labels, label)), values


def _by_service(cores: _Cores, before: _Cores) -> list[Usage]:
    found = [Usage(name, one, lines, before.get((name, one), {})) for (name, one), lines in cores.items()]
    # If a service has several CPU profile types, use the one with the highest usage.
    by_name = {one.name: one for one in sorted(found, key=lambda one: one.cores)}
    return sorted(by_name.values(), key=lambda one: (-one.cores, one.name))
