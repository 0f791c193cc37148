"""Resource usage of each service compared with the preceding period, for ``/api/v1/overview``."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import chain, pairwise
from typing import Any, Final, TypeVar

import numpy as np

from ingest.insights.releases.current import Rollback
from ingest.insights.service_stats.usage import MIN_COVERAGE, Period, Steps, Usage, UsageReader, sum_steps
from ingest.querier.costs import averaging_start
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, Selection
from ingest.time_units import MS_PER_SECOND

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
OptionalSteps = tuple[float | None, ...]
T = TypeVar("T")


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
    cores_by_step: OptionalSteps = ()
    memory_by_step: OptionalSteps = ()

    def reasons(self, cores_of_all: float) -> tuple[str, ...]:
        """Return the reasons why the service needs attention. Each is a phrase to display after the service's name."""
        reasons = []
        if self.cores.has_risen and self.cores.rise > _PART_OF_ALL * cores_of_all:
            since = f"; release {self.release} is new" if self.previous_release else ""
            if self.rollback is not None:
                since = f"; release {self.rollback.withdrawn} was rolled back"
            reasons.append(f"uses {self.cores.rise:.2g} cores more than before{since}")
        if self.memory.has_risen:
            reasons.append(f"has {self.memory.rise / (self.memory.before or 1):.0%} more memory in use than before")
        return tuple(reasons)


@dataclass(frozen=True, slots=True)
class Overview:
    """The services that have CPU or memory profiles in a range."""

    services: tuple[ServiceUsage, ...]  #: sorted by cores in descending order
    cores_from_ms: int  #: start of the period that cores are averaged over

    @property
    def cores(self) -> float:
        """Total CPU usage of all services, in cores."""
        return sum(service.cores.now or 0 for service in self.services)


def overview(
    querier: Querier, tenants: tuple[str, ...], start_ms: int, end_ms: int, release_label: str
) -> QueryResult[Overview]:
    """Return the usage of all services in a range. Raises QueryRejectedError and UnavailableError."""
    results: list[QueryResult[Any]] = []

    def recorded(result: QueryResult[T]) -> T:
        results.append(result)
        return result.value

    reader, step_ms = UsageReader(querier, tenants, (), release_label, recorded), max(1, (end_ms - start_ms) // _STEPS)
    period = Period(end_ms - _STEPS * step_ms, step_ms, _STEPS)
    services, usages, from_ms = _memory(reader, period, start_ms), reader.cores(period), start_ms
    if averaging_start(start_ms, end_ms, end_ms) > start_ms:  # in a short range, the first profile makes no difference
        from_ms = averaging_start(start_ms, end_ms, _first_ms(reader, period, usages, start_ms))
    running = reader.running(period, usages)
    for usage in usages:
        release, rollback = running[usage.name].value, running[usage.name].rollback
        services[usage.name] = replace(
            services.get(usage.name, ServiceUsage(usage.name)),
            cores=_cores(usage, step_ms / max(1, end_ms - from_ms)),
            cpu_type=usage.cpu_type.id,
            release=release,
            previous_release=_previous_release(usage, period, release),
            rollback=rollback if rollback is not None and rollback.at_ms >= start_ms else None,
            cores_by_step=_optional(usage.line),
        )
    used = [service for service in services.values() if (service.cores.now, service.memory.now) != (None, None)]
    used.sort(key=lambda service: (-(service.cores.now or 0), -(service.memory.now or 0), service.name))
    sources = together([result.sources for result in results])
    return QueryResult(Overview(tuple(used), from_ms), sources, sum(result.profiles for result in results))


def _memory(reader: UsageReader, period: Period, start_ms: int) -> dict[str, ServiceUsage]:
    """Return the services that have memory profiles, without their CPU usage."""
    usages, services = reader.memory(start_ms, period.until_ms), {}
    for gauge in {usage.profile_type for usage in usages.values()}:
        lines, earlier = (
            reader.lines(period, gauge),
            reader.averages(gauge, 2 * start_ms - period.until_ms, start_ms - 1),
        )
        for name, (profile_type, now) in usages.items():
            if profile_type == gauge:
                is_comparable = name in earlier and earlier[name].covered_ms >= MIN_COVERAGE * now.covered_ms
                amount = Amount(now.value, earlier[name].value if is_comparable else None)
                by_step = _optional(lines.get((name, ""), np.full(period.steps, np.nan)))
                services[name] = ServiceUsage(name, memory=amount, memory_type=gauge.id, memory_by_step=by_step)
    return services


def _cores(usage: Usage, step_fraction: float) -> Amount:
    """Return the average cores in the range and before it. A step is ``step_fraction`` of the time to average over.

    Both averages represent the same number of steps with profiles. The earlier one is computed from the latest such
    steps before the range, and is None if there are too few of them.
    """
    now = usage.line[np.isfinite(usage.line)]
    if not len(now):
        return Amount()
    earlier = sum_steps([np.full(_STEPS, np.nan), *usage.by_release_before.values()])
    before = earlier[np.isfinite(earlier)][-len(now) :]
    # Allow one step fewer, because profiles may be less frequent than steps.
    is_enough = len(before) >= max(1, min(len(now) - 1, MIN_COVERAGE * len(now)))
    return Amount(
        float(now.sum()) * step_fraction, len(now) * float(before.mean()) * step_fraction if is_enough else None
    )


def _first_ms(reader: UsageReader, period: Period, usages: Sequence[Usage], default_ms: int) -> int:
    """Return the time of the first CPU profile in a period, rounded up, or ``default_ms`` if there is none."""
    firsts, fine_ms = [], max(MS_PER_SECOND, period.step_ms // _FINE_STEPS)
    for cpu_type in {usage.cpu_type for usage in usages}:
        total = sum_steps([usage.line for usage in usages if usage.cpu_type == cpu_type])
        for step in np.flatnonzero(np.isfinite(total))[:1].tolist():
            sel = Selection(reader.tenants, (), cpu_type, period.time_of(step) + fine_ms, period.time_of(step + 1))
            lines = reader.querier.select_series(sel, fine_ms, (), None, average=False).value
            firsts.append(min((line.timestamps_ms[0] for line in lines), default=sel.end_ms))
    return min(firsts, default=default_ms)


def _previous_release(usage: Usage, period: Period, release: str) -> str:
    """Return the release that preceded ``release``, if that was deployed or redeployed during the period."""
    seen = usage.step_starts_by_release(period)
    index = {time_ms: at for at, time_ms in enumerate(sorted({*chain(*seen.values())}))}
    own = seen.pop(release, None)
    if own is None or not seen:
        return ""
    previous = max(seen, key=lambda name: (seen[name][-1], seen[name][0], name))
    returns = (at for before, at in pairwise(own) if index[at] - index[before] > 1 + _MISSED_STEPS)
    began_ms = max(returns, default=own[0])
    return previous if began_ms >= period.from_ms and began_ms > seen[previous][0] else ""


def _optional(line: Steps) -> OptionalSteps:
    return tuple(None if math.isnan(value) else value for value in line.tolist())
