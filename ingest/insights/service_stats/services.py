"""Summarizes each service: its release, calls, CPU usage and current memory.

Pages, reports, the API, commands and MCP tools all get these figures from :func:`read_services`, so that they agree.
A service's *period* lasts from the start of its first profile in the range to the end of its last profile or run, and
is the divisor of all its rates. The period of several services is the shortest one that contains each of theirs.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from typing import Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.calls.summaries import CallGroup
from ingest.insights.releases.current import CurrentRelease
from ingest.insights.service_stats.activity import ServiceActivity, read_activity, step_of, with_exact_periods
from ingest.insights.service_stats.current import read_current
from ingest.insights.service_stats.memory import read_memory
from ingest.insights.service_stats.reader import PageReader, ServiceReader, including, release_of
from ingest.insights.service_stats.script_work import ScriptWork, read_script_work
from ingest.profiles.calls import Handler
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.querier.types import GaugeAverage, Selection
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_types import CALLS, COUNT_NAMES
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

_RESIDENT, _PEAK = "inuse_resident_space", "inuse_peak_space"
#: A service has stopped if it has sent no profile for this long, and for twice its usual interval.
_STOPPED_MS: Final = 5 * MS_PER_MINUTE
#: The length of a shorter period is too uncertain for a rate.
MIN_PERIOD_MS: Final = 20 * MS_PER_SECOND


@dataclass(frozen=True, slots=True)
class ServiceTypes:
    """The profile types of a service."""

    every: frozenset[ProfileType]

    @property
    def main(self) -> list[ProfileType]:
        """The types that show when the service ran: those of CPU time, or else the closest substitute."""
        times = sorted(kind for kind in self.every if kind.is_cpu_time and kind.name not in COUNT_NAMES)
        return times or [min(self.every, key=_substitute_order)]

    def available_measures(self, measures: Iterable[Measure]) -> list[Measure]:
        """Leave out the operations of which the service has none. It may use a library that is not counted."""
        operations = measures_of(MeasureKind.COUNT, MeasureKind.WAIT)
        return [
            measure
            for measure in measures
            if measure not in operations or MEASURE_TABLE[measure].profile_type in self.every
        ]

    @property
    def heap(self) -> ProfileType | None:
        """The type that has the stacks of the memory in use."""
        gauges = (kind for kind in self.every if kind.is_gauge and kind.sample_unit == "bytes")
        return min((kind for kind in gauges if kind.sample_type not in (_RESIDENT, _PEAK)), default=None)

    @property
    def memory(self) -> ProfileType | None:
        """The type of the resident memory, or else of the heap."""
        return min((kind for kind in self.every if kind.sample_type == _RESIDENT), default=self.heap)


@dataclass(frozen=True)
class ServiceSummary:
    """One service in a time range."""

    name: str
    types: ServiceTypes
    main_type: ProfileType
    activity: ServiceActivity  #: of the main type
    current: CurrentRelease
    start_ms: int  #: the part of the range in which the service ran; the end is exclusive
    end_ms: int
    run: tuple[int, int]  #: its period; more exact than those two if the service ran briefly
    has_stopped: bool
    memory: float | None  #: bytes at the end of the range, summed over the processes
    script: ScriptWork = field(default_factory=ScriptWork)
    calls: Mapping[CallGroup, CallSummary] = field(default_factory=dict)  #: by release, and possibly by handler
    omitted_calls: int = 0  #: the number in the releases that ``calls`` leaves out

    @property
    def run_ms(self) -> int:
        """The time by which rates are divided."""
        return self.run[1] - self.run[0]

    @cached_property
    def _calls_by_release(self) -> Mapping[str, list[tuple[CallGroup, CallSummary]]]:
        by_release = defaultdict(list)
        for group, summary in self.calls.items():
            by_release[release_of(group)].append((group, summary))
        return by_release | {"": list(self.calls.items())}

    def summary(self, release: str) -> CallSummary:
        """Return the calls of a release, or of all if it is empty. Streams and health checks have no durations here."""
        parts = (
            summary if group.kind.has_latency else summary.without_latency()
            for group, summary in self._calls_by_release.get(release, ())
        )
        return sum(parts, CallSummary())

    def handlers(self, release: str) -> dict[Handler, CallSummary]:
        """Return the calls of each route and task in a release, or in all if it is empty."""
        handlers: dict[Handler, CallSummary] = {}
        for group, summary in self._calls_by_release.get(release, ()):
            if group.handler is not None:
                handlers[group.handler] = handlers.get(group.handler, CallSummary()) + summary
        return handlers

    def kinds(self) -> dict[Handler | None, CallKind]:
        """Return the routes and tasks that have calls of a special kind."""
        return {group.handler: group.kind for group in self.calls if group.kind is not CallKind.ORDINARY}

    @property
    def deployments(self) -> list[tuple[int, str]]:
        """The time and name of each release that began or was rolled back to in the range, newest first."""
        # Releases that run side by side from the start send their first profiles within one interval.
        releases, first_ms = self.activity.releases, self.start_ms + self.activity.interval_ms
        period_of = self.activity.period_of
        deployments = [
            (release.start_ms, release.name)
            for release in releases
            if release.start_ms > first_ms or period_of(release.name)[0] >= period_of(releases[-1].name)[1]
        ]
        if (rollback := self.current.rollback) is not None:
            deployments = [
                deployment
                for deployment in deployments
                if deployment[1] != self.current.value or deployment[0] < rollback.at_ms
            ]
            deployments.append((rollback.at_ms, self.current.value))
        return sorted(deployments, reverse=True)

    @property
    def call_count(self) -> float:
        """The calls of all releases. Not a whole number if it is estimated."""
        return self.omitted_calls + sum(summary.calls for summary in self.calls.values())

    @property
    def calls_per_second(self) -> float | None:
        """The rate of all releases together. None without call counts, or if the service ran only briefly."""
        return self._per_ms(self.call_count * MS_PER_SECOND) or None

    @property
    def cores(self) -> float | None:
        """The CPU usage of all releases together. None without CPU time, or if the service ran only briefly."""
        return self.mean_cores if self.main_type.is_cpu_time and self.run_ms >= MIN_PERIOD_MS else None

    @property
    def mean_cores(self) -> float:
        """Like :attr:`cores`, however short the period is. For tables in which every service has a row."""
        return self.cpu_ns / NS_PER_MS / self.run_ms

    @property
    def cpu_ns(self) -> int:
        """The CPU time of all releases, including that of a script's subprocesses."""
        return self.activity.total + self.script.unsampled.total if self.main_type.is_cpu_time else 0

    @property
    def has_only_wall_time(self) -> bool:
        """Whether the profiler measures wall time instead of CPU time, as Node's does by default."""
        return (self.main_type.sample_type, self.main_type.sample_unit) == ("wall", "nanoseconds")

    @property
    def wall_threads(self) -> float | None:
        """Like :attr:`cores`, for a service that has only wall time: the mean number of sampled threads."""
        return self._per_ms(self.activity.total / NS_PER_MS) if self.has_only_wall_time else None

    def _per_ms(self, total: float) -> float | None:
        return total / self.run_ms if self.run_ms >= MIN_PERIOD_MS else None


