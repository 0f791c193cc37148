"""Uneventful weeks of calls, and what their findings and messages were really about."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

import numpy as np

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.rise_findings import rise_findings
from ingest.insights.findings.series import independent_calls
from phlareweb.common.calls.measures import Measure
from tests.support.findings.simulated_calls import (
    DAY,
    HOUR,
    MINUTE,
    ROUTE,
    TASK,
    UPLOAD_MS,
    SimulatedRoute,
    SimulatedSeries,
    summed,
)
from tests.support.findings.troubles import notifications

#: The standard deviation of a route's drift around its level.
_DRIFT = 0.02 / math.sqrt(1 - 0.95**2)


class Truth(StrEnum):
    """What a finding was about. This follows from the simulator's state and calls, and from no part of the detector."""

    SEVERE = "a severe burst"  #: as simulated, or as its calls turned out
    BORDERLINE = "a borderline burst"  #: its calls were within three standard errors of severe ones
    MILD = "a milder burst"
    NOISE = "noise or a deploy"


def quiet_service(rng: np.random.Generator, days: int) -> Iterator[tuple[SimulatedRoute, SimulatedSeries]]:
    """Yield five routes with bursts, three jobs and a queue. There is a deploy per day; one service in four sleeps."""
    length, average_at = days * DAY, int(rng.integers(DAY))
    deploys, sleeps_at_night = rng.integers(0, length, days).tolist(), rng.random() < 0.25
    for rate in (0.3, 2, 10, 60, 600):
        route = SimulatedRoute.ordinary(rng, length, rate, average_at)
        route.handler = ROUTE._replace(name=f"/{rate}")
        route.add_bursts(length)
        if sleeps_at_night:
            route.calls.reshape(days, DAY)[:, : 8 * HOUR] = 0
        for start in (*deploys, *range(8 * HOUR, length if sleeps_at_night else 0, DAY)):
            route.deploy(start)
        yield from ((route, route.series(measure)) for measure in (Measure.DURATION, Measure.FAILURES))
    for interval in (3 * MINUTE, HOUR, DAY):
        job = SimulatedRoute.job(rng, length, interval)
        job.handler, job.variation = TASK._replace(name=f"every_{interval}"), rng.uniform(0.03, 0.8)
        yield job, job.series(Measure.DURATION)
    yield _queue(rng, length)


def _queue(rng: np.random.Generator, length: int) -> tuple[SimulatedRoute, SimulatedSeries]:
    """One worker gets ten tasks per minute at random, and is busy for 5 to 40 % of the day (Lindley's recursion)."""
    route = SimulatedRoute.ordinary(rng, length, 10)
    uploads = np.repeat(np.arange(length), route.calls)
    gaps_ns = np.diff(np.sort(uploads + rng.random(len(uploads))), prepend=0) * UPLOAD_MS * 1e6
    work_ns = np.cumsum(rng.exponential(rng.uniform(0.05, 0.4) * 6e9, len(uploads)) - gaps_ns)
    waits_ns = 2e6 + work_ns - np.minimum.accumulate(work_ns)
    return route, SimulatedSeries(TASK, Measure.QUEUE_TIME, route.calls, np.bincount(uploads, waits_ns, length), 3)


def suspicious_checks(series: SimulatedSeries) -> list[int]:
    """Return the few checks that could find a rise, so that months take minutes.

    This is a rough and more lenient version of the test, for all minutes at once. ``--exhaustive`` runs every check.
    """
    calls, totals = summed(series.calls, MINUTE), summed(series.totals, MINUTE)
    [minutes] = calls.nonzero()
    calls, totals = calls[minutes], totals[minutes]
    means, counts = totals / calls, np.arange(1, len(minutes) + 1)

    def trailing(line: np.ndarray, length: int) -> np.ndarray:
        sums = line.cumsum()
        sums[length:] -= sums[:-length].copy()
        return sums

    def earlier_mean(line: np.ndarray) -> np.ndarray:
        return (trailing(line, 70) - trailing(line, 10) + line[:5].mean()) / (1 + np.clip(counts - 10, 0, 60))

    if series.measure is Measure.FAILURES:
        usual = max(0.002, float(np.median(summed(totals, 60) / summed(calls, 60))))
        scores = totals * math.log(3 + 0.03 / usual) - calls * (2 * usual + 0.03)
        is_sudden = (means > 0.15) & (trailing(totals, 12) >= 5) & (trailing(means > 0.1, 12) >= 2)
    elif series.measure is Measure.QUEUE_TIME:
        usual = earlier_mean(means)
        limit = np.where(minutes < 1440, 5 * usual, 10 * means.mean())
        scores, is_sudden = (
            np.where(means > limit, 3, -3),
            (means > np.maximum(limit, 0.3e9)) & (trailing(means > limit / 3, 2) > 1),
        )
    else:
        typical, weights = np.minimum(means, np.quantile(means, 0.985)), independent_calls(calls)
        usual = earlier_mean(typical)
        noise = 0.8 * earlier_mean((typical / usual - 1) ** 2 * weights) + 0.01
        scores = (means / usual / 2 - math.log(2)) * weights / noise
        if series.handler.label == "task":
            is_sudden = (trailing(scores > 2, 2) > 1) | (counts < 12)
        else:
            is_slow = means > np.maximum(4 * usual, usual + 0.4e9)
            is_sudden = (trailing(is_slow, 2) > 0) & (trailing(scores > 1, 3) > 1) & (trailing(calls * is_slow, 8) > 4)
    sums = np.clip(scores, -2, 2.5).cumsum()
    is_lasting = (sums - np.minimum.accumulate(sums) > 12) | (trailing(scores > 2, 40) >= 11)
    chosen = minutes[(is_sudden | is_lasting) & (scores > 0)]
    checks = np.union1d(chosen, chosen + 1) * MINUTE + series.phase
    return checks[checks < len(series.calls)].tolist()


