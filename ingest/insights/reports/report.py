"""Computes the data of a report: each service's usage in a period, what changed, and in which release."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final, NamedTuple
from urllib.parse import urlencode

import numpy as np

from ingest.insights.findings.thresholds import MIN_CORES, MORE_THAN_USUAL
from ingest.insights.releases.comparer import Comparer
from ingest.insights.releases.detection import Release
from ingest.insights.releases.verdicts import ReleaseVerdicts
from ingest.insights.reports.explanation import Explainer, Explanation
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.call_costs import CallCosts, CallTable
from ingest.insights.service_stats.reader import ServiceReader
from ingest.insights.service_stats.services import (
    ServiceSummary,
    common_period,
    read_average_memory,
    read_services,
    total_cores,
)
from ingest.insights.service_stats.usage import (
    Period,
    Steps,
    Usage,
    average,
    is_comparable,
    read_earlier,
    read_usage,
    sum_steps,
)
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.profiles.repositories import RepositoryRule
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, whole
from phlareweb.common.time_units import MS_PER_HOUR

#: Maximum number of comparisons in a report, and of comparisons with flame graphs.
MAX_COMPARED: Final = 30
MAX_DRAWN: Final = 5
#: A rise by this fraction of all cores is reported even if it is below the absolute threshold.
_PART_OF_ALL: Final = 0.02
#: Maximum length of each side of a comparison. One day covers the daily load cycle.
_SIDE_MS: Final = 24 * MS_PER_HOUR


class Candidate(NamedTuple):
    """A possible change to examine: a new release, or a service whose usage has risen."""

    usage: Usage
    release: Release | None
    left: Selection
    right: Selection
    cores: float  #: average of the right side while it ran
    rise: float  #: in cores, not adjusted for load


@dataclass(frozen=True, slots=True)
class Event:
    """A candidate with the result of its comparison."""

    of: Candidate
    explanation: Explanation

    @property
    def added_cores(self) -> float | None:
        """The CPU usage in cores that the changes added at equal load, or None if no cause was identified."""
        share = self.explanation.added_by_change
        return None if share is None else self.of.cores * share


@dataclass(frozen=True, slots=True)
class Report:
    """The data of a report on one service or on all services."""

    tenant: str
    service: str  #: empty = all
    asked: Period
    period: Period  #: the part of the requested period that the charts cover
    services: Sequence[Usage]
    earlier: Sequence[Usage]  #: in the previous period, including services that have stopped
    memory: dict[str, float]  #: bytes in use, by service
    without_cpu: Sequence[str]  #: services without CPU profiles
    matchers: tuple[Matcher, ...] = ()  #: a filter of all figures
    events: Sequence[Event] = ()  #: those with a cause first, the most expensive at the top
    not_compared: int = 0  #: candidates skipped because of the count limit, the time limit or an error
    failures: tuple[str, ...] = ()  #: errors that left parts of the report out
    graph: FlameGraph | None = None  #: only in a report on one service
    calls: CallTable | None = None  #: only in a report on one service

    @property
    def cores(self) -> float:
        """The CPU usage of all services together, averaged over :attr:`profiled`."""
        return total_cores([usage.service for usage in self.services])

    @property
    def profiled(self) -> Period:
        """The period of all services together, or the requested one if there are none."""
        return Period.of(*common_period([usage.service for usage in self.services])) if self.services else self.asked

    @property
    def line(self) -> Steps:
        """The cores of all services at each step. There must be a service."""
        return sum_steps([service.line for service in self.services])

    @property
    def before(self) -> Steps | None:
        """The cores at each step of the previous period, or None if that period has too few profiles."""
        before = sum_steps([service.line for service in self.earlier]) if self.earlier else None
        return before if before is not None and (not self.services or is_comparable(before, self.line)) else None

    @property
    def cores_before(self) -> float | None:
        """The average CPU usage in cores during the previous period, or None if that period has too few profiles."""
        return None if self.before is None else total_cores([usage.service for usage in self.earlier])

    @property
    def path(self) -> str:
        """The URL path of the report's page."""
        parameters = {"service": self.service, "from": self.asked.from_ms, "until": self.asked.until_ms}
        parameters["query"] = selector_text(self.matchers) if self.matchers else ""
        return f"/report?{urlencode({name: value for name, value in parameters.items() if value})}"


