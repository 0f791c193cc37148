"""Services that take more than they usually do at this hour of this weekday."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import numpy as np

from ingest.attention.findings import Finding, FindingKind, Sparkline, difference, explore
from ingest.attention.hours import HourlyProfiles, Hours, drawn
from ingest.attention.releases import slower
from ingest.attention.thresholds import CLEAR_HOURS, LEAST_CORES, LEAST_POINTS, LEAST_WEEKS, MORE_THAN_USUAL, WEEKS
from ingest.profiles.comparison.summary import sentence
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import whole
from ingest.time_units import MS_PER_HOUR

HOURS_OF_WEEK: Final = 168
_HOURS_OF_DAY: Final = 24
#: The standard deviation of normal noise, in median distances from 0.
_DEVIATION: Final = 1.4826
#: Services whose weeks are read in an hour at most: those with the most cores beyond what is usual.
_MOST_READ: Final = 50


class UnusualLoad(NamedTuple):
    """Cores, on average over the last hours."""

    hours: int
    cores: float
    usually: float


def unusual(cores: Hours) -> UnusualLoad | None:
    """Return what is unusual about the last hours of a service; None if nothing is, or too little is known.

    ``cores`` are those of the week until now and of ``WEEKS`` before. An hour of the week usually has the median of the
    earlier weeks; how much stretches of these weeks differ from that says how much more chance explains.
    """
    weeks = np.log(np.maximum(cores, LEAST_CORES)).reshape(WEEKS + 1, HOURS_OF_WEEK)
    is_known = (~np.isnan(weeks[:-1])).sum(axis=0) >= LEAST_WEEKS
    usual = np.full(HOURS_OF_WEEK, np.nan)
    if is_known.any():
        usual[is_known] = np.nanmedian(weeks[:-1, is_known], axis=0)
    differences = weeks - usual
    for hours, clear in CLEAR_HOURS.items():
        last = differences[-1, -hours:]
        stretches = differences[:-1].reshape(-1, hours)
        stretches = stretches[~np.isnan(stretches).any(axis=1)].mean(axis=1)
        if np.isnan(last).any() or len(stretches) < LEAST_WEEKS * HOURS_OF_WEEK // hours // 2:
            continue
        # A week has a part in what is usual, and that is known no better than the weeks are alike.
        spread = _DEVIATION * np.median(np.abs(stretches)) * math.sqrt((WEEKS + 1) / (WEEKS - 1))
        found = UnusualLoad(hours, float(cores[-hours:].mean()), float(np.exp(usual[-hours:]).mean()))
        is_more = last.mean() > max(math.log1p(MORE_THAN_USUAL), clear * spread)
        if is_more and found.cores - found.usually >= LEAST_CORES:
            return found
    return None


def judge_load(profiles: HourlyProfiles, one: ProfileType, cores: Mapping[str, Hours]) -> Iterator[Finding]:
    """Yield the services that take more than usual; ``cores`` has what each took in a day or more."""
    for service in _to_read(profiles, one, cores):
        weeks = profiles.earlier(one, (WEEKS + 1) * HOURS_OF_WEEK, 0, service).get(service)
        if weeks is None:
            continue
        weeks[-_HOURS_OF_DAY:] = cores[service][-_HOURS_OF_DAY:]  # sums of the last hours are not complete yet
        if (found := unusual(weeks)) is not None:
            yield _told(profiles, one, service, weeks, found)


def _to_read(profiles: HourlyProfiles, one: ProfileType, cores: Mapping[str, Hours]) -> list[str]:
    """Return the services that took more in the last hours than in most weeks: all others need no closer look."""
    hours = min(CLEAR_HOURS)
    ends = [(week * HOURS_OF_WEEK + hours, week * HOURS_OF_WEEK) for week in range(1, WEEKS + 1)]
    weeks = [profiles.earlier(one, first, last) for first, last in ends]
    more: dict[str, float] = {}
    for service, of_day in cores.items():
        earlier = np.array([week[service].mean() for week in weeks if service in week])
        earlier = earlier[~np.isnan(earlier)]
        now = of_day[-hours:].mean()
        if len(earlier) >= LEAST_WEEKS and now > np.median(earlier) * (1 + MORE_THAN_USUAL / 2) + LEAST_CORES:
            more[service] = now - np.median(earlier)
    return sorted(more, key=lambda service: -more[service])[:_MOST_READ]


def _told(profiles: HourlyProfiles, one: ProfileType, service: str, weeks: Hours, found: UnusualLoad) -> Finding:
    """Return the sentence, with what changed since last week if profiles of then are still there to tell."""
    matchers = (Matcher(LABEL_SERVICE_NAME, "=", service),)
    before = profiles.selection(one, matchers, HOURS_OF_WEEK + found.hours, HOURS_OF_WEEK)
    now = profiles.selection(one, matchers, found.hours)
    changed = slower(whole(profiles.querier.compare(before, now, LEAST_POINTS / 100)))
    cause = "" if changed is None else f" {sentence(changed, one, LEAST_POINTS / 100)}"
    path = difference(before, now) if changed is None else explore(now, function=changed.findings[0].function)
    last_week = weeks[-HOURS_OF_WEEK - _HOURS_OF_DAY : -HOURS_OF_WEEK]
    return Finding(
        kind=FindingKind.LOAD,
        subject=service,
        text=f"{service} takes {found.cores:.2g} cores, usually {found.usually:.2g} at these hours of the week.{cause}",
        path=path,
        since_ms=profiles.until_ms - found.hours * MS_PER_HOUR,
        size=found.cores - found.usually,
        chart=Sparkline("cores, 24 hours and a week before", drawn(weeks[-_HOURS_OF_DAY:]), usual=drawn(last_week)),
    )
