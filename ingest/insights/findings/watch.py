"""Periodically checks a tenant's profiles for findings, and tracks the state between checks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

import msgspec
import numpy as np

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.call_series import HourlySeriesCache
from ingest.insights.findings.findings import Finding, FindingKind, Sparkline
from ingest.insights.findings.hours import HourlyProfiles, Hours
from ingest.insights.findings.load import judge_load
from ingest.insights.findings.memory import MemoryCheck
from ingest.insights.findings.memory_limit import judge_memory_limit
from ingest.insights.findings.releases import Draw, ReleaseAssessment, judge_releases
from ingest.insights.findings.rise_findings import with_rises
from ingest.insights.findings.rise_tracking import Rise
from ingest.insights.findings.rises import RiseCheck
from ingest.insights.findings.rollbacks import REPORTED_MS, judge_rollbacks, replacing, withdraw
from ingest.insights.findings.schedule import (
    LONGEST_PAUSE_MS,
    SLICE_SECONDS,
    CheckKind,
    CheckRecord,
    due_services,
    is_new_interval,
)
from ingest.insights.findings.senders import HISTORY_HOURS, judge_senders
from ingest.insights.findings.stalls import StallCheck
from ingest.insights.findings.thresholds import BURST_MS, LAST_RELEASE_MINUTES, SENT_HOURS, STOPPED_HOURS
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.releases.comparer import Comparer
from ingest.insights.releases.detection import Releases
from ingest.profiles.call_types import CALL_DURATION, STALLS
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType, parse_profile_type
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.process_state import CGROUP_LIMIT, DEATHS, RESIDENT, RUNNING_CALLS, RUNS
from ingest.querier.history import History
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, whole
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: Time after the end of an hour by which its profiles have arrived.
_LATE_MS: Final = 5 * 60_000
#: Hours of CPU usage that are read from profiles. Earlier hours are read from roll-ups.
_RECENT_HOURS: Final = SENT_HOURS + STOPPED_HOURS


class FindingsState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored findings and check times of a tenant. Times are Unix milliseconds."""

    judged_ms: int = 0
    tried_ms: int = 0  #: start of the last check, even if it failed
    problem: str = ""  #: error message if the last check failed
    hourly: tuple[Finding, ...] = ()  #: about load, memory and silent services
    #: Separate from ``hourly``, because earlier versions could not decode ``hourly`` if it held stall findings.
    stalls: tuple[Finding, ...] = ()
    rollbacks: tuple[Finding, ...] = ()  #: separate for the same reason
    limits: tuple[Finding, ...] = ()  #: likewise
    incidents: tuple[Finding, ...] = ()  #: stuck calls and deaths, which are checked at every tick
    outages: tuple[Finding, ...] = ()  #: services that are down or saturated; likewise, but unknown to 0.10
    may_have_incidents: bool = False  #: a service uses the profiler that reports them; otherwise that check is skipped
    releases: dict[str, ReleaseAssessment] = {}
    rises: dict[str, tuple[Rise, ...]] = {}  #: by service
    ended_rises: dict[str, tuple[Rise, ...]] = {}  #: separate, because earlier versions list all of ``rises``
    suspects: tuple[str, ...] = ()  #: services whose severe rise seems to begin or end; checked at every tick
    charts: dict[str, Sparkline] = {}  #: alert charts, keyed by ``alert_subject``
    checks: dict[str, dict[str, CheckRecord]] = {}  #: by kind and service
    is_behind: bool = False  #: checks were due for which the last run had no time

    def is_due(self, last_push_ms: int, now_ms: int, pause_ms: int) -> bool:
        """Return whether another run is due.

        Enough time must have passed since the last attempt. In addition, one of these must have happened: profiles
        arrived that a check may not have seen, an hour ended, or a rollback finding expired.
        """
        is_new = last_push_ms > self.judged_ms - pause_ms - max(LONGEST_PAUSE_MS.values())
        is_new |= _last_hour(now_ms) != _last_hour(self.judged_ms)
        is_new |= any(now_ms - one.since_ms >= REPORTED_MS for one in self.rollbacks)
        return self.is_behind or bool(self.suspects) or (is_new and is_new_interval(self.tried_ms, pause_ms, now_ms))

    def rises_of(self, service: str) -> tuple[Rise, ...]:
        """Return a service's ongoing rises, and the ended ones that its baselines still leave out."""
        return self.rises.get(service, ()) + self.ended_rises.get(service, ())

    @property
    def findings(self) -> list[Finding]:
        """All current findings."""
        releases = [finding for one in self.releases.values() for finding in one.findings]
        changes = with_rises(releases, self.rises)
        return [*self.outages, *self.incidents, *self.limits, *self.hourly, *self.stalls, *self.rollbacks, *changes]

    @property
    def failed(self) -> dict[str, list[str]]:
        """The services whose last check failed, by error message. A check of all services has an empty name."""
        found = defaultdict(set)
        for records in self.checks.values():
            for service, one in records.items():
                found[one.problem].add(service)
        return {problem: sorted(services) for problem, services in found.items() if problem}


