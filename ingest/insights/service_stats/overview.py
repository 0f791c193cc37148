"""Resource usage of each service compared with the preceding period, for ``/api/v1/overview``."""

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import chain, pairwise
from typing import Final

import numpy as np

from ingest.insights.releases.current import Rollback
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.reader import ServiceReader, including
from ingest.insights.service_stats.services import (
    ServiceSummary,
    by_memory_type,
    common_period,
    read_average_memory,
    read_services,
    total_cores,
)
from ingest.insights.service_stats.usage import MIN_COVERAGE, Period, Steps, Usage, read_earlier, read_usage
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import GaugeAverage, QueryResult, Selection

#: The minimum increases at which a service is flagged. The first is relative to the service's earlier usage, and the
#: second to the cores of all services.
_RISE: Final = 0.2
_PART_OF_ALL: Final = 0.02
#: Number of steps per range, used to find how much of the range has CPU profiles. For a one-day range, each step is one
#: hour.
_STEPS: Final = 24
#: A release that reappears counts as deployed again if it was absent for more than this many steps.
_MISSED_STEPS: Final = 2

#: One value per step of a range; None for a step without profiles.
OptionalSteps = tuple[float | None, ...]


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
    cores_period: tuple[int, int] | None = None  #: the time in which it ran; None without CPU time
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
    cores: float  #: of all services together
    cores_period: tuple[int, int]  #: over which that is averaged


def overview(reader: ServiceReader, sel: Selection) -> QueryResult[Overview]:
    """Return the usage of all services in a range. Raises QueryRejectedError and UnavailableError."""
    period, bounded = Period.of(sel.start_ms, sel.until_ms, _STEPS), aligned(reader.bounded(sel))
    services = read_services(reader, bounded, with_memory=False)
    earlier_services, earlier = read_earlier(reader, sel, period)
    usages = {usage.name: usage for usage in read_usage(reader, sel, period, services, earlier)}
    memory, memory_by_step = (
        read_average_memory(reader, bounded, services),
        _memory_by_step(reader, sel, period, services),
    )
    memory_types = {service.name: service.types.memory for service in services}
    comparable = [service for service in earlier_services if memory_types.get(service.name) == service.types.memory]
    earlier_memory = read_average_memory(reader, period.before.selection(sel), comparable)
    listed = []
    for service in services:
        name, rollback = service.name, service.current.rollback
        rollback = rollback if rollback is not None and rollback.at_ms >= sel.start_ms else None
        row = ServiceUsage(name, release=service.current.value, rollback=rollback)
        if (usage := usages.get(name)) is not None:
            row = replace(
                row,
                cores=_cores(usage),
                cores_period=usage.service.run,
                cpu_type=usage.cpu_type.id,
                previous_release=_previous_release(usage, row.release),
                cores_by_step=_optional(usage.line),
            )
        if name in memory and service.types.memory is not None:
            amount, by_step = _memory(memory[name], earlier_memory.get(name)), _optional(memory_by_step[name])
            row = replace(row, memory=amount, memory_type=service.types.memory.id, memory_by_step=by_step)
        if name in usages or name in memory:
            listed.append(row)
    listed.sort(key=lambda service: (-(service.cores.now or 0), -(service.memory.now or 0), service.name))
    with_cpu = [usage.service for usage in usages.values()]
    cores_period = common_period(with_cpu) if with_cpu else (sel.start_ms, sel.until_ms)
    return reader.log.result(Overview(tuple(listed), total_cores(with_cpu), cores_period))


def _memory(now: GaugeAverage, before: GaugeAverage | None) -> Amount:
    is_comparable = before is not None and before.covered_ms >= MIN_COVERAGE * now.covered_ms
    return Amount(now.value, before.value if before is not None and is_comparable else None)


def _memory_by_step(
    reader: ServiceReader, sel: Selection, period: Period, services: Sequence[ServiceSummary]
) -> dict[str, Steps]:
    lines: dict[str, Steps] = defaultdict(lambda: np.full(period.steps, np.nan))
    for kind, names in by_memory_type({service.name: service.types for service in services}).items():
        # A point has the timestamp of its step's last millisecond.
        points = replace(including(sel, names), profile_type=kind, start_ms=period.time_of(1) - 1)
        for line in reader.log.value(
            reader.querier.select_series(points, period.step_ms, (LABEL_SERVICE_NAME,), None, average=False)
        ):
            if (name := label_value(line.labels, LABEL_SERVICE_NAME)) in names:
                lines[name][np.minimum(list(map(period.step_of, line.timestamps_ms)), period.steps - 1)] = line.values
    return lines


def _cores(usage: Usage) -> Amount:
    """Return the cores in the range and before it. The earlier ones are None if too few steps have profiles."""
    if usage.earlier is None:
        return Amount(usage.cores)
    steps, earlier_steps = (int(np.isfinite(own.line).sum()) for own in (usage, usage.earlier))
    # Allow one step fewer, because profiles may be less frequent than steps.
    return Amount(usage.cores, usage.earlier.cores if earlier_steps >= min(steps - 1, MIN_COVERAGE * steps) else None)


def _previous_release(usage: Usage, release: str) -> str:
    """Return the release that preceded ``release``, if that was deployed or redeployed during the period."""
    seen = usage.step_starts_by_release()
    index = {time_ms: at for at, time_ms in enumerate(sorted({*chain(*seen.values())}))}
    own = seen.pop(release, None)
    if own is None or not seen:
        return ""
    previous = max(seen, key=lambda name: (seen[name][-1], seen[name][0], name))
    returns = (at for before, at in pairwise(own) if index[at] - index[before] > 1 + _MISSED_STEPS)
    began_ms = max(returns, default=own[0])
    if began_ms >= usage.period.from_ms and began_ms > seen[previous][0]:
        return previous
    return next((new.before for new in usage.releases(usage.period.from_ms) if new.value == release), "")


def _optional(line: Steps) -> OptionalSteps:
    return tuple(None if math.isnan(value) else value for value in line.tolist())
