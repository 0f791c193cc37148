"""The check for unusual load and silent services. It reads hourly totals, so one run covers all services."""

from collections.abc import Mapping
from typing import Final

import numpy as np

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.hours import HourlyProfiles, Hours
from ingest.insights.findings.load import judge_load
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.senders import HISTORY_HOURS, judge_senders
from ingest.insights.findings.thresholds import SENT_HOURS, STOPPED_HOURS
from ingest.querier.types import whole
from phlareweb.common.time_units import MS_PER_HOUR

#: Time after the end of an hour by which its profiles have arrived.
_LATE_MS: Final = 5 * 60_000
#: Hours of CPU usage that are read from profiles. Earlier hours are read from roll-ups.
_RECENT_HOURS: Final = SENT_HOURS + STOPPED_HOURS


def last_hour_ms(now_ms: int) -> int:
    """Return the end of the latest hour for which all profiles should have arrived."""
    return (now_ms - _LATE_MS) // MS_PER_HOUR * MS_PER_HOUR


def check_usage(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return the findings about unusual load and silent services."""
    sources = scope.sources
    profiles = HourlyProfiles(sources.querier, sources.history, scope.tenant, last_hour_ms(scope.now_ms))
    start_ms = profiles.until_ms - _RECENT_HOURS * MS_PER_HOUR
    types = whole(sources.querier.profile_types((scope.tenant,), start_ms, scope.now_ms))
    cpu = [kind for kind in types if kind.is_cpu_time]
    found: list[Finding] = []
    sent: dict[str, Hours] = {}
    for cpu_type in cpu:
        cores = profiles.recent(cpu_type, _RECENT_HOURS)
        found += judge_load(profiles, cpu_type, {service: np.nan_to_num(line) for service, line in cores.items()})
        _merge_into(sent, cores)

    def history() -> dict[str, Hours]:
        earlier: dict[str, Hours] = {}
        for kind in cpu:
            _merge_into(earlier, profiles.earlier(kind, HISTORY_HOURS, _RECENT_HOURS))
        return earlier

    return last.followed_by([*found, *judge_senders(sent, history, sources.last_pushes_ms(), profiles.until_ms)])


def _merge_into(known: dict[str, Hours], cores: Mapping[str, Hours]) -> None:
    """Merge one profiler's hourly CPU usage into ``known``.

    If several profilers report the same service and hour, the largest value is used.
    """
    known |= {service: np.fmax(line, known.get(service, line)) for service, line in cores.items()}