def _last_hour(now_ms: int) -> int:
    """Return the end of the latest hour for which all profiles should have arrived."""
    return (now_ms - _LATE_MS) // MS_PER_HOUR * MS_PER_HOUR


@dataclass(frozen=True, slots=True)
class _Sender:
    """What a service has sent recently."""

    types: set[ProfileType] = field(default_factory=set)
    releases: set[str] = field(default_factory=set)

    @property
    def cpu(self) -> list[ProfileType]:
        return sorted((one for one in self.types if one.is_cpu_time), key=lambda one: one.id)

    @property
    def memory(self) -> list[ProfileType]:
        """The types of memory in use. Resident memory is last, because it cannot name a function."""
        gauges = (kind for kind in self.types if kind.is_gauge and kind.sample_unit == "bytes")
        return sorted(gauges, key=lambda kind: (kind.sample_type == RESIDENT.sample_type, kind.id))


@dataclass(frozen=True, slots=True)
class _Scope:
    """The subject and the time of one check."""

    tenant: str
    release_label: str
    service: str
    sender: _Sender
    last_push_ms: Mapping[str, int]
    now_ms: int

    @property
    def matchers(self) -> tuple[Matcher, ...]:
        return (Matcher(LABEL_SERVICE_NAME, "=", self.service),)


