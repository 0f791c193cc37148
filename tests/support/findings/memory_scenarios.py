"""Simulated memory use of services that are known to be healthy or leaking.

Sizes, periods, noise and the profile interval are random. A scenario produces the processes of one service at the
resolution at which the check reads them. The noise is an assumption: 0.5 to 3 % per profile, and 0.3 to 1 % that drifts
over about an hour.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.leaks import Leak, find_leaks
from ingest.insights.findings.thresholds import GROWTH_HOURS
from ingest.profiles.stacks.columns import I64, Labels
from ingest.profiles.step_series import StepSeries

MIB = 1 << 20
MINUTE_MS = 60_000
NOW_MS = 1_800_000_000_000
#: The age of every simulated minute in hours, oldest first.
AGO = np.arange(GROWTH_HOURS * 60 - 1, -1, -1) / 60
AGE = AGO[0] - AGO
TIMES_MS = NOW_MS - np.rint(AGO * 60).astype(np.int64) * MINUTE_MS
_FINE_MINUTES, _COARSE_MINUTES = 180, 10


@dataclass
class Service:
    """A service with a daily load. Scenarios add processes to it."""

    rng: np.random.Generator

    def __post_init__(self) -> None:
        draw = self.rng.uniform
        self.base = 10 ** draw(2, 3)  #: MiB without load
        self.interval = int(self.rng.choice([1, 1, 5, 10]))  #: minutes between profiles
        self.cores = 1 + draw(0.1, 0.7) * np.sin((AGE + draw(0, 24)) / 24 * 2 * np.pi)
        self.per_core = draw(0, 0.3) * self.base
        self.has_cpu_profiles = True
        self.processes: list[StepSeries] = []

    def between(self, low: float, high: float) -> float:
        return float(self.rng.uniform(low, high))

    def add(self, extra: F64 | float = 0.0, since: float = np.inf, until: float = -1, name: str = "") -> None:
        """Add a process that ran from ``since`` to ``until`` hours ago, and used ``extra`` MiB beyond its base."""
        drift = np.interp(
            AGE, np.arange(GROWTH_HOURS + 1), self.rng.normal(0, self.between(0.003, 0.01), GROWTH_HOURS + 1)
        )
        noise = 1 + drift + self.rng.normal(0, self.between(0.005, 0.03), len(AGO))
        values = (self.base + self.per_core * self.cores + extra) * noise * MIB
        minutes = np.arange(len(AGO))
        sent = minutes[(since >= AGO) & (until < AGO) & (minutes % self.interval == self.rng.integers(self.interval))]
        if len(sent):
            ends = np.where(sent < len(AGO) - _FINE_MINUTES, (sent // _COARSE_MINUTES + 1) * _COARSE_MINUTES - 1, sent)
            steps, index = np.unique(ends, return_inverse=True)
            labels = (("pod", name or f"pod-{len(self.processes)}"), ("service_name", "shop"))
            self.processes.append(
                StepSeries(labels, TIMES_MS[steps], np.bincount(index, values[sent]) / np.bincount(index))
            )

    def restart(self, hours: float, extra: Callable[[F64], F64]) -> None:
        """Add processes that replace each other after ``hours``. ``extra`` maps a process's age to MiB."""
        for since in np.arange(self.between(0, hours), GROWTH_HOURS + hours, hours):
            self.add(extra(np.maximum(since - AGO, 0)), since, since - hours)

    def leaks(self) -> list[Leak]:
        cores = self.cores * self.rng.lognormal(0, 0.05, len(AGO))

        def load(_: Labels, times_ms: I64) -> F64 | None:
            return np.interp(times_ms, TIMES_MS, cores) if self.has_cpu_profiles else None

        return list(find_leaks(self.processes, load, NOW_MS))


Scenario = Callable[[Service], None]
HEALTHY: dict[str, Scenario] = {}
LEAKING: dict[str, Scenario] = {}


def healthy(scenario: Scenario) -> Scenario:
    return HEALTHY.setdefault(scenario.__name__, scenario)


def leaking(scenario: Scenario) -> Scenario:
    return LEAKING.setdefault(scenario.__name__, scenario)


def simulate(scenario: Scenario, seed: int) -> Service:
    service = Service(np.random.default_rng([seed, *scenario.__name__.encode()]))
    scenario(service)
    return service


def _sawtooth(one: Service, longest_hours: float) -> F64:
    period = one.between(0.1, longest_hours)
    return one.between(0.2, 0.9) * one.base * ((AGE + one.between(0, period)) % period) / period


def _spikes(one: Service) -> F64:
    return one.base * one.between(0.5, 2) * (one.rng.random(len(AGO)) < 0.01)


def _warm_up(one: Service, age: F64) -> F64:
    return -0.6 * one.base * np.exp(-np.maximum(age, 0) / one.between(0.02, 0.5))


@healthy
def flat(one: Service) -> None:
    one.add()


@healthy
def daily_cycle_without_cpu_profiles(one: Service) -> None:
    one.per_core, one.has_cpu_profiles = one.base, False
    one.add(since=one.between(2, 40))


@healthy
def load_rises_after_a_weekend(one: Service) -> None:
    one.cores = 0.3 + np.clip(1 - AGO / one.between(2, 8), 0, 1) * one.between(0.5, 2)
    one.per_core = one.base * one.between(0.3, 1)
    one.add()


@healthy
def sawtooth(one: Service) -> None:
    one.add(_sawtooth(one, 3))


@healthy
def noisy(one: Service) -> None:
    one.add(one.base * one.rng.uniform(0, 1, len(AGO)))