@dataclass(frozen=True, slots=True)
class Reporter:
    """Builds the reports of a tenant."""

    querier: Querier
    comparer: Comparer
    tenant: str
    release_label: str
    repositories: Sequence[RepositoryRule]
    has_time: Callable[[], bool]  #: whether there is time for another comparison
    call_costs: CallCosts | None = None
    verdicts: ReleaseVerdicts | None = None
    matchers: tuple[Matcher, ...] = ()  #: a filter of all figures

    def report(self, service: str, requested: Period) -> Report:
        """Build a report. Raises QueryRejectedError or UnavailableError if the usage cannot be read.

        Later errors are recorded in the report's ``failures``.
        """
        report = self._usage(service, requested)
        period, services = report.period, report.services
        explainer, failures = Explainer(self.querier, self.comparer, self.repositories), list[str]()
        least = min(MIN_CORES, _PART_OF_ALL * report.cores)
        candidates = [candidate for usage in services for candidate in self._candidates(usage, requested, least)]
        candidates.sort(key=lambda candidate: -abs(candidate.rise))
        events: list[Event] = []
        for candidate in candidates[:MAX_COMPARED]:
            if self.has_time():
                with _noting(failures):
                    events.append(
                        self._release_event(candidate, period)
                        or Event(candidate, explainer.compare_selections(candidate.left, candidate.right))
                    )
        left_out = len(candidates) - len(events)
        # Do not report a rise separately if a slower release explains it.
        slower = {event.of.usage.name for event in events if event.of.release and (event.added_cores or 0.0) > 0}
        events = [event for event in events if event.of.release or event.of.usage.name not in slower]
        events.sort(key=lambda event: (event.added_cores is None, -(event.added_cores or 0.0), -event.of.rise))
        for at, event in enumerate(events):
            if event.added_cores is not None and (at == 0 or self.has_time()):
                with _noting(failures):
                    found = explainer.with_lines(event.explanation)
                    events[at] = replace(event, explanation=explainer.with_graphs(found) if at < MAX_DRAWN else found)
        if service and services:
            whole_period = aligned(self._selection(services[0], requested.from_ms, requested.until_ms))
            with _noting(failures):
                report = replace(report, graph=explainer.graph(whole_period))
            if self.call_costs is not None:
                with _noting(failures):
                    report = replace(report, calls=whole(self.call_costs.table(whole_period, self.release_label)))
        return replace(report, events=events, not_compared=left_out, failures=tuple(dict.fromkeys(failures)))

    def _usage(self, service: str, requested: Period) -> Report:
        """Return the report without its comparisons."""
        reader = ServiceReader(self.querier, self.release_label)
        matchers = (*(_of_service(service) if service else ()), *self.matchers)
        sel = Selection((self.tenant,), matchers, None, requested.from_ms, requested.until_ms - 1)
        sel = aligned(reader.bounded(sel))
        services = read_services(reader, sel, with_memory=False)
        _, earlier = read_earlier(reader, sel, requested)
        # The days before profiling began must not make services look idle.
        period = requested if earlier else _with_profiles(requested, services)
        usages = read_usage(reader, sel, period, services, earlier)
        memory = {name: gauge.value for name, gauge in read_average_memory(reader, sel, services).items()}
        without_cpu = [summary.name for summary in services if not summary.main_type.is_cpu_time]
        report = Report(self.tenant, service, requested, period, usages, earlier, memory, without_cpu, self.matchers)
        return whole(reader.log.result(report))

    def _release_event(self, candidate: Candidate, period: Period) -> Event | None:
        """Return the event of a release that has a stored verdict."""
        if self.verdicts is None or candidate.release is None or self.matchers:  # a verdict is of the whole service
            return None
        verdict = self.verdicts.stored_verdict(candidate.left, candidate.right, None)
        # The report knows only the step in which the release began. A month's steps are longer than a verdict's range.
        step_start_ms = candidate.release.first_seen_ms
        if verdict is None or verdict.end_ms < step_start_ms or verdict.start_ms > step_start_ms + period.step_ms:
            return None
        return Event(candidate, Explanation(*verdict.sides(candidate.left, candidate.right), verdict.comparison))

    def _candidates(self, usage: Usage, requested: Period, least_cores: float) -> Iterator[Candidate]:
        period = usage.period
        releases = usage.releases(period.from_ms)
        yield from (self._of_release(usage, requested, release) for release in releases)
        if (baseline := usage.baseline) is None:
            return
        # A script that runs less often has a shorter period, and so more cores. Its CPU time must have risen too.
        rise = min(usage.cores - baseline.cores, average(usage.line) - average(baseline.line))
        if rise >= max(least_cores, MORE_THAN_USUAL * average(baseline.line)):
            # Compare the day with the largest rise with the same day of the previous period.
            steps = min(period.steps, max(1, _SIDE_MS // period.step_ms))
            more = np.convolve(np.nan_to_num(usage.line - baseline.line), np.ones(steps), "valid")
            first = int(np.argmax(more))
            left, right = (
                self._selection(usage, of.time_of(first), of.time_of(first + steps)) for of in (period.before, period)
            )
            yield Candidate(usage, None, left, right, average(usage.line[first : first + steps]), rise)

    def _of_release(self, usage: Usage, requested: Period, release: Release) -> Candidate:
        """Return a :class:`Candidate` that compares a release with the previous release.

        The range for the new release is its first day, or its whole lifetime if that is shorter. The baseline range
        starts before the release by the same length of time, and by at least one hour.
        """
        period = usage.period
        first = period.step_of(release.first_seen_ms)
        line = usage.by_release[release.value][first : first + max(1, _SIDE_MS // period.step_ms)]
        steps = int(np.flatnonzero(np.isfinite(line))[-1]) + 1
        # A script's run is counted when it ends, which may be after the last CPU profile of the period.
        until_ms = period.time_of(first + steps) if first + steps < period.steps else requested.until_ms
        from_ms = max(1, release.first_seen_ms - max(MS_PER_HOUR, steps * period.step_ms))
        left, right = (
            self._selection(usage, start_ms, until_ms, Matcher(self.release_label, "=", value))
            for start_ms, value in ((from_ms, release.before), (release.first_seen_ms, release.value))
        )
        earlier = usage.baseline.line if usage.baseline else np.full(period.steps, np.nan)
        both, at = np.concatenate([earlier, usage.line]), period.steps + first
        rise = average(both[at : at + steps]) - average(both[at - steps : at])
        return Candidate(usage, release, left, right, float(np.nanmean(line)), rise)

    def _selection(self, usage: Usage, from_ms: int, until_ms: int, *more: Matcher) -> Selection:
        matchers = (*_of_service(usage.name), *self.matchers, *more)
        return Selection((self.tenant,), matchers, usage.cpu_type, from_ms, until_ms - 1)


def _with_profiles(period: Period, services: Sequence[ServiceSummary]) -> Period:
    """Return the part of a period in which there are CPU profiles, or the period itself if there are none."""
    if not (with_cpu := [service for service in services if service.main_type.is_cpu_time]):
        return period
    from_ms, until_ms = common_period(with_cpu)
    return Period.of(max(period.from_ms, from_ms), min(period.until_ms, until_ms))


def _of_service(name: str) -> tuple[Matcher, ...]:
    return (Matcher(LABEL_SERVICE_NAME, "=", name),)


@contextmanager
def _noting(failures: list[str]) -> Iterator[None]:
    """Suppress a query error, and append its message to ``failures``."""
    try:
        yield
    except (QueryRejectedError, UnavailableError) as error:
        failures.append(str(error))
