"""Finds when each service and each of its releases sent profiles.

Rates are averages over that period, so that a service that has just started or has stopped does not seem idle.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise
from statistics import median_low
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.steps import SHORT_PERIOD_MS, totals_by_type
from ingest.insights.service_stats.reader import ServiceReader, any_of, including, narrowed
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.totals import Totals
from ingest.querier.types import Selection
from ingest.storage.sums.manifest import STEP_NS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

#: Longer ranges are read in whole UTC hours, which roll-ups can serve.
HOURLY_MS: Final = 13 * MS_PER_HOUR
#: The charts of longer ranges have steps that sums can serve.
_SUMMED_MS: Final = 7 * MS_PER_HOUR // 2
#: The finest step, which divides the usual upload intervals.
_FINE_MS: Final = 5 * MS_PER_SECOND
_STEPS: Final = 720
#: The first and last step of a period with fewer steps are read again in fine steps. This bounds its error to 2 %.
_EXACT_STEPS: Final = 100
#: If more steps are read again, neighbours share a query, although that also reads the time between them.
_MAX_SEPARATE_STEPS: Final = 4
#: How far before the range the previous release is searched for; the longest that the query limits allow is used.
_LOOK_BACKS_MS: Final = (7 * MS_PER_DAY, MS_PER_DAY, 3 * MS_PER_HOUR)


class ReleasePeriod(NamedTuple):
    """The start of a release's first step with profiles, and the end of its last."""

    name: str
    start_ms: int
    end_ms: int


@dataclass(frozen=True)
class ServiceActivity:
    """The totals of one service and profile type over time."""

    #: By release, then by the start and exclusive end of a step. Steps differ in length.
    steps: dict[str, dict[tuple[int, int], int]] = field(default_factory=lambda: defaultdict(dict))
    #: By release, the start of its first profile and the end of its last. Known only if the service ran briefly.
    exact_periods: Mapping[str, tuple[int, int]] = field(default_factory=dict)

    @cached_property
    def totals(self) -> list[tuple[tuple[int, int], int]]:
        """The steps in time order, each with its sum over all releases."""
        totals: Counter[tuple[int, int]] = Counter()
        for steps in self.steps.values():
            totals.update(steps)
        return sorted(totals.items())

    @cached_property
    def total(self) -> int:
        """The sum of all values."""
        return sum(sum(steps.values()) for steps in self.steps.values())

    @cached_property
    def interval_ms(self) -> int:
        """The usual time between profiles, or 0 if the steps are too long or too few to show it."""
        steps = [step for step, _ in self.totals]
        finest = min(end - start for start, end in steps)
        gaps = [later - start for (start, end), (later, _) in pairwise(steps) if end - start == finest]
        return usual if (usual := median_low(gaps or [0])) > finest else 0

    @cached_property
    def period(self) -> tuple[int, int]:
        """The start of the first profile and the end of the last, which is taken to be as long as the others."""
        steps = [step for step, _ in self.totals]
        return steps[0][0], max(steps[-1][1], steps[-1][0] + min(self.interval_ms, MS_PER_MINUTE))

    @cached_property
    def releases(self) -> list[ReleasePeriod]:
        """The named releases, newest first."""
        periods = [ReleasePeriod(name, min(steps)[0], max(steps)[1]) for name, steps in self.steps.items() if name]
        return sorted(periods, key=lambda period: (self.period_of(period.name), period.name), reverse=True)

    @property
    def exact_period(self) -> tuple[int, int] | None:
        """The start of the first profile and the end of the last, if they are known."""
        periods = self.exact_periods.values()
        return (min(start for start, _ in periods), max(end for _, end in periods)) if periods else None

    def period_of(self, release: str) -> tuple[int, int]:
        """Return when a release ran, as exactly as is known. Several short runs can fall into one step."""
        return self.exact_periods.get(release) or (min(self.steps[release])[0], max(self.steps[release])[1])

    def step_ends_by_release(self) -> dict[str, list[int]]:
        """Return the end times of each named release's steps, in ascending order. The last ends with the release."""
        last_ms = {name: self.period_of(name)[1] for name in self.steps if name}
        return {name: sorted(min(end, last) for _, end in self.steps[name]) for name, last in last_ms.items()}

    def resampled(self, edges_ms: NDArray[np.int64]) -> NDArray[np.float64]:
        """Return the totals between the edges. Each step is spread evenly over its length."""
        if not self.totals:
            return np.zeros(len(edges_ms) - 1)
        ends = np.cumsum([total for _, total in self.totals], dtype=np.float64)
        times_ms, sums = np.ravel([step for step, _ in self.totals]), np.repeat(np.append(0, ends), 2)[1:-1]
        return np.asarray(np.diff(np.interp(edges_ms, times_ms, sums)), np.float64)

    def refined(self, step: tuple[int, int], finer: ServiceActivity) -> ServiceActivity:
        """Return the activity with one step replaced by those of the finer steps that it consists of."""
        steps = {name: {at: total for at, total in own.items() if at != step} for name, own in self.steps.items()}
        inside = {
            name: {at: total for at, total in own.items() if step[0] <= at[0] < step[1]}
            for name, own in finer.steps.items()
        }
        return ServiceActivity(self.steps | {name: steps.get(name, {}) | own for name, own in inside.items() if own})