def read_services(reader: ServiceReader, sel: Selection, with_memory: bool = True) -> list[ServiceSummary]:
    """Return the services that have profiles in a selection, sorted by name, without their calls."""
    types = read_types(reader, sel)
    memory = cache(lambda: dict(read_service_memory(reader, sel, types)))
    services: dict[str, ServiceSummary] = {}
    for kind, names in _by_type({name: own.main for name, own in types.items()}).items():
        typed = replace(sel, profile_type=kind)
        activities = with_exact_periods(reader, typed, read_activity(reader, typed, names))
        seen = {name: activity.step_ends_by_release() for name, activity in activities.items()}
        current = read_current(reader, typed, seen, step_of(sel))
        scripts = {name: own for name, own in activities.items() if kind.is_cpu_time and RUNS in types[name].every}
        works = read_script_work(reader, sel, scripts)
        for name, activity in activities.items():
            if name in services and services[name].activity.total >= activity.total:
                continue  # two profilers cover the service
            start_ms, end_ms = activity.period
            is_quiet = sel.end_ms - end_ms > max(_STOPPED_MS, 2 * activity.interval_ms)
            is_idle = is_quiet and name in memory()
            end_ms = sel.end_ms + 1 if is_idle else min(end_ms, sel.end_ms + 1)
            script, estimate = works.get(name, ScriptWork()), (start_ms, end_ms)
            if name not in scripts and activity.interval_ms > MS_PER_MINUTE:  # a rare profile stands for its interval
                estimate = start_ms, activity.totals[-1][0][0] + activity.interval_ms
            first_ms, last_ms = script.widened(activity.exact_period or estimate)
            services[name] = ServiceSummary(
                name,
                types[name],
                kind,
                activity,
                current[name],
                start_ms,
                end_ms,
                run=(first_ms, end_ms if is_idle else last_ms),
                has_stopped=is_quiet and not is_idle,
                memory=memory().get(name) if with_memory else None,
                script=script,
            )
    return [services[name] for name in sorted(services)]


