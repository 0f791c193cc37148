"""Divides the CPU usage of services into the steps of a period and the one before it, for reports and the overview."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.insights.releases.detection import Release, releases_in
from ingest.insights.service_stats.activity import aligned, read_steps
from ingest.insights.service_stats.reader import ServiceReader
from ingest.insights.service_stats.services import ServiceSummary, read_services
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE, NS_PER_MS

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


@dataclass(frozen=True, slots=True)
class Period:
    """A time range that is divided into equal steps, of which the last may be cut short.

    Times are Unix milliseconds. The period and its steps include their start but not their end.
    """

    from_ms: int
    until_ms: int
    step_ms: int

    @classmethod
    def of(cls, from_ms: int, until_ms: int, steps: int | None = None) -> Period:
        """Divide a time range. By default, the steps are as close to whole minutes as its length allows."""
        length_ms = until_ms - from_ms
        minutes = -(-length_ms // (_STEPS * MS_PER_MINUTE))
        steps = steps or -(-length_ms // (minutes * MS_PER_MINUTE))
        return cls(from_ms, until_ms, -(-length_ms // steps))

    @property
    def length_ms(self) -> int:
        return self.until_ms - self.from_ms

    @property
    def steps(self) -> int:
        return -(-self.length_ms // self.step_ms)

    @property
    def before(self) -> Period:
        """The preceding period, which ends where this period begins."""
        return Period(self.from_ms - self.length_ms, self.from_ms, self.step_ms)

    def selection(self, sel: Selection) -> Selection:
        """Return ``sel`` with this period as its range."""
        return replace(sel, start_ms=self.from_ms, end_ms=self.until_ms - 1)

    def time_of(self, step: int) -> int:
        """Return the start of a step, or the end of the period for the step after the last."""
        return min(self.from_ms + step * self.step_ms, self.until_ms)

    def step_of(self, time_ms: int) -> int:
        """Return the index of the last step that starts at or before ``time_ms``."""
        return (time_ms - self.from_ms) // self.step_ms


@dataclass(frozen=True)
class Usage:
    """The CPU usage of one service in a period."""

    service: ServiceSummary
    period: Period
    #: Cores by the value of the release label, which is empty for profiles without it.
    by_release: Mapping[str, Steps]
    earlier: Usage | None = None  #: in the preceding period, unless the service had no profiles of this type then

    @property
    def name(self) -> str:
        return self.service.name

    @property
    def cpu_type(self) -> ProfileType:
        return self.service.main_type

    @cached_property
    def line(self) -> Steps:
        """The CPU usage in cores at each step, summed over all releases."""
        edges_ms = np.array([self.period.time_of(step) for step in range(self.period.steps + 1)])
        unsampled = self.service.script.unsampled.resampled(edges_ms) / (self.period.step_ms * NS_PER_MS)
        return sum_steps([*self.by_release.values(), np.where(unsampled > 0, unsampled, np.nan)])

    @property
    def cores(self) -> float:
        """The average CPU usage in cores while the service ran."""
        return self.service.mean_cores

    @cached_property
    def baseline(self) -> Usage | None:
        """The usage in the preceding period, unless that has too few profiles for a comparison."""
        return self.earlier if self.earlier and is_comparable(self.earlier.line, self.line) else None

    def step_starts_by_release(self) -> dict[str, list[int]]:
        """Return the start of each step in which a release has profiles, in both periods, in ascending order."""
        seen: dict[str, list[int]] = defaultdict(list)
        for usage in filter(None, (self.earlier, self)):
            for release in usage.by_release.keys() - {""}:
                seen[release] += map(
                    usage.period.time_of, np.flatnonzero(np.isfinite(usage.by_release[release])).tolist()
                )
        return seen

    def releases(self, since_ms: int) -> list[Release]:
        """Return the releases that started at or after ``since_ms``, which may be in the previous period.

        Each transition between two releases is listed only once.
        """
        seen = {(self.name, release): times for release, times in self.step_starts_by_release().items()}
        begun = releases_in(seen, _NEW_STEPS * self.period.step_ms)
        new = [release for release in begun if release.first_seen_ms == seen[self.name, release.value][0]]
        new += (release for release in self._deployed() if all(release.value != known.value for known in new))
        first: dict[tuple[str, str], Release] = {}
        for release in (*new, *releases_in(seen, _QUIET_STEPS * self.period.step_ms)):
            if release.first_seen_ms >= since_ms:
                first.setdefault((release.before, release.value), release)
        return list(first.values())

    def _deployed(self) -> Iterator[Release]:
        """Yield the new releases that the service's page marks. They may follow each other within one step."""
        deployed = {name for _, name in self.service.deployments} - {*(self.earlier.by_release if self.earlier else ())}
        for release, before in pairwise(self.service.activity.releases):
            if release.name in deployed & self.by_release.keys():
                step = int(np.argmax(np.isfinite(self.by_release[release.name])))
                yield Release(self.name, release.name, self.period.time_of(step), before.name)


def sum_steps(lines: list[Steps]) -> Steps:
    """Sum several time series step by step. A step of the sum is NaN only if that step is NaN in every series."""
    total: Steps = np.where(np.isfinite(lines).any(axis=0), np.nansum(lines, axis=0), np.nan)
    return total


def is_comparable(before: Steps, now: Steps) -> bool:
    """Return whether enough steps of the previous period have profiles for a comparison."""
    return bool(np.isfinite(before).sum() >= MIN_COVERAGE * np.isfinite(now).sum())


def average(line: Steps) -> float:
    """Return the average over all steps. Steps without profiles count as zero."""
    return float(np.nansum(line)) / len(line)


def read_earlier(reader: ServiceReader, sel: Selection, period: Period) -> tuple[list[ServiceSummary], list[Usage]]:
    """Return the services of the period before ``period`` and their usage, unless the query limits exclude it."""
    try:
        if period.before.from_ms > 0:
            services = read_services(reader, aligned(reader.bounded(period.before.selection(sel))), with_memory=False)
            return services, read_usage(reader, sel, period.before, services)
    except QueryRejectedError:
        pass
    return [], []


def read_usage(
    reader: ServiceReader,
    sel: Selection,
    period: Period,
    services: Sequence[ServiceSummary],
    earlier: Sequence[Usage] = (),
) -> list[Usage]:
    """Return the usage of those of a period's ``services`` that have CPU time, the most CPU time first."""
    before, usages = {(usage.name, usage.cpu_type): usage for usage in earlier}, []
    for cpu_type in {service.main_type for service in services if service.main_type.is_cpu_time}:
        by_name = {service.name: service for service in services if service.main_type == cpu_type}
        typed = reader.bounded(replace(period.selection(sel), profile_type=cpu_type))
        for name, activity in read_steps(reader, typed, by_name, period.step_ms).items():
            lines = {release: _cores_by_step(period, totals) for release, totals in activity.steps.items()}
            usages.append(Usage(by_name[name], period, lines, before.get((name, cpu_type))))
    return sorted(usages, key=lambda usage: (-usage.service.cpu_ns, usage.name))


def _cores_by_step(period: Period, totals_ns: Mapping[tuple[int, int], int]) -> Steps:
    line = np.full(period.steps, np.nan)
    line[[period.step_of(start_ms) for start_ms, _ in totals_ns]] = list(totals_ns.values())
    cores: NDArray[np.float64] = line / (period.step_ms * NS_PER_MS)
    return cores