@dataclass(frozen=True, slots=True)
class FindingsWatch:
    """Runs the profile queries that produce findings."""

    querier: Querier
    comparer: Comparer
    history: History
    releases: Releases
    draw: Draw
    monotonic: Callable[[], float]  #: in seconds
    pause_ms: int  #: the interval of the checks that run most often
    kinds: CallKinds
    hours: HourlySeriesCache = field(default_factory=HourlySeriesCache)

    def analyse(
        self, tenant: str, release_label: str, state: FindingsState, last_push_ms: Mapping[str, int], now_ms: int
    ) -> FindingsState:
        """Run the checks that are due, and return the new state. A check that fails keeps its earlier findings.

        Raises QueryRejectedError and UnavailableError if the services cannot be listed.
        """
        senders, checks, is_behind = self._senders(tenant, release_label, now_ms), {}, False
        urgent, state = {CheckKind.RISES: state.suspects}, msgspec.structs.replace(state, suspects=())
        runs = self._limits, self._rises, self._releases, self._stalls, self._memory, self._usage
        for kind, run in zip(CheckKind, runs, strict=True):
            known = state.checks.get(kind, {}) | dict.fromkeys(urgent.get(kind, ()), CheckRecord())
            records = {one: known.get(one, CheckRecord()) for one in sorted(_to_check(kind, senders, state))}
            deadline = self.monotonic() + SLICE_SECONDS
            for service in due_services(kind, records, self.pause_ms, now_ms):
                started, problem = self.monotonic(), ""
                if started >= deadline:
                    is_behind = True
                    break
                scope = _Scope(tenant, release_label, service, senders.get(service, _Sender()), last_push_ms, now_ms)
                try:
                    state = run(scope, state)
                except (QueryRejectedError, UnavailableError) as error:
                    problem = str(error)
                # A timeout says nothing about the cost of the next attempt.
                took_ms = 0 if problem else round(1000 * (self.monotonic() - started))
                records[service] = CheckRecord(now_ms, took_ms, problem)
            checks[kind.value] = records
        releases = {key: one for key, one in state.releases.items() if one.service in checks[CheckKind.RELEASES]}
        is_reported = any(sender.types & {RESIDENT, RUNNING_CALLS, DEATHS} for sender in senders.values())
        return msgspec.structs.replace(
            state, releases=releases, checks=checks, is_behind=is_behind, may_have_incidents=is_reported
        )

    def _senders(self, tenant: str, release_label: str, now_ms: int) -> dict[str, _Sender]:
        recent = Selection((tenant,), (), None, now_ms - LAST_RELEASE_MINUTES * MS_PER_MINUTE, now_ms)
        names = tuple(filter(None, (LABEL_SERVICE_NAME, LABEL_PROFILE_TYPE, release_label)))
        found: dict[str, _Sender] = defaultdict(_Sender)
        for labels in whole(self.querier.series(recent, names)):
            if isinstance(kind := parse_profile_type(label_value(labels, LABEL_PROFILE_TYPE)), ProfileType):
                sender = found[label_value(labels, LABEL_SERVICE_NAME)]
                sender.types.add(kind)
                sender.releases.add(label_value(labels, release_label))
        return dict(found)

    def _limits(self, scope: _Scope, state: FindingsState) -> FindingsState:
        finding = judge_memory_limit(ProcessStateReader(self.querier), scope.tenant, scope.service, scope.now_ms)
        others = [known for known in state.limits if known.subject != scope.service]
        return msgspec.structs.replace(state, limits=_continued(filter(None, (*others, finding)), state.limits))

    def _rises(self, scope: _Scope, state: FindingsState) -> FindingsState:
        check = RiseCheck(
            self.querier, self.hours, self.kinds, scope.tenant, scope.release_label, scope.service, scope.now_ms
        )
        rises, is_suspect = check.rises(state.rises_of(scope.service), RUNS in scope.sender.types)
        ongoing = state.rises | {scope.service: tuple(rise for rise in rises if not rise.is_over)}
        ended = state.ended_rises | {scope.service: tuple(rise for rise in rises if rise.is_over)}
        return msgspec.structs.replace(
            state,
            rises={service: own for service, own in ongoing.items() if own},
            suspects=(*state.suspects, scope.service) if is_suspect else state.suspects,
            ended_rises={service: own for service, own in ended.items() if own},
        )

    def _releases(self, scope: _Scope, state: FindingsState) -> FindingsState:
        tenant, label, now_ms = scope.tenant, scope.release_label, scope.now_ms
        known = {key: one for key, one in state.releases.items() if one.service == scope.service}
        judged, rollbacks = {}, tuple[Finding, ...]()
        if label:
            judged = judge_releases(
                self.querier,
                self.comparer,
                self.releases,
                self.draw,
                tenant,
                label,
                now_ms,
                known,
                scope.matchers,
                incidents_ms=[
                    rise.since_ms
                    for rise in state.rises_of(scope.service)
                    if not rise.is_deploy and (not rise.is_over or rise.last_ms - rise.since_ms > BURST_MS)
                ],
            )
        listed = [one for one in state.rollbacks if _service_of(one) == scope.service]
        if label and (listed or any(one.finding for one in (*known.values(), *judged.values()))):
            found = judge_rollbacks(self.querier, tenant, label, scope.sender.cpu, now_ms, scope.matchers)
            rollbacks = _continued(found, ())
        return msgspec.structs.replace(
            state,
            releases={key: one for key, one in state.releases.items() if key not in known}
            | withdraw(judged, rollbacks),
            rollbacks=(*(one for one in state.rollbacks if one not in listed), *replacing(rollbacks, known, listed)),
        )

    def _stalls(self, scope: _Scope, state: FindingsState) -> FindingsState:
        check = StallCheck(
            self.querier, scope.tenant, scope.release_label, scope.sender.cpu, scope.now_ms, scope.matchers
        )
        others = (one for one in state.stalls if one.subject != scope.service)
        return msgspec.structs.replace(state, stalls=_continued((*others, *check.findings()), state.stalls))

    def _memory(self, scope: _Scope, state: FindingsState) -> FindingsState:
        check = MemoryCheck(self.querier, scope.tenant, scope.sender.cpu, scope.now_ms, scope.service)
        found = islice(filter(None, map(check.finding, scope.sender.memory)), 1)
        others = (one for one in state.hourly if (one.kind, one.subject) != (FindingKind.MEMORY, scope.service))
        return msgspec.structs.replace(state, hourly=_continued((*others, *found), state.hourly))

    def _usage(self, scope: _Scope, state: FindingsState) -> FindingsState:
        hourly = HourlyProfiles(self.querier, self.history, scope.tenant, _last_hour(scope.now_ms))
        start_ms = hourly.until_ms - _RECENT_HOURS * MS_PER_HOUR
        types = whole(self.querier.profile_types((scope.tenant,), start_ms, scope.now_ms))
        found = _of_services(hourly, [one for one in types if one.is_cpu_time], scope.last_push_ms)
        others = (one for one in state.hourly if one.kind is FindingKind.MEMORY)
        return msgspec.structs.replace(state, hourly=_continued((*found, *others), state.hourly))


