"""Resource usage of each service compared with the preceding period, for ``/api/v1/overview``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import pairwise
from statistics import fmean
from typing import Any, Final

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.querier.costs import averaging_start
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryRejectedError, QueryResult, Selection, TimeSeries
from ingest.releases.current import CurrentRelease, Rollback, current_in, current_releases
from ingest.service_stats.reader import including
from ingest.time_units import MS_PER_SECOND, NS_PER_MS

#: A service is compared with the preceding period only if that period has enough profiles. They must cover at least
#: this fraction of the time that profiles cover in the range.
_ENOUGH: Final = 0.9
#: The minimum increases at which a service is flagged. The first is relative to the service's earlier usage, and the
#: second to the cores of all services.
_RISE: Final = 0.2
_PART_OF_ALL: Final = 0.02
#: Number of steps per range, used to find how much of the range has CPU profiles. For a one-day range, each step is one
#: hour.
_STEPS: Final = 24
#: The time of the first profile is found to within a second, or a step divided by this number if that is longer.
_FINE_STEPS: Final = 10_000
#: A release that reappears counts as deployed again if it was absent for more than this many steps.
_MISSED_STEPS: Final = 2

#: One value per step of a range; None for a step without profiles.
Steps = tuple[float | None, ...]


@dataclass(frozen=True, slots=True)
class Amount:
    """The average usage in a range, and in an earlier period for comparison.

    A value is None if its period has too few profiles. The earlier period needs about as much profiled time as the
    range.
    """

    now: float | None = None
    before: float | None = None

    @property
    def rise(self) -> float:
        """The increase over the earlier period, or 0 if either value is unknown."""
        return 0.0 if self.now is None or self.before is None else self.now - self.before

    @property
    def has_risen(self) -> bool:
        """Whether usage rose by more than the fraction ``_RISE`` of the earlier usage. Less is normal noise."""
        return self.rise > _RISE * (self.before or 0)


@dataclass(frozen=True, slots=True)
class ServiceUsage:
    """CPU and memory usage of one service."""

    name: str
    cores: Amount = Amount()
    cpu_type: str = ""  #: id of the profile type that the cores are from
    memory: Amount = Amount()  #: bytes in use by all its processes
    memory_type: str = ""
    release: str = ""  #: newest release that is still running; empty if the service has no release label
    previous_release: str = ""  #: set only if the newest release started within the range
    rollback: Rollback | None = None  #: set only if it happened within the range
    cores_by_step: Steps = ()
    memory_by_step: Steps = ()

    def reasons(self, cores_of_all: float) -> tuple[str, ...]:
        """Return the reasons why the service needs attention. Each is a phrase to display after the service's name."""
        found = []
        if self.cores.has_risen and self.cores.rise > _PART_OF_ALL * cores_of_all:
            since = f"; release {self.release} is new" if self.previous_release else ""
            if self.rollback is not None:
                since = f"; release {self.rollback.withdrawn} was rolled back"
            found.append(f"uses {self.cores.rise:.2g} cores more than before{since}")
        if self.memory.has_risen:
            found.append(f"has {self.memory.rise / (self.memory.before or 1):.0%} more memory in use than before")
        return tuple(found)


@dataclass(frozen=True, slots=True)
class Overview:
    """The services that have CPU or memory profiles in a range."""

    services: tuple[ServiceUsage, ...]  #: sorted by cores in descending order
    cores_from_ms: int  #: start of the period that cores are averaged over

    @property
    def cores(self) -> float:
        """Total CPU usage of all services, in cores."""
        return sum(one.cores.now or 0 for one in self.services)


