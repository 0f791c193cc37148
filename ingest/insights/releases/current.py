"""Finds the release that a service currently runs, and detects rollbacks.

The home page and the Services page both call :func:`current_releases`, so that they agree.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from heapq import nlargest
from itertools import pairwise
from statistics import median_low
from typing import Final

from ingest.insights.releases.detection import MISSED_INTERVALS, Release, releases_in, resumption_ms, upload_interval_ms
from ingest.insights.releases.status import status_in
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: How far back releases are read. A return to a release that last ran even earlier is not detected as a rollback.
LOOK_BACK_MS: Final = 3 * MS_PER_HOUR
#: A release that reappears counts as restarted if it was absent for both this time and this many push intervals.
_ABSENT_MS, _ABSENT_INTERVALS = 5 * MS_PER_MINUTE, 3


@dataclass(frozen=True, slots=True)
class Rollback:
    """A return from a newer release to an older one."""

    withdrawn: str  #: the newer release
    at_ms: int  #: when the older release returned or, if it never stopped, when the newer release ended


@dataclass(frozen=True, slots=True)
class CurrentRelease:
    """The newest release of a service that is still running."""

    value: str = ""  #: empty if the service has no release label
    rollback: Rollback | None = None


def current_releases(querier: Querier, sel: Selection, label: str) -> QueryResult[Mapping[str, CurrentRelease]]:
    """Return the release that each service runs at the end of the selection's range. The start of the range is ignored.

    Raises QueryRejectedError and UnavailableError.
    """
    # Steps are whole minutes, so that the time of a rollback does not depend on when the query runs.
    recent = replace(sel, start_ms=(sel.end_ms - LOOK_BACK_MS) // MS_PER_MINUTE * MS_PER_MINUTE + MS_PER_MINUTE)
    result = querier.select_series(recent, MS_PER_MINUTE, (LABEL_SERVICE_NAME, label), None, False)
    seen: dict[str, dict[str, Sequence[int]]] = defaultdict(dict)
    for line in result.value:
        if value := label_value(line.labels, label):
            seen[label_value(line.labels, LABEL_SERVICE_NAME)][value] = line.timestamps_ms
    current = {service: current_in(times, MS_PER_MINUTE) for service, times in seen.items()}
    return QueryResult(current, result.sources, result.profiles)


def current_in(seen: Mapping[str, Sequence[int]], step_ms: int) -> CurrentRelease:
    """Return a service's current release.

    ``seen`` maps each release to the end times of the steps in which it has profiles, in ascending order.
    """
    if len(seen) < 2:
        return CurrentRelease(next(iter(seen), ""))
    if (returned := _quick_rollback(seen, step_ms)) is not None:
        return returned
    gaps = [later - at for times in seen.values() for at, later in pairwise(times)]
    absent_ms = max(_ABSENT_MS, _ABSENT_INTERVALS * median_low(gaps or [step_ms]))
    begun = {release.value: release for release in releases_in({("", value): seen[value] for value in seen}, absent_ms)}
    latest = [begun.get(value) or Release("", value, times[0], "") for value, times in seen.items()]
    # Of the other releases, only the one seen last matters. Passing all of them would take quadratic time.
    last_seen = {value: seen[value] for value in nlargest(2, seen, key=lambda value: seen[value][-1])}
    stopped = {
        release.value
        for release in latest
        if status_in(last_seen | {release.value: seen[release.value]}, release).is_withdrawn
    }
    current = max(
        (release for release in latest if release.value not in stopped),
        key=lambda release: (release.first_seen_ms, release.value),
    )
    if status_in(seen, current).is_rollback:
        return CurrentRelease(current.value, Rollback(current.before, current.first_seen_ms - step_ms))
    # A canary, or a rollout that was aborted before it had replaced every process.
    aborted = [
        Rollback(value, seen[value][-1]) for value in stopped & begun.keys() if seen[value][0] > current.first_seen_ms
    ]
    return CurrentRelease(
        current.value, max(aborted, key=lambda rollback: (rollback.at_ms, rollback.withdrawn), default=None)
    )


def _quick_rollback(seen: Mapping[str, Sequence[int]], step_ms: int) -> CurrentRelease | None:
    """Return the release that paused just while the newest one ran, and has run alone since. None if there is none.

    Releases that take turns need no minutes of silence to show that the newer one has stopped.
    """
    newest, latest = (max(seen, key=lambda value: (seen[value][end], value)) for end in (0, -1))
    new_times, old_times = seen[newest], seen[latest]
    interval_ms = upload_interval_ms(old_times, new_times, step_ms)
    if old_times[-1] - new_times[-1] < MISSED_INTERVALS * interval_ms:
        return None
    if (resumed_ms := resumption_ms(old_times, new_times, interval_ms)) is None:
        return None
    is_alone = all(times[-1] <= resumed_ms + interval_ms for value, times in seen.items() if value != latest)
    return CurrentRelease(latest, Rollback(newest, resumed_ms - step_ms)) if is_alone else None
