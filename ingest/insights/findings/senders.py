"""Detects services that sent profiles every hour and then stopped. Regular downtime is not reported.

Downtime is regular if the service was down for as long, from about the same time of day, yesterday, exactly a week ago,
or on two days of the last week.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Final
from urllib.parse import urlencode

import numpy as np

from ingest.insights.findings.findings import Finding, Sparkline
from ingest.insights.findings.hours import Hours, sparkline_values
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.thresholds import SENT_HOURS, START_TOLERANCE_HOURS, STOP_TOLERANCE_HOURS, STOPPED_HOURS
from phlareweb.common.time_units import MS_PER_HOUR

#: If more services than this stop in the same hour, they share one finding, since the cause is probably the same.
_MAX_ALONE: Final = 3
_HOURS_OF_DAY: Final = 24
_DAYS_OF_WEEK: Final = 7
#: Hours of history that are needed to recognize a weekly pause.
HISTORY_HOURS: Final = _DAYS_OF_WEEK * _HOURS_OF_DAY + STOPPED_HOURS + STOP_TOLERANCE_HOURS + 1


def hours_since_stopped(sent: Hours) -> int:
    """Return the number of hours since a service's last profile.

    Returns 0 unless the service had sent profiles in each of the ``SENT_HOURS`` hours before it stopped.
    """
    has_sent = ~np.isnan(sent)
    last = np.flatnonzero(has_sent)
    if not len(last):
        return 0
    before = has_sent[: last[-1] + 1][-SENT_HOURS:]
    return len(sent) - 1 - int(last[-1]) if len(before) == SENT_HOURS and before.all() else 0


def is_usual_pause(cores: Hours, silent_hours: int) -> bool:
    """Return whether a service that has been silent for ``silent_hours`` had a similar pause on earlier days.

    ``cores`` is the hourly CPU usage. It is 0 for hours without profiles and NaN for unknown hours. An earlier pause
    matches if it began at about the same time of day and lasted at least until about the current time of day. One
    matching pause is enough if it was a day or a week ago. On other days, two matching pauses are needed, since a
    single pause may have been a weekend or an outage.
    """
    # A pause begins after an hour with profiles, and ends at the next hour that has profiles or is unknown.
    is_silent = cores == 0
    starts = np.flatnonzero((cores[:-1] > 0) & is_silent[1:]) + 1
    others = np.append(np.flatnonzero(~is_silent), len(cores))
    ends = others[others.searchsorted(starts)]
    matches = set()
    for days in range(1, _DAYS_OF_WEEK + 1):
        now = len(cores) - days * _HOURS_OF_DAY
        if ((abs(starts - (now - silent_hours)) <= STOP_TOLERANCE_HOURS) & (ends >= now - START_TOLERANCE_HOURS)).any():
            matches.add(days)
    return len(matches) > 1 or bool(matches & {1, _DAYS_OF_WEEK})


def judge_senders(
    sent: Mapping[str, Hours],
    history: Callable[[], Mapping[str, Hours]],
    last_push_ms: Mapping[str, int],
    until_ms: int,
) -> Iterator[Finding]:
    """Yield findings for the services that stopped sending profiles.

    ``sent`` is each service's recent hourly CPU usage, with NaN for hours without profiles.

    A service is skipped during its regular downtime. It is also skipped if ``last_push_ms`` shows that it still pushes:
    such a service is merely idle and sends empty profiles.

    ``history`` returns the hourly CPU usage before the period of ``sent``, back to ``HISTORY_HOURS`` ago. It is called
    at most once, and only if ``sent`` is not enough to recognize a pause as regular downtime.
    """
    stopped: dict[int, list[str]] = defaultdict(list)
    earlier = cache(history)
    for service, hours in sent.items():
        count, recent = hours_since_stopped(hours), np.nan_to_num(hours)
        since_ms = until_ms - count * MS_PER_HOUR
        if not count or last_push_ms.get(service, 0) >= since_ms or is_usual_pause(recent, count):
            continue
        if service not in earlier() or not is_usual_pause(np.concatenate((earlier()[service], recent)), count):
            stopped[since_ms].append(service)
    for since_ms, services in stopped.items():
        groups = [services] if len(services) > _MAX_ALONE else [[service] for service in services]
        for group in groups:
            yield _finding(sorted(group), since_ms, sent)


def _finding(services: list[str], since_ms: int, sent: Mapping[str, Hours]) -> Finding:
    first, more = services[0], len(services) - 1
    names = f"{first} and {more} more services" if more else first
    sum_of_all = np.nansum([sent[service] for service in services], axis=0)
    return Finding(
        kind=FindingKind.SILENT,
        service="" if more else first,
        subject="\0".join(services),
        text=f"{names} stopped sending profiles. Until then, profiles arrived every hour.",
        path="/inbox" if more else f"/inbox?{urlencode({'service_name': first})}",
        since_ms=since_ms,
        size=float(len(services)),
        chart=Sparkline(f"cores, {len(sum_of_all)} hours", sparkline_values(sum_of_all)),
    )