def overview(
    querier: Querier, tenants: tuple[str, ...], start_ms: int, end_ms: int, release_label: str
) -> QueryResult[Overview]:
    """Return the usage of all services in a range. Raises QueryRejectedError and UnavailableError."""
    types = querier.profile_types(tenants, start_ms, end_ms)
    step_ms = max(1, (end_ms - start_ms) // _STEPS)
    # A point covers the step that ends at its timestamp, so the first point is one step after the start.
    steps = {one: Selection(tenants, (), one, end_ms - (_STEPS - 1) * step_ms, end_ms) for one in types.value}
    services: dict[str, ServiceUsage] = {}
    results: list[QueryResult[Any]] = []
    for one in (one for one in types.value if one.is_gauge and one.sample_unit == "bytes"):
        results.append(querier.select_series(steps[one], step_ms, (LABEL_SERVICE_NAME,), None, average=False))
        held = _by_service(results[-1].value, "")
        for name, memory in _memory(querier, replace(steps[one], start_ms=start_ms), results).items():
            usage = services.get(name, ServiceUsage(name))
            if (memory.now or 0) >= (usage.memory.now or 0):
                by_step = held.get(name, _Points()).by_step(end_ms, step_ms, 1)
                services[name] = replace(usage, memory=memory, memory_type=one.id, memory_by_step=by_step)
    cpu = {one: _cpu(querier, steps[one], step_ms, release_label, results) for one in types.value if one.is_cpu_time}
    from_ms = start_ms
    if averaging_start(start_ms, end_ms, end_ms) > start_ms:  # in a short range, the first profile makes no difference
        firsts = (_first_ms(querier, steps[one], step_ms, timelines) for one, timelines in cpu.items())
        from_ms = averaging_start(start_ms, end_ms, min(firsts, default=start_ms))
    for one, timelines in cpu.items():
        releases = _releases(querier, steps[one], release_label, timelines, step_ms, results)
        for name, lines in timelines.items():
            usage = services.get(name, ServiceUsage(name))
            cores = lines.cores(start_ms, max(1, end_ms - from_ms) * NS_PER_MS)
            if (cores.now or 0) >= (usage.cores.now or 0):  # if two profilers cover the service, use the higher value
                release, rollback = releases[name].value, releases[name].rollback
                services[name] = replace(
                    usage,
                    cores=cores,
                    cpu_type=one.id,
                    release=release,
                    previous_release=lines.previous_release(release, start_ms),
                    rollback=rollback if rollback is not None and rollback.at_ms >= start_ms else None,
                    cores_by_step=lines.by_step(end_ms, step_ms, step_ms * NS_PER_MS),
                )
    used = [one for one in services.values() if (one.cores.now, one.memory.now) != (None, None)]
    used.sort(key=lambda one: (-(one.cores.now or 0), -(one.memory.now or 0), one.name))
    sources = together([types.sources, *(one.sources for one in results)])
    return QueryResult(Overview(tuple(used), from_ms), sources, sum(one.profiles for one in results))


def _cpu(
    querier: Querier, steps: Selection, step_ms: int, release_label: str, results: list[QueryResult[Any]]
) -> Mapping[str, _Points]:
    """Return each service's CPU timeline for the selection ``steps`` and for the equally long period before it.

    The query results are appended to ``results``.
    """
    group_by = (LABEL_SERVICE_NAME, release_label) if release_label else (LABEL_SERVICE_NAME,)
    before = replace(steps, start_ms=steps.start_ms - _STEPS * step_ms, end_ms=steps.start_ms - step_ms)
    found = [querier.select_series(one, step_ms, group_by, None, average=False) for one in (before, steps)]
    results += found
    return _by_service((line for result in found for line in result.value), release_label)


def _first_ms(querier: Querier, steps: Selection, step_ms: int, timelines: Mapping[str, _Points]) -> int:
    """Return the time of the first profile in the selection ``steps``, rounded up.

    If there are no profiles, return the end of the selection.
    """
    ends = (time_ms for lines in timelines.values() for time_ms in lines.steps if time_ms >= steps.start_ms)
    end_ms, fine_ms = min(ends, default=steps.end_ms), max(MS_PER_SECOND, step_ms // _FINE_STEPS)
    first_step = replace(steps, start_ms=end_ms - step_ms + fine_ms, end_ms=end_ms)
    lines = querier.select_series(first_step, fine_ms, (), None, average=False).value
    return min((line.timestamps_ms[0] for line in lines), default=end_ms)


def _releases(
    querier: Querier,
    sel: Selection,
    label: str,
    timelines: Mapping[str, _Points],
    step_ms: int,
    results: list[QueryResult[Any]],
) -> Mapping[str, CurrentRelease]:
    """Return the current release of each service. Query results are appended to ``results``.

    The steps of a long range are too coarse to show which release is running at the end of the range. Services with
    several releases are therefore queried again with one-minute steps. The coarse ``timelines`` are still used for
    stopped services and for earlier rollbacks.
    """
    seen = {name: lines.times_by_release() for name, lines in timelines.items()}
    found = {name: current_in(times, step_ms) for name, times in seen.items()}
    changed = [name for name, times in seen.items() if len(times) > 1]
    if not changed:
        return found
    with suppress(QueryRejectedError):  # the tenant's limits allow only shorter ranges
        results.append(current_releases(querier, including(sel, changed), label))
        for name, exact in results[-1].value.items():
            if name in changed and (exact.rollback is not None or exact.value != found[name].value):
                found[name] = exact
    return found


def _memory(querier: Querier, sel: Selection, results: list[QueryResult[Any]]) -> Mapping[str, Amount]:
    """Return each service's average memory in use. The query results are appended to ``results``."""
    earlier = replace(sel, start_ms=2 * sel.start_ms - sel.end_ms, end_ms=sel.start_ms - 1)
    found = [querier.gauge_averages(one, (LABEL_SERVICE_NAME,)) for one in (earlier, sel)]
    results += found
    before, now = ({dict(one.labels).get(LABEL_SERVICE_NAME, ""): one for one in result.value} for result in found)
    return {
        name: Amount(
            one.value,
            before[name].value if name in before and before[name].covered_ms >= _ENOUGH * one.covered_ms else None,
        )
        for name, one in now.items()
    }


@dataclass(slots=True)
class _Points:
    """The timeline of one service. Maps each timestamp, in Unix milliseconds, to the value of each release."""

    steps: dict[int, dict[str, float]] = field(default_factory=lambda: defaultdict(dict))

    def cores(self, start_ms: int, range_ns: int) -> Amount:
        """Return the average CPU usage in cores within the range, and the average before the range for comparison.

        Both averages represent the same number of steps with profiles. The earlier average is computed from the latest
        such steps before the range, and is None if there are too few of them.
        """
        used = sorted((time_ms, sum(step.values())) for time_ms, step in self.steps.items())
        now = [value for time_ms, value in used if time_ms > start_ms]
        before = [value for time_ms, value in used if time_ms <= start_ms][-len(now) :]
        if not now:
            return Amount()
        # Allow one step fewer, because profiles may be less frequent than steps.
        is_enough = before and len(before) >= min(len(now) - 1, _ENOUGH * len(now))
        return Amount(sum(now) / range_ns, len(now) * fmean(before) / range_ns if is_enough else None)

    def by_step(self, end_ms: int, step_ms: int, unit: int) -> Steps:
        """Return the sum over all releases for each step of the range, divided by ``unit``."""
        found = (self.steps.get(end_ms - back * step_ms) for back in reversed(range(_STEPS)))
        return tuple(None if step is None else sum(step.values()) / unit for step in found)

    def times_by_release(self) -> dict[str, list[int]]:
        """Return the timestamps at which each release has profiles, in ascending order."""
        seen: dict[str, list[int]] = defaultdict(list)
        for time_ms in sorted(self.steps):
            for release in self.steps[time_ms].keys() - {""}:
                seen[release].append(time_ms)
        return dict(seen)

    def previous_release(self, release: str, start_ms: int) -> str:
        """Return the release that preceded ``release``.

        The result is empty unless ``release`` was deployed or redeployed during the range.
        """
        seen = self.times_by_release()
        own = seen.pop(release, None)
        if own is None or not seen:
            return ""
        previous = max(seen, key=lambda one: (seen[one][-1], seen[one][0], one))
        index = {time_ms: at for at, time_ms in enumerate(sorted(self.steps))}
        returns = (at for before, at in pairwise(own) if index[at] - index[before] > 1 + _MISSED_STEPS)
        began_ms = max(returns, default=own[0])
        return previous if began_ms > max(start_ms, seen[previous][0]) else ""


def _by_service(lines: Iterable[TimeSeries], release_label: str) -> Mapping[str, _Points]:
    found: dict[str, _Points] = defaultdict(_Points)
    for line in lines:
        labels = dict(line.labels)
        for time_ms, value in zip(line.timestamps_ms, line.values, strict=True):
            found[labels.get(LABEL_SERVICE_NAME, "")].steps[time_ms][labels.get(release_label, "")] = value
    return found