def _to_check(kind: CheckKind, senders: Mapping[str, _Sender], state: FindingsState) -> set[str]:
    """Return the services that could get a finding of this kind, or that have one that may have to be removed."""
    match kind:
        case CheckKind.LIMITS:
            limited = {service for service, sender in senders.items() if CGROUP_LIMIT in sender.types}
            return limited | {finding.subject for finding in state.limits}
        case CheckKind.RISES:
            timed = {service for service, sender in senders.items() if sender.types & {CALL_DURATION, RUNS}}
            return timed | {*state.rises, *state.ended_rises}
        case CheckKind.RELEASES:
            listed = {one.service for one in state.releases.values() if one.finding or one.is_waiting}
            deployed = {service for service, one in senders.items() if len(one.releases - {""}) > 1}
            return {*deployed, *listed, *map(_service_of, state.rollbacks)}
        case CheckKind.STALLS:
            return {service for service, one in senders.items() if STALLS in one.types} | {
                *map(_service_of, state.stalls)
            }
        case CheckKind.MEMORY:
            listed = {one.subject for one in state.hourly if one.kind is FindingKind.MEMORY}
            return {service for service, one in senders.items() if one.memory} | listed
        case CheckKind.USAGE:
            return {""}


def _service_of(finding: Finding) -> str:
    return finding.subject.partition("\0")[0]


def _of_services(
    profiles: HourlyProfiles, cpu: Sequence[ProfileType], last_push_ms: Mapping[str, int]
) -> list[Finding]:
    """Return the findings about unusual load and silent services."""
    found: list[Finding] = []
    sent: dict[str, Hours] = {}
    for one in cpu:
        cores = profiles.recent(one, _RECENT_HOURS)
        found += judge_load(profiles, one, {service: np.nan_to_num(line) for service, line in cores.items()})
        _merge_into(sent, cores)

    def history() -> dict[str, Hours]:
        earlier: dict[str, Hours] = {}
        for one in cpu:
            _merge_into(earlier, profiles.earlier(one, HISTORY_HOURS, _RECENT_HOURS))
        return earlier

    return [*found, *judge_senders(sent, history, last_push_ms, profiles.until_ms)]


def _merge_into(known: dict[str, Hours], cores: Mapping[str, Hours]) -> None:
    """Merge one profiler's hourly CPU usage into ``known``.

    If several profilers report the same service and hour, the largest value is used.
    """
    known |= {service: np.fmax(line, known.get(service, line)) for service, line in cores.items()}


def _continued(found: Iterable[Finding], known: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the distinct findings. A finding that is also in ``known`` keeps its original start time.

    If several profile types produce the same finding, the most severe version is returned.
    """
    since_ms = {one.id: one.since_ms for one in known}
    distinct = {one.id: one for one in sorted(found, key=lambda one: one.size)}
    return tuple(
        msgspec.structs.replace(one, since_ms=min(one.since_ms, since_ms.get(key, one.since_ms)))
        for key, one in distinct.items()
    )