def common_period(services: Collection[ServiceSummary]) -> tuple[int, int]:
    """Return the period of several services. There must be one."""
    return min(service.run[0] for service in services), max(service.run[1] for service in services)


def total_cores(services: Collection[ServiceSummary]) -> float:
    """Return the CPU usage of services together. It is less than the sum of theirs if they ran at different times."""
    if not services:
        return 0.0
    start_ms, end_ms = common_period(services)
    return sum(service.cpu_ns for service in services) / NS_PER_MS / (end_ms - start_ms)


def with_calls(
    reader: PageReader, sel: Selection, services: Collection[ServiceSummary], by_handler: bool, release: str = ""
) -> list[ServiceSummary]:
    """Return the services with their calls. Measures other than failures are read only if ``by_handler`` is set.

    If ``release`` is given, only that release gets histograms. With many releases, reading those is most of the work.
    """
    measures = [measure for measure in Measure if measure is not Measure.CPU] if by_handler else [Measure.FAILURES]
    measures = list({measure: None for service in services for measure in service.types.available_measures(measures)})
    calls: dict[str, dict[CallGroup, CallSummary]] = defaultdict(dict)
    if any(CALLS in service.types.every for service in services):
        read = reader.calls.summaries(
            sel,
            measures,
            by=reader.by_release,
            by_handler=by_handler,
            only_latency=not by_handler,
            histograms_for=reader.of_release(sel, release),
        )
        for (group, _), summary in reader.log.value(read).items():
            calls[group.values[0]][group] = summary
    return [replace(service, calls=calls[service.name], omitted_calls=0) for service in services]


def _substitute_order(kind: ProfileType) -> tuple[bool, bool, bool, bool, ProfileType]:
    is_time = kind.name in ("process_cpu", "wall")
    return not is_time, not kind.is_gauge, kind != CALLS, kind.sample_unit == "count", kind


def _by_type(types: Mapping[str, Collection[ProfileType]]) -> dict[ProfileType, set[str]]:
    names: dict[ProfileType, set[str]] = defaultdict(set)
    for name, kinds in types.items():
        for kind in kinds:
            names[kind].add(name)
    return names


def read_types(reader: ServiceReader, sel: Selection) -> dict[str, ServiceTypes]:
    """Return the profile types of each service that has profiles in a selection."""
    types: dict[str, set[ProfileType]] = defaultdict(set)
    for labels in reader.log.value(reader.querier.series(sel, (LABEL_SERVICE_NAME, LABEL_PROFILE_TYPE))):
        if isinstance(kind := parse_profile_type(label_value(labels, LABEL_PROFILE_TYPE)), ProfileType):
            types[label_value(labels, LABEL_SERVICE_NAME)].add(kind)
    return {name: ServiceTypes(frozenset(kinds)) for name, kinds in types.items()}


def read_service_memory(
    reader: ServiceReader, sel: Selection, types: Mapping[str, ServiceTypes]
) -> Iterator[tuple[str, float]]:
    """Yield the name and the bytes of each service whose memory at the end of the range is known."""
    for kind, names in by_memory_type(types).items():
        yield from read_memory(reader, replace(sel, profile_type=kind), names).items()


def read_average_memory(
    reader: ServiceReader, sel: Selection, services: Collection[ServiceSummary]
) -> dict[str, GaugeAverage]:
    """Return the bytes of each service, averaged over the part of the range that its memory profiles cover."""
    averages = {}
    for kind, names in by_memory_type({service.name: service.types for service in services}).items():
        typed = replace(including(sel, names), profile_type=kind)
        for average in reader.log.value(reader.querier.gauge_averages(typed, (LABEL_SERVICE_NAME,))):
            if (name := label_value(average.labels, LABEL_SERVICE_NAME)) in names:
                averages[name] = average
    return averages


def by_memory_type(types: Mapping[str, ServiceTypes]) -> dict[ProfileType, set[str]]:
    """Group the services that report memory by the type that counts as their memory."""
    return _by_type({name: [own.memory] for name, own in types.items() if own.memory})
