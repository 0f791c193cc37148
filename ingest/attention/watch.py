"""Periodically checks a tenant's profiles for findings, and tracks the state between checks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec
import numpy as np

from ingest.attention.findings import Finding, Sparkline
from ingest.attention.hours import HourlyProfiles, Hours
from ingest.attention.load import judge_load
from ingest.attention.memory import MemoryCheck
from ingest.attention.releases import Draw, ReleaseAssessment, judge_releases
from ingest.attention.rollbacks import REPORTED_MS, judge_rollbacks, replacing, withdraw
from ingest.attention.senders import HISTORY_HOURS, judge_senders
from ingest.attention.stalls import StallCheck
from ingest.attention.thresholds import SENT_HOURS, STOPPED_HOURS
from ingest.profiles.calls import STALLS
from ingest.profiles.labels.profile_type import ProfileType
from ingest.querier.history import History
from ingest.querier.service import Querier
from ingest.querier.types import whole
from ingest.releases.comparer import Comparer
from ingest.releases.detection import Releases
from ingest.time_units import MS_PER_HOUR

#: Time after the end of an hour by which its profiles have arrived.
_LATE_MS: Final = 5 * 60_000
#: The pause between checks is at least this many times the duration of the last check.
_PAUSE_FACTOR: Final = 100
#: Hours of CPU usage that are read from profiles. Earlier hours are read from roll-ups.
_RECENT_HOURS: Final = SENT_HOURS + STOPPED_HOURS


class AttentionState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored findings and check times of a tenant. Times are Unix milliseconds."""

    judged_ms: int = 0
    tried_ms: int = 0  #: start of the last check, even if it failed
    took_ms: int = 0
    problem: str = ""  #: error message if the last check failed
    hourly: tuple[Finding, ...] = ()  #: about load, memory and silent services
    #: Separate from ``hourly``, because earlier versions could not decode ``hourly`` if it held stall findings.
    stalls: tuple[Finding, ...] = ()
    rollbacks: tuple[Finding, ...] = ()  #: separate for the same reason
    releases: dict[str, ReleaseAssessment] = {}
    charts: dict[str, Sparkline] = {}  #: alert charts, keyed by ``alert_subject``

    def is_due(self, last_push_ms: int, now_ms: int, pause_ms: int) -> bool:
        """Return whether another check is due.

        Enough time must have passed since the last attempt. In addition, one of these must have happened: new profiles
        arrived, an hour ended, or a rollback finding expired.
        """
        is_new = last_push_ms > self.judged_ms - pause_ms or _last_hour(now_ms) > _last_hour(self.judged_ms)
        is_new |= any(now_ms - one.since_ms >= REPORTED_MS for one in self.rollbacks)
        return is_new and now_ms - self.tried_ms >= max(pause_ms, _PAUSE_FACTOR * self.took_ms)

    @property
    def findings(self) -> list[Finding]:
        """All findings of the last check."""
        releases = (one.finding for one in self.releases.values() if one.finding and not one.is_withdrawn)
        return [*self.hourly, *self.stalls, *self.rollbacks, *releases]


def _last_hour(now_ms: int) -> int:
    """Return the end of the latest hour for which all profiles should have arrived."""
    return (now_ms - _LATE_MS) // MS_PER_HOUR * MS_PER_HOUR


@dataclass(frozen=True, slots=True)
class AttentionWatch:
    """Runs the profile queries that produce findings."""

    querier: Querier
    comparer: Comparer
    history: History
    releases: Releases
    draw: Draw

    def analyse(
        self, tenant: str, release_label: str, state: AttentionState, last_push_ms: Mapping[str, int], now_ms: int
    ) -> AttentionState:
        """Run one check and return the new state. Raises QueryRejectedError and UnavailableError."""
        judged = state.releases
        if release_label:
            judged = judge_releases(
                self.querier, self.comparer, self.releases, self.draw, tenant, release_label, now_ms, judged
            )
        hourly = HourlyProfiles(self.querier, self.history, tenant, _last_hour(now_ms))
        types = whole(self.querier.profile_types((tenant,), hourly.until_ms - _RECENT_HOURS * MS_PER_HOUR, now_ms))
        cpu = [one for one in types if one.is_cpu_time]
        found = _of_services(hourly, cpu, last_push_ms)
        memory = MemoryCheck(self.querier, tenant, cpu, now_ms)
        for one in types:
            if one.is_gauge and one.sample_unit == "bytes":
                found += memory.findings(one)
        stalls = StallCheck(self.querier, tenant, release_label, cpu, now_ms).findings() if STALLS in types else ()
        rollbacks = _continued(
            judge_rollbacks(self.querier, tenant, release_label, cpu, now_ms) if release_label else (), ()
        )
        return msgspec.structs.replace(
            state,
            releases=withdraw(judged, rollbacks),
            hourly=_continued(found, state.hourly),
            stalls=_continued(stalls, state.stalls),
            rollbacks=replacing(rollbacks, state.releases, state.rollbacks),
        )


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
