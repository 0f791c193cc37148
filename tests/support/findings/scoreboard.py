"""The scenarios on which rises are scored: incidents with a known start."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np

from ingest.insights.findings.hosts import grown_host
from phlareweb.common.calls.measures import Measure
from tests.support.findings.simulated_calls import (
    DAY,
    DELIVERY_MS,
    HOUR,
    MINUTE,
    UPLOAD_MS,
    SimulatedRoute,
    SimulatedSeries,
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


def message(fault: Fault, per_minute: float) -> Trial:
    """The delay until the rise is lasting, which opens its incident."""

    def trial(rng: np.random.Generator) -> float:
        route, start = _route(rng, per_minute)
        series = route.series(fault(route, slice(start, None)))
        checks = series.watch(series.checks(start, start + HOUR))
        now = next((now for now, rise in checks if rise and rise.is_lasting), math.inf)
        return (now - start + DELIVERY_MS / UPLOAD_MS) / MINUTE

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
        yield Scenario(f"{name}, 10/min, message", message(fault, 10), 5, has_goal=False)
        for rate in (10, 600):
            yield Scenario(f"{name}, {rate}/min, recovery", recovery(fault, rate), 3)
    for rate in (2, 10, 60, 600):
        yield Scenario(f"2x, {rate}/min", step(slower(2), rate), 10, rate >= 60)
    for rate in (0.3, 2, 10):
        yield Scenario(f"2x, {rate}/min", step(slower(2), rate), 60, has_goal=False)
    yield Scenario("2x, 60/min, with a deploy", step(slower(2), 60, is_deploy=True), 10)
    yield Scenario("2x, 60/min, relapse", relapse(slower(2), 60), 10)
    yield Scenario("50x, 10/min, message", message(slower(50), 10), 5, has_goal=False)
    yield Scenario("5x, 5/min", step(slower(5), 5), 10, has_goal=False)
    yield Scenario("4x, 60/min, intermittent, as one finding", intermittent(slower(4), 60), 45, has_goal=False)
    yield Scenario("a tenth fails, 60/min", step(tenth_fails, 60), 10, has_goal=False)
    yield Scenario("ramp, 10/min, before it is 4x", ramp(10), round(360 * math.log10(4)) - 1)
    for name, interval, runs in (("every 3 minutes", 3 * MINUTE, 200), ("hourly", HOUR, 30), ("nightly", DAY, 7)):
        yield Scenario(f"5x, job, {name}", slow_job(interval, runs), 2, unit="runs")