@healthy
def wanders(one: Service) -> None:
    weights = np.exp(-np.arange(600) / one.between(30, 180))
    walk = np.convolve(one.rng.normal(0, 1, len(AGO) + len(weights) - 1), weights / np.linalg.norm(weights), "valid")
    one.add(one.base * one.between(0.02, 0.08) * walk)


@healthy
def follows_the_load_with_a_delay(one: Service) -> None:
    one.add(one.base * np.interp(AGE - one.between(0.2, 2), AGE, one.cores), since=one.between(3, 40))


@healthy
def nightly_batch(one: Service) -> None:
    since = one.between(0.7, 2.5)
    one.add(one.base * one.between(0.5, 3) * np.maximum(1 - (AGO % 24) / since, 0))


@healthy
def spikes(one: Service) -> None:
    one.add(_spikes(one))


@healthy
def one_step(one: Service) -> None:
    one.add(one.base * one.between(0.1, 2) * (10 ** one.between(-1, 1.4) > AGO))


@healthy
def two_steps(one: Service) -> None:
    one.add(sum(one.base * one.between(0.2, 1) * (one.between(0, 26) > AGO) for _ in range(2)))


@healthy
def cache_filled(one: Service) -> None:
    since = one.between(3, 26)
    one.add(one.base * one.between(0.3, 3) * np.minimum(1, (since - AGO) / since / one.between(0.2, 0.75)), since)


@healthy
def cache_filled_long_after_the_start(one: Service) -> None:
    since = one.between(3, 24)
    one.add(one.base * one.between(0.3, 3) * np.clip((since - AGO) / since / one.between(0.2, 0.75), 0, 1))


@healthy
def cache_fills_ever_more_slowly(one: Service) -> None:
    since = one.between(2, 26)
    age = np.maximum(since - AGO, 0)
    one.add(one.base * one.between(0.5, 3) * (1 - np.exp(-age / since * one.between(2, 8))), since)


@healthy
def warm_up_after_each_deployment(one: Service) -> None:
    one.restart(one.between(1, 12), lambda age: _warm_up(one, age))


@healthy
def cache_refills_after_a_deployment(one: Service) -> None:
    since, size = one.between(0.5, 6), one.base * one.between(0.5, 3)
    one.add(size, until=since)
    one.add(size * np.clip((since - AGO) / 6, 0, 1), since)


@healthy
def hourly_job(one: Service) -> None:
    for since in np.arange(one.between(0, 1), GROWTH_HOURS, 1.5):
        one.add(500 * np.maximum(since - AGO, 0), since, since - 0.75)


@healthy
def leak_fixed_by_a_deployment(one: Service) -> None:
    since = one.between(2, 12)
    one.add(one.base * 0.1 * AGE, until=since)
    one.add(_warm_up(one, since - AGO), since)


@leaking
def one_percent_per_hour(one: Service) -> None:
    one.add(0.01 * (one.base + one.per_core) * AGE)


@leaking
def slow_leak_under_a_sawtooth(one: Service) -> None:
    one.add(_sawtooth(one, 1.2) + one.between(0.015, 0.04) * one.base * AGE)


@leaking
def leak_per_request(one: Service) -> None:
    one.add(one.between(0.02, 0.2) * one.base * np.cumsum(one.cores) / 60)


@leaking
def leak_in_hourly_stairs(one: Service) -> None:
    one.add(one.between(0.03, 0.2) * one.base * np.floor(AGE / one.between(0.5, 3)))


@leaking
def leak_after_a_step(one: Service) -> None:
    one.add(one.base * (one.between(0.02, 0.1) * AGE + one.between(0.2, 1) * (one.between(1, 26) > AGO)))


@leaking
def leak_that_began_hours_ago(one: Service) -> None:
    one.add(one.between(40, 200) * np.maximum(one.between(4, 16) - AGO, 0))


@leaking
def leak_that_speeds_up(one: Service) -> None:
    one.add(one.base * one.between(0.5, 5) * (AGE / GROWTH_HOURS) ** one.between(1.5, 3))


@leaking
def slow_leak_under_spikes(one: Service) -> None:
    one.add(_spikes(one) + one.between(0.015, 0.04) * one.base * AGE)


@leaking
def slow_leak_after_a_warm_up(one: Service) -> None:
    since = one.between(14, 26)
    one.add(_warm_up(one, since - AGO) + one.between(0.03, 0.1) * one.base * (since - AGO), since)


@leaking
def eight_mib_per_minute_for_an_hour(one: Service) -> None:
    for _ in range(5):
        one.add()
    one.add(8 * 60 * np.maximum(1 - AGO, 0))


@leaking
def eight_mib_per_minute_since_a_deployment(one: Service) -> None:
    one.add(until=1)
    one.add(8 * 60 * np.maximum(1 - AGO, 0), since=1)


@leaking
def restart_loop(one: Service) -> None:
    hours, limit = 10 ** one.between(0, 1.05), one.base * one.between(1.5, 4)
    one.restart(hours, lambda age: limit * age / hours)


@leaking
def restart_loop_with_the_same_labels(one: Service) -> None:
    hours = one.between(2, 11)
    one.add(one.base * one.between(2, 4) * ((AGE + one.between(0, hours)) % hours) / hours)


@leaking
def fast_restart_loop_with_the_same_labels(one: Service) -> None:
    hours, one.interval = one.between(0.6, 1), 1
    one.add(max(1.5 * (one.base + one.per_core), 700) * ((AGE + one.between(0, hours)) % hours) / hours)


@leaking
def leak_across_a_restart(one: Service) -> None:
    since, rate = one.between(4, 12), one.between(0.08, 0.3) * one.base
    one.add(rate * np.where(since < AGO, AGE, since - AGO))