def truth(route: SimulatedRoute, series: SimulatedSeries, now: int) -> Truth:
    """Classify a new finding by all calls so far of the latest burst, if that ended at most four minutes ago."""
    is_of_failures, hour = series.measure is Measure.FAILURES, np.arange(max(0, now - HOUR), now)
    sizes = (route.failure_rate if is_of_failures else route.slowdown)[hour]
    [disturbed] = (sizes >= (0.1 if is_of_failures else 2)).nonzero()
    if not len(disturbed) or now - hour[disturbed[-1]] > 4 * MINUTE:
        return Truth.NOISE
    size = sizes[disturbed[-1]]
    burst = hour[sizes == size]
    if not (calls := series.calls[burst].sum()):
        return Truth.NOISE
    if is_of_failures and size >= 0.5:
        return Truth.SEVERE
    errors = errors_from_severe(route, series.measure, burst[0], calls, series.totals[burst].sum() / calls)
    return Truth.SEVERE if errors >= 0 else Truth.BORDERLINE if errors >= -3 else Truth.MILD


def errors_from_severe(route: SimulatedRoute, measure: Measure, start: int, calls: int, mean: float) -> float:
    """Return the standard score of a mean among incidents that are exactly severe, given the last hour's true level."""
    if measure is Measure.FAILURES:
        return (2 * mean - 1) * math.sqrt(calls)
    usual_ns = route.usual_ns[max(0, start - HOUR) : start + 1].mean()
    ratio = mean / max(10 * usual_ns, usual_ns + 1e9)
    # The cube root of a gamma-distributed mean is nearly normal.
    return 3 * (ratio ** (1 / 3) - 1) / math.sqrt(route.variation**2 / calls + _DRIFT**2)


def unavoidable_findings(route: SimulatedRoute, series: SimulatedSeries) -> int:
    """Count the bursts below the limit that an ideal test lists if it finds 95 % of the exactly severe incidents.

    It knows each burst's start and end and the route's noise, waits for three minutes, and ignores lower call rates.
    """
    sizes, limit = (route.failure_rate, 0.5) if series.measure is Measure.FAILURES else (route.slowdown, 10)
    edges, count = np.flatnonzero(np.diff(sizes)) + 1, 0
    for start in edges[:-1][np.diff(edges) == 3 * MINUTE].tolist():
        calls, total = (line[start : start + 3 * MINUTE].sum() for line in (series.calls, series.totals))
        if calls >= 30 and sizes[start] < limit:
            count += bool(-1.645 <= errors_from_severe(route, series.measure, start, calls, total / calls) < 0)
    return count


class QuietScore(NamedTuple):
    """The result of one uneventful service."""

    findings: Counter[Truth]  #: a relapse counts again
    unavoidable: int
    messages: int  #: opening and closing ones
    baseline_ratios: list[float]  #: the duration that each finding shows as usual, divided by the true one


def score_quiet_service(rng: np.random.Generator, days: int, is_exhaustive: bool = False) -> QuietScore:
    """Run the checks of a new service, and follow its incidents."""
    counts, unavoidable, ratios = Counter[Truth](), 0, []
    listed: dict[int, list[Finding]] = defaultdict(list)
    for route, series in quiet_service(rng, days):
        unavoidable += unavoidable_findings(route, series)
        checks, earlier = series.checks(MINUTE, days * DAY) if is_exhaustive else suspicious_checks(series), None
        for now, rise in series.watch(checks, days * DAY):
            if rise:
                listed[(now // MINUTE + 1) * MINUTE * UPLOAD_MS] += rise_findings("shop", [rise])
            if rise and not earlier:
                counts[truth(route, series, now)] += 1
                if series.measure is Measure.DURATION:
                    ratios.append(rise.before / route.usual_ns[max(0, now - HOUR) : now].mean())
            earlier = rise
    return QuietScore(counts, unavoidable, len(list(notifications(listed.items()))), ratios)
