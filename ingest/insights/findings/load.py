"""Detects services that use more CPU than is usual for the hour of the week.

The usual load is the median of the last four weeks at the same weekday and hour. The check covers the last 12 or 24
hours, and the increase must exceed the variation between the earlier weeks.
"""

from collections.abc import Iterator, Mapping
from itertools import product
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.findings.briefs import ARROW
from ingest.insights.findings.change_points import find_rise
from ingest.insights.findings.findings import Finding, Sparkline, difference, explore
from ingest.insights.findings.hours import HourlyProfiles, Hours, sparkline_values
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.releases import slower
from ingest.insights.findings.series import StepTotals, UsualAmount
from ingest.insights.findings.thresholds import MIN_LOAD_RISE, MIN_POINTS, MIN_WEEKS, OUTLYING, WEEKS
from ingest.insights.releases.analysis.summary import sentence
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import whole
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR

HOURS_OF_WEEK: Final = 168
_HOURS_OF_DAY: Final = 24
#: A finding describes the first of these windows in which the load is high.
_WINDOW_HOURS: Final = (_HOURS_OF_DAY // 2, _HOURS_OF_DAY)
_MIN_RATIO_RISE: Final = MIN_LOAD_RISE._replace(added=0)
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
    of the week is the median of the preceding weeks. The series that must have risen is the ratio of the usage to that
    baseline, in steps of half a day, because adjacent hours vary together.
    """
    weeks = cores.reshape(WEEKS + 1, HOURS_OF_WEEK)
    is_known = (~np.isnan(weeks[:-1])).sum(axis=0) >= MIN_WEEKS
    if 2 * is_known.sum() < HOURS_OF_WEEK:
        return None
    usual = np.full(HOURS_OF_WEEK, np.nan)
    usual[is_known] = np.nanmedian(weeks[:-1, is_known], axis=0)
    loads = (UnusualLoad(hours, float(cores[-hours:].mean()), float(usual[-hours:].mean())) for hours in _WINDOW_HOURS)
    load = next((load for load in loads if load.cores >= MIN_LOAD_RISE.above(load.usually)), None)
    return load if load and find_rise(_ratios(cores, usual), UsualAmount, _MIN_RATIO_RISE, OUTLYING) else None


def _ratios(cores: Hours, usual: Hours) -> StepTotals:
    """Return the usage in percent of the baseline.

    A step's busy hours take the place of calls: a load that is concentrated in one hour is noisier than an even one.
    Idle steps are dropped, so that they neither hide nor dilute the growth of a nightly job.
    """
    actual, expected = (
        np.maximum(hours, MIN_LOAD_RISE.added).reshape(-1, _WINDOW_HOURS[0])
        for hours in (cores, np.tile(usual, WEEKS + 1))
    )
    is_active = np.maximum(actual, expected).max(axis=1) > MIN_LOAD_RISE.added
    busy_hours = np.where(is_active, expected.sum(axis=1) ** 2 / (expected**2).sum(axis=1), 0)
    percent = 100 * actual.sum(axis=1) / expected.sum(axis=1)
    return StepTotals.regular(0, _WINDOW_HOURS[0] * MS_PER_HOUR, busy_hours, busy_hours * percent)


def judge_load(profiles: HourlyProfiles, kind: ProfileType, cores: Mapping[str, Hours]) -> Iterator[Finding]:
    """Yield a finding for each service with unusually high load. ``cores`` must cover at least the last day."""
    for service in _to_read(profiles, kind, cores):
        weeks = profiles.earlier(kind, (WEEKS + 1) * HOURS_OF_WEEK, 0, service).get(service)
        if weeks is None:
            continue
        weeks[-_HOURS_OF_DAY:] = cores[service][-_HOURS_OF_DAY:]  # recent roll-ups are incomplete
        if (found := unusual(weeks)) is not None:
            yield _finding(profiles, kind, service, weeks, found)


def _to_read(profiles: HourlyProfiles, kind: ProfileType, cores: Mapping[str, Hours]) -> list[str]:
    """Preselect the services whose recent load clearly exceeds the median of earlier weeks."""
    ends = [(week * HOURS_OF_WEEK + max(_WINDOW_HOURS), week * HOURS_OF_WEEK) for week in range(1, WEEKS + 1)]
    weeks = [profiles.earlier(kind, first, last) for first, last in ends]
    more: dict[str, float] = {}
    for (service, of_day), hours in product(cores.items(), _WINDOW_HOURS):
        earlier = np.array([week[service][-hours:].mean() for week in weeks if service in week])
        earlier = earlier[~np.isnan(earlier)]
        now = of_day[-hours:].mean()
        usual = np.median(earlier) if len(earlier) >= MIN_WEEKS else np.inf
        if now > usual * (1 + MIN_LOAD_RISE.factor) / 2 + MIN_LOAD_RISE.added:
            more[service] = max(more.get(service, 0), now - usual)
    return sorted(more, key=lambda service: -more[service])[:_MAX_READ]


def _finding(profiles: HourlyProfiles, kind: ProfileType, service: str, weeks: Hours, found: UnusualLoad) -> Finding:
    """Build a finding about unusual load.

    If last week's profiles still exist, the finding names the functions whose share of CPU time has grown.
    """
    matchers = (Matcher(LABEL_SERVICE_NAME, "=", service),)
    before = profiles.selection(kind, matchers, HOURS_OF_WEEK + found.hours, HOURS_OF_WEEK)
    now = profiles.selection(kind, matchers, found.hours)
    changed = slower(whole(FunctionComparer(profiles.querier).compare(before, now, MIN_POINTS / 100)))
    cause = "" if changed is None else f" {sentence(changed, kind, MIN_POINTS / 100)}"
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
            sparkline_values(weeks[-_HOURS_OF_DAY:]),
            usual=sparkline_values(last_week),
        ),
    )
