"""Detects services that use more CPU than is usual for the hour of the week."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.findings.briefs import ARROW
from ingest.insights.findings.findings import Finding, FindingKind, Sparkline, difference, explore
from ingest.insights.findings.hours import HourlyProfiles, Hours, drawn
from ingest.insights.findings.releases import slower
from ingest.insights.findings.thresholds import (
    CLEAR_HOURS,
    MIN_CORES,
    MIN_POINTS,
    MIN_WEEKS,
    MORE_THAN_USUAL,
    SIMILAR_HOURS_FACTOR,
    WEEKS,
)
from ingest.insights.releases.analysis.summary import sentence
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import whole
from ingest.time_units import MS_PER_HOUR

HOURS_OF_WEEK: Final = 168
_HOURS_OF_DAY: Final = 24
#: Converts a median absolute deviation to the standard deviation of normally distributed noise.
_DEVIATION: Final = 1.4826
#: Maximum number of services whose full history is read per check. The services furthest above their usual CPU usage
#: are chosen.
_MAX_READ: Final = 50


class UnusualLoad(NamedTuple):
    """A service's recent CPU usage and its baseline for that time of the week.

    Both values are in cores, averaged over ``hours`` hours.
    """

    hours: int
    cores: float
    usually: float


def unusual(cores: Hours) -> UnusualLoad | None:
    """Return a service's recent load if it is unusually high.

    Returns None if the load is normal or there is too little data.

    ``cores`` is the hourly CPU usage in the current week and the ``WEEKS`` preceding weeks. The baseline for each hour
    of the week is the median of the preceding weeks. The more those weeks deviate from the baseline, the larger an
    increase must be to count. Hours are weighted by their baseline, so that the idle hours around a nightly job do not
    dilute an increase in that job's load.
    """
    weeks = cores.reshape(WEEKS + 1, HOURS_OF_WEEK)
    is_known = (~np.isnan(weeks[:-1])).sum(axis=0) >= MIN_WEEKS
    usual = np.full(HOURS_OF_WEEK, np.nan)
    if is_known.any():
        usual[is_known] = np.nanmedian(weeks[:-1, is_known], axis=0)
    weights = np.maximum(usual, MIN_CORES)
    weighted = np.log(np.maximum(weeks, MIN_CORES) / weights) * weights
    for hours, clear in CLEAR_HOURS.items():
        of_window = weights.reshape(-1, hours)
        increases = weighted.reshape(WEEKS + 1, -1, hours).sum(axis=2) / of_window.sum(axis=1)
        if np.isnan(increases[-1, -1]) or (~np.isnan(increases[:-1])).sum() < MIN_WEEKS * len(of_window) // 2:
            continue
        # A window whose load is concentrated in a few hours is noisier, so it is compared only with similar windows.
        busy_hours = of_window.sum(axis=1) ** 2 / (of_window**2).sum(axis=1)
        earlier = increases[:-1, busy_hours <= SIMILAR_HOURS_FACTOR * busy_hours[-1]]
        earlier = earlier[~np.isnan(earlier)]
        # Correct the spread: each earlier week contributes to its own baseline, and the baseline is itself an estimate.
        spread = (
            _DEVIATION * np.median(np.abs(earlier)) * math.sqrt((WEEKS + 1) / (WEEKS - 1)) if len(earlier) else np.inf
        )
        found = UnusualLoad(hours, float(cores[-hours:].mean()), float(usual[-hours:].mean()))
        is_more = increases[-1, -1] > max(math.log1p(MORE_THAN_USUAL), clear * spread)
        if is_more and found.cores - found.usually >= MIN_CORES:
            return found
    return None


def judge_load(profiles: HourlyProfiles, one: ProfileType, cores: Mapping[str, Hours]) -> Iterator[Finding]:
    """Yield a finding for each service with unusually high load. ``cores`` must cover at least the last day."""
    for service in _to_read(profiles, one, cores):
        weeks = profiles.earlier(one, (WEEKS + 1) * HOURS_OF_WEEK, 0, service).get(service)
        if weeks is None:
            continue
        weeks[-_HOURS_OF_DAY:] = cores[service][-_HOURS_OF_DAY:]  # recent roll-ups are incomplete
        if (found := unusual(weeks)) is not None:
            yield _finding(profiles, one, service, weeks, found)


def _to_read(profiles: HourlyProfiles, one: ProfileType, cores: Mapping[str, Hours]) -> list[str]:
    """Preselect the services whose recent load clearly exceeds the median of earlier weeks."""
    ends = [(week * HOURS_OF_WEEK + max(CLEAR_HOURS), week * HOURS_OF_WEEK) for week in range(1, WEEKS + 1)]
    weeks = [profiles.earlier(one, first, last) for first, last in ends]
    more: dict[str, float] = {}
    for (service, of_day), hours in product(cores.items(), CLEAR_HOURS):
        earlier = np.array([week[service][-hours:].mean() for week in weeks if service in week])
        earlier = earlier[~np.isnan(earlier)]
        now = of_day[-hours:].mean()
        if len(earlier) >= MIN_WEEKS and now > (usual := np.median(earlier)) * (1 + MORE_THAN_USUAL / 2) + MIN_CORES:
            more[service] = max(more.get(service, 0), now - usual)
    return sorted(more, key=lambda service: -more[service])[:_MAX_READ]


def _finding(profiles: HourlyProfiles, one: ProfileType, service: str, weeks: Hours, found: UnusualLoad) -> Finding:
    """Build a finding about unusual load.

    If last week's profiles still exist, the finding names the functions whose share of CPU time has grown.
    """
    matchers = (Matcher(LABEL_SERVICE_NAME, "=", service),)
    before = profiles.selection(one, matchers, HOURS_OF_WEEK + found.hours, HOURS_OF_WEEK)
    now = profiles.selection(one, matchers, found.hours)
    changed = slower(whole(FunctionComparer(profiles.querier).compare(before, now, MIN_POINTS / 100)))
    cause = "" if changed is None else f" {sentence(changed, one, MIN_POINTS / 100)}"
    path = difference(before, now) if changed is None else explore(now, function=changed.findings[0].function)
    last_week = weeks[-HOURS_OF_WEEK - _HOURS_OF_DAY : -HOURS_OF_WEEK]
    return Finding(
        kind=FindingKind.LOAD,
        subject=service,
        service=service,
        title="More CPU than usual",
        change=f"{found.usually:.2g}{ARROW}{found.cores:.2g} cores",
        cause="" if changed is None else changed.findings[0].function,
        text=(
            f"{service} uses {found.cores:.2g} cores; it usually uses {found.usually:.2g} at this time of the "
            f"week.{cause}"
        ),
        path=path,
        since_ms=profiles.until_ms - found.hours * MS_PER_HOUR,
        size=found.cores - found.usually,
        chart=Sparkline(
            "cores in the last 24 hours, compared with a week earlier",
            drawn(weeks[-_HOURS_OF_DAY:]),
            usual=drawn(last_week),
        ),
    )
