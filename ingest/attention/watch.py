"""Periodically checks a tenant's profiles for findings, and tracks the state between checks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import msgspec
import numpy as np

from ingest.attention.findings import Finding, Sparkline
from ingest.attention.hours import HourlyProfiles, Hours
from ingest.attention.load import HOURS_OF_WEEK, judge_load
from ingest.attention.memory import judge_memory
from ingest.attention.releases import Draw, ReleaseAssessment, judge_releases
from ingest.attention.senders import judge_senders
from ingest.attention.thresholds import SENT_HOURS, STOPPED_HOURS
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.comparer import Comparer
from ingest.querier.history import History
from ingest.querier.releases import Releases
from ingest.querier.service import Querier
from ingest.querier.types import whole
from ingest.time_units import MS_PER_HOUR

#: Time after the end of an hour by which its profiles have arrived.
_LATE_MS: Final = 5 * 60_000
#: The pause between checks is at least this many times the duration of the last check.
_PAUSE_FACTOR: Final = 100


class AttentionState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored findings and check times of a tenant. Times are Unix milliseconds."""

    judged_ms: int = 0
    tried_ms: int = 0  #: start of the last check, even if it failed
    took_ms: int = 0
    problem: str = ""  #: error message if the last check failed
    hourly: tuple[Finding, ...] = ()
    releases: dict[str, ReleaseAssessment] = {}
    charts: dict[str, Sparkline] = {}  #: alert charts, keyed by finding subject

    def is_due(self, last_push_ms: int, now_ms: int, pause_ms: int) -> bool:
        """Return whether another check is due.

        A check is due if enough time has passed since the last attempt, and either new profiles have arrived or an hour
        has ended.
        """
        is_new = last_push_ms > self.judged_ms - pause_ms or _last_hour(now_ms) > _last_hour(self.judged_ms)
        return is_new and now_ms - self.tried_ms >= max(pause_ms, _PAUSE_FACTOR * self.took_ms)

    @property
    def findings(self) -> list[Finding]:
        """All hourly and release findings."""
        return [*self.hourly, *(one.finding for one in self.releases.values() if one.finding and not one.is_withdrawn)]


def _last_hour(now_ms: int) -> int:
    """Return the end of the last hour whose profiles have arrived."""
    return (now_ms - _LATE_MS) // MS_PER_HOUR * MS_PER_HOUR


@dataclass(frozen=True, slots=True)
class AttentionWatch:
    """Runs the profile queries that produce findings."""

    querier: Querier
    comparer: Comparer
    history: History
    releases: Releases
    draw: Draw

    def look(
        self, tenant: str, release_label: str, state: AttentionState, last_push_ms: Mapping[str, int], now_ms: int
    ) -> AttentionState:
        """Run one check and return the new state. Raises QueryRejectedError and UnavailableError."""
        judged = state.releases
        if release_label:
            judged = judge_releases(
                self.querier, self.comparer, self.releases, self.draw, tenant, release_label, now_ms, judged
            )
        found = self._hourly(HourlyProfiles(self.querier, self.history, tenant, _last_hour(now_ms)), last_push_ms)
        # An ongoing finding retains its original start time.
        since_ms = {one.id: one.since_ms for one in state.hourly}
        hourly = [
            msgspec.structs.replace(one, since_ms=min(one.since_ms, since_ms.get(one.id, one.since_ms)))
            for one in found
        ]
        return msgspec.structs.replace(state, releases=judged, hourly=tuple(hourly))

    def _hourly(self, profiles: HourlyProfiles, last_push_ms: Mapping[str, int]) -> list[Finding]:
        hours = SENT_HOURS + STOPPED_HOURS
        start_ms = profiles.until_ms - hours * MS_PER_HOUR
        types = whole(self.querier.profile_types((profiles.tenant,), start_ms, profiles.until_ms))
        cpu = [one for one in types if one.is_cpu_time]
        found: list[Finding] = []
        sent: dict[str, Hours] = {}
        week_ago: dict[str, Hours] = {}
        for one in cpu:
            lines = profiles.recent(one, hours, (LABEL_SERVICE_NAME,))
            cores = {label_value(labels, LABEL_SERVICE_NAME): line for labels, line in lines.items()}
            found += judge_load(profiles, one, {service: np.nan_to_num(line) for service, line in cores.items()})
            sent |= {service: np.fmax(line, sent.get(service, line)) for service, line in cores.items()}
            week_ago |= profiles.earlier(one, HOURS_OF_WEEK + 1, HOURS_OF_WEEK)
        # If there is no data at all for that hour a week ago, no service counts as resting.
        resting = sent.keys() - week_ago.keys() if any(hour[0] > 0 for hour in week_ago.values()) else ()
        found += judge_senders(sent, resting, last_push_ms, profiles.until_ms)
        for one in types:
            if one.is_gauge and one.sample_unit == "bytes":
                found += judge_memory(profiles, one, cpu)
        # Two profilers may produce the same finding.
        return list({finding.id: finding for finding in found}.values())