def aligned(sel: Selection, is_moving: bool = False) -> Selection:
    """Round the start of a long range up to a whole hour.

    A short range that moves with the clock is rounded up to a whole step, so that each page load sees the same steps.
    """
    length_ms, unit_ms = sel.end_ms - sel.start_ms, step_of(sel) if is_moving else 1
    if length_ms > (_SUMMED_MS if is_moving else HOURLY_MS):
        unit_ms = chart_unit_ms(length_ms)
    return replace(sel, start_ms=min(sel.end_ms, -(-sel.start_ms // unit_ms) * unit_ms))


def chart_unit_ms(length_ms: int) -> int:
    """Return the duration of which the steps of a range's charts are multiples."""
    return MS_PER_HOUR if length_ms > HOURLY_MS else STEP_NS // NS_PER_MS if length_ms > _SUMMED_MS else MS_PER_MINUTE


def step_of(sel: Selection) -> int:
    """Return the step in which the activity of a range is read."""
    length_ms = sel.end_ms - sel.start_ms
    unit_ms = MS_PER_HOUR if length_ms > HOURLY_MS else _FINE_MS
    return unit_ms * max(1, round(length_ms / (_STEPS * unit_ms)))


def read_activity(reader: ServiceReader, sel: Selection, services: Collection[str]) -> dict[str, ServiceActivity]:
    """Return the activity of those of ``services`` that have profiles of the selection's type."""
    step_ms = step_of(sel)
    activities = read_steps(reader, sel, services, step_ms)
    edges: dict[tuple[int, int], set[str]] = defaultdict(set)
    for name, activity in activities.items():
        steps = [step for step, _ in activity.totals]
        if step_ms > _FINE_MS and steps[-1][1] - steps[0][0] < _EXACT_STEPS * step_ms:
            edges[steps[0]].add(name)
            edges[steps[-1]].add(name)
    for steps in _read_together(sorted(edges)):
        names = {name for step in steps for name in edges[step]}
        within = replace(sel, start_ms=steps[0][0], end_ms=min(sel.end_ms, steps[-1][1] - 1))
        if len(steps) > 1:  # the other services would add hours of profiles
            within = narrowed(within, any_of(LABEL_SERVICE_NAME, names))
        finer = read_steps(reader, within, names, _FINE_MS)
        for step in steps:
            for name in edges[step] & finer.keys():
                activities[name] = activities[name].refined(step, finer[name])
    return activities


def _read_together(steps: Sequence[tuple[int, int]]) -> list[list[tuple[int, int]]]:
    """Divide ascending steps into groups of one query each, whose number does not grow with the services."""
    if len(steps) <= _MAX_SEPARATE_STEPS:
        return [[step] for step in steps]
    groups: list[list[tuple[int, int]]] = []
    for step in steps:
        if not groups or step[1] - groups[-1][0][0] > HOURLY_MS:
            groups.append([])
        groups[-1].append(step)
    return groups


def read_fine_activities(
    reader: ServiceReader, sel: Selection, services: Mapping[ProfileType, Collection[str]]
) -> dict[ProfileType, dict[str, ServiceActivity]]:
    """Like :func:`read_activity` for a range of minutes, with one query for the services of several types."""
    if not services:
        return {}
    sel = including(sel, {name for names in services.values() for name in names})
    tables = reader.log.value(totals_by_type(reader.querier, sel, list(services), _FINE_MS, reader.by_release))
    return {
        kind: _activities(reader, sel, services[kind], _FINE_MS, totals)
        for kind, totals in zip(services, tables, strict=True)
    }


def with_exact_periods(
    reader: ServiceReader, sel: Selection, activities: dict[str, ServiceActivity]
) -> dict[str, ServiceActivity]:
    """Add the exact periods to each service that ran briefly, if its profiles have durations."""
    short = {
        name: activity.period
        for name, activity in activities.items()
        if activity.period[1] - activity.period[0] < SHORT_PERIOD_MS
    }
    if not short or sel.is_gauge:
        return activities
    starts, ends = zip(*short.values(), strict=True)
    sel = replace(including(sel, short), start_ms=min(starts), end_ms=min(sel.end_ms, max(ends)))
    periods: dict[str, dict[str, tuple[int, int]]] = defaultdict(dict)
    for labels, period in reader.log.value(reader.querier.periods(sel, reader.by_release)).items():
        periods[label_value(labels, LABEL_SERVICE_NAME)][label_value(labels, reader.release_label)] = period
    complete = [name for name in short if periods[name].keys() >= activities[name].steps.keys()]
    return activities | {name: replace(activities[name], exact_periods=periods[name]) for name in complete}


def earlier_releases(reader: ServiceReader, sel: Selection, service: str) -> list[ReleasePeriod]:
    """Return the releases of a service in the days before the range, to the hour, newest first."""
    for back_ms in _LOOK_BACKS_MS:
        start_ms = max(1, (sel.start_ms - back_ms) // MS_PER_HOUR + 1) * MS_PER_HOUR
        earlier = replace(sel, start_ms=start_ms, end_ms=max(1, sel.start_ms - 1))
        if reader.querier.reads_all_of(earlier):
            return read_steps(reader, earlier, [service], MS_PER_HOUR).get(service, ServiceActivity()).releases
    return []


def read_steps(
    reader: ServiceReader, sel: Selection, services: Collection[str], step_ms: int
) -> dict[str, ServiceActivity]:
    """Like :func:`read_activity`, in equal steps from the start of the selection."""
    totals = reader.log.value(reader.querier.totals(including(sel, services), step_ms, reader.by_release))
    return _activities(reader, sel, services, step_ms, totals)


def _activities(
    reader: ServiceReader, sel: Selection, services: Collection[str], step_ms: int, totals: Totals
) -> dict[str, ServiceActivity]:
    keys = [
        (label_value(labels, LABEL_SERVICE_NAME), label_value(labels, reader.release_label)) for labels in totals.groups
    ]
    activities: Mapping[str, ServiceActivity] = defaultdict(ServiceActivity)
    starts = (sel.start_ms + totals.step * step_ms).tolist()
    for group, start_ms, total in zip(totals.group.tolist(), starts, totals.total.tolist(), strict=True):
        service, release = keys[group]
        activities[service].steps[release][start_ms, start_ms + step_ms] = total
    return {name: activity for name, activity in activities.items() if name in services}
