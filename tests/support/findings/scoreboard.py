"""The scenarios on which rises are scored: incidents with a known start, and uneventful weeks."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.measures import Measure
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.hosts import grown_host
from ingest.insights.findings.rise_findings import rise_findings
from ingest.insights.findings.rise_tracking import Rise
from ingest.insights.findings.series import independent_calls
from tests.support.findings.simulated_calls import (
    DAY,
    DELIVERY_MS,
    HOUR,
    MINUTE,
    ROUTE,
    TASK,
    UPLOAD_MS,
    SimulatedRoute,
    SimulatedSeries,
    summed,
)

#: Returns the minutes until the expected result, or infinity.
Trial = Callable[[np.random.Generator], float]
#: Changes some uploads of a route, and returns the measure that shows it.
Fault = Callable[[SimulatedRoute, slice], Measure]


def half_fail(route: SimulatedRoute, during: slice) -> Measure:
    route.failure_rate[during] = 0.5
    return Measure.FAILURES


def tenth_fails(route: SimulatedRoute, during: slice) -> Measure:
    route.failure_rate[during] += 0.1
    return Measure.FAILURES


def severely_slow(route: SimulatedRoute, during: slice) -> Measure:
    """Exactly at the limit: ten times as long, and a second longer."""
    route.slowdown[during] = np.maximum(10, 1 + 1e9 / route.usual_ns[during])
    return Measure.DURATION


def backlog(route: SimulatedRoute, during: slice) -> Measure:
    """A wait of 25 s, where 30 ms are usual."""
    route.usual_ns *= 30e6 / route.usual_ns.mean()
    route.slowdown[during] = 25e9 / route.usual_ns[during]
    return Measure.QUEUE_TIME


def slower(factor: float) -> Fault:
    def fault(route: SimulatedRoute, during: slice) -> Measure:
        route.slowdown[during] = factor
        return Measure.DURATION

    return fault


def _route(rng: np.random.Generator, per_minute: float, history: int = DAY) -> tuple[SimulatedRoute, int]:
    """Return a route with earlier bursts, and the start of its incident, when it has ``per_minute`` calls."""
    start = DAY + int(rng.integers(HOUR))
    route = SimulatedRoute.ordinary(rng, start + 7 * HOUR, per_minute, start)
    route.add_bursts(start - 10 * MINUTE)
    route.calls[: start - history] = 0
    return route, start


def minutes_until(series: SimulatedSeries, start: int, end: int, since: int = 0, is_listed: bool = True) -> float:
    """Return the minutes from ``start`` until a rise is listed, or no longer is. Checks begin at ``since``."""
    for now, rise in series.watch(series.checks(since or start, end)):
        if now >= start and (rise is not None) == is_listed:
            return (now - start + DELIVERY_MS / UPLOAD_MS) / MINUTE
    return math.inf


def step(fault: Fault, per_minute: float, history: int = DAY, is_deploy: bool = False) -> Trial:
    def trial(rng: np.random.Generator) -> float:
        route, start = _route(rng, per_minute, history)
        if is_deploy:
            route.deploy(start - 1)
        return minutes_until(route.series(fault(route, slice(start, None))), start, start + HOUR + MINUTE)

    return trial


def relapse(fault: Fault, per_minute: float) -> Trial:
    """The fault returns ten minutes after its repair."""

    def trial(rng: np.random.Generator) -> float:
        route, start = _route(rng, per_minute)
        fault(route, slice(start - 25 * MINUTE, start - 10 * MINUTE))
        return minutes_until(route.series(fault(route, slice(start, None))), start, start + HOUR, start - 25 * MINUTE)

    return trial


def recovery(fault: Fault, per_minute: float) -> Trial:
    """An incident that was not listed when it ended counts as a miss."""

    def trial(rng: np.random.Generator) -> float:
        route, start = _route(rng, per_minute)
        end = start + 12 * MINUTE
        series = route.series(fault(route, slice(start, end)))
        minutes = minutes_until(series, end - MINUTE, end + HOUR, start, is_listed=False) - 1
        return minutes if minutes > 0 else math.inf

    return trial


def intermittent(fault: Fault, per_minute: float) -> Trial:
    """Four minutes of ten are bad. It must be one finding, which is listed throughout the last 20 minutes of 70."""

    def trial(rng: np.random.Generator) -> float:
        route, start = _route(rng, per_minute)
        for episode in range(start, end := start + 70 * MINUTE, 10 * MINUTE):
            measure = fault(route, slice(episode, episode + 4 * MINUTE))
        series = route.series(measure)
        checks = dict(series.watch(series.checks(start, end)))
        is_one = len({rise.since_ms for rise in checks.values() if rise}) == 1 and all(list(checks.values())[-20:])
        return minutes_until(series, start, end) if is_one else math.inf

    return trial


def ramp(per_minute: float) -> Trial:
    """Tenfold in six hours."""

    def trial(rng: np.random.Generator) -> float:
        route, start = _route(rng, per_minute)
        route.slowdown[start : start + 6 * HOUR] = np.geomspace(1, 10, 6 * HOUR)
        return minutes_until(route.series(Measure.DURATION), start, start + 6 * HOUR, start + 2 * HOUR)

    return trial


def slow_job(interval: int, earlier_runs: int) -> Trial:
    """A job takes five times as long. The result is in runs, not minutes."""

    def trial(rng: np.random.Generator) -> float:
        start = earlier_runs * interval
        route = SimulatedRoute.job(rng, start + 6 * interval, interval)
        series = route.series(slower(5)(route, slice(start, None)))
        runs = start + route.calls[start:].nonzero()[0][:5]
        checks = series.watch(series.checks(run + 1, run + HOUR)[0] for run in runs.tolist())
        return next((number for number, (_, rise) in enumerate(checks, 1) if rise), math.inf)

    return trial


def names_right_host(rng: np.random.Generator, slowed: int) -> bool:
    """Of four unequal hosts, some get five times slower, and by at least 0.4 s. Only a single one may be named."""
    usual_ns, per_minute, variation = (
        10 ** rng.uniform(7.7, 9, (4, 1)),
        rng.uniform(20, 60, (4, 1)),
        rng.uniform(0.3, 1),
    )
    later_ns = np.where(np.arange(4)[:, None] < slowed, np.maximum(5 * usual_ns, usual_ns + 0.4e9), usual_ns)
    sides = []
    for means_ns, minutes in ((usual_ns, 30), (later_ns, 15)):
        calls = rng.poisson(per_minute, (4, minutes))
        sides.append(np.array((calls, rng.gamma(calls / variation**2) * means_ns * variation**2)))
    return grown_host(*sides, Measure.DURATION) == (0 if slowed == 1 else None)


class Scenario(NamedTuple):
    name: str
    trial: Trial
    limit: float  #: the delay within which a trial counts as a success
    has_goal: bool = True  #: 95 % of the trials should succeed
    unit: str = "minutes"


def scenarios() -> Iterator[Scenario]:
    for name, fault in (("half fail", half_fail), ("10x and +1 s", severely_slow), ("25 s in the queue", backlog)):
        for rate in (0.3, 2, 10, 60, 600):
            yield Scenario(f"{name}, {rate}/min", step(fault, rate), {0.3: 60, 2: 10}.get(rate, 3), rate >= 10)
        yield Scenario(f"{name}, 10/min, with a deploy", step(fault, 10, is_deploy=True), 3)
        yield Scenario(f"{name}, 10/min, 5 minutes of history", step(fault, 10, history=5 * MINUTE), 3)
        yield Scenario(f"{name}, 10/min, relapse", relapse(fault, 10), 3)
        yield Scenario(f"{name}, 10/min, intermittent, as one finding", intermittent(fault, 10), 15)
        for rate in (10, 600):
            yield Scenario(f"{name}, {rate}/min, recovery", recovery(fault, rate), 3)
    for rate in (2, 10, 60, 600):
        yield Scenario(f"2x, {rate}/min", step(slower(2), rate), 10, rate >= 60)
    for rate in (0.3, 2, 10):
        yield Scenario(f"2x, {rate}/min", step(slower(2), rate), 60, has_goal=False)
    yield Scenario("2x, 60/min, with a deploy", step(slower(2), 60, is_deploy=True), 10)
    yield Scenario("2x, 60/min, relapse", relapse(slower(2), 60), 10)
    yield Scenario("5x, 5/min", step(slower(5), 5), 10, has_goal=False)
    yield Scenario("4x, 60/min, intermittent, as one finding", intermittent(slower(4), 60), 45, has_goal=False)
    yield Scenario("a tenth fails, 60/min", step(tenth_fails, 60), 10, has_goal=False)
    yield Scenario("ramp, 10/min, before it is 4x", ramp(10), round(360 * math.log10(4)) - 1)
    for name, interval, runs in (("every 3 minutes", 3 * MINUTE, 200), ("hourly", HOUR, 30), ("nightly", DAY, 7)):
        yield Scenario(f"5x, job, {name}", slow_job(interval, runs), 2, unit="runs")


# --------------------------------------------------------------------------------------------------- uneventful weeks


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


def quiet_rises(
    seed: int, services: int, days: int, is_exhaustive: bool = False
) -> Iterator[tuple[str, SimulatedRoute, SimulatedSeries, list[tuple[int, Rise | None]]]]:
    """Yield each series of some uneventful services, with the results of its checks."""
    for number in range(services):
        for route, series in quiet_service(np.random.default_rng((seed, number)), days):
            checks = series.checks(MINUTE, days * DAY) if is_exhaustive else suspicious_checks(series)
            yield f"service-{number}", route, series, list(series.watch(checks, days * DAY))


def count_quiet_findings(seed: int, services: int, days: int, is_exhaustive: bool = False) -> Counter[str]:
    """Count the findings of uneventful services by what really happened. A relapse counts again."""
    counts: Counter[str] = Counter()
    for _, route, series, checks in quiet_rises(seed, services, days, is_exhaustive):
        for (_, earlier), (now, rise) in zip([(0, None), *checks], checks, strict=False):
            if rise and not earlier:
                counts[_truth(route, series, slice(max(0, now - 4 * MINUTE), now))] += 1
    return counts


def _truth(route: SimulatedRoute, series: SimulatedSeries, during: slice) -> str:
    """Classify a finding by the size of the simulated burst, as a fraction of a severe one."""
    if series.measure is Measure.FAILURES:
        size = route.failure_rate[during].max() / 0.5
    else:
        factor = route.slowdown[during].max()
        size = min(factor / 10, (factor - 1) * route.usual_ns[during].mean() / 1e9)
    return (
        "severe burst"
        if size >= 1
        else "half-severe burst"
        if size >= 0.5
        else "mild burst"
        if size > 0.05
        else "noise"
    )


def quiet_findings(seed: int, services: int = 20, days: int = 7) -> Iterator[tuple[int, list[Finding]]]:
    """Yield the time and the findings of each minute in which any is listed, and of the minute after."""
    listed: dict[int, list[Finding]] = defaultdict(list)
    for service, _, _, checks in quiet_rises(seed, services, days):
        for now, rise in checks:
            if rise:
                listed[now // MINUTE + 1] += rise_findings(service, [rise])
    for minute in sorted({*listed, *(minute + 1 for minute in listed)}):
        yield minute * MINUTE * UPLOAD_MS, listed[minute]
