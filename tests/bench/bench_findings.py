"""The first page's false positives in quiet weeks, and how soon it reports injected problems.

``python -m tests.bench.bench_findings`` has four weeks of 20 services, see :mod:`tests.support.findings.quiet_weeks`.
Each is deployed once a week; releases are pairs of :mod:`tests.bench.varying_load`, compared when the page compares
them. Leaks are also looked for in :mod:`tests.support.findings.memory_scenarios`. No server takes part.
"""

from __future__ import annotations

import json
import random
import statistics
from collections.abc import Callable, Iterable
from dataclasses import replace

import numpy as np

from ingest.insights.findings.load import HOURS_OF_WEEK
from ingest.insights.findings.releases import slower
from ingest.insights.findings.thresholds import LAST_RELEASE_MINUTES, MIN_POINTS, RELEASE_MINUTES
from ingest.insights.releases.analysis.comparison import AlignedSides
from tests.bench import bench_rises
from tests.bench.bench_compare import INNER, POINTS
from tests.bench.bench_releases import print_error_rates
from tests.bench.size import sized
from tests.support.comparing.recorded_load import RecordedLoad, recorded_load
from tests.support.findings.memory_scenarios import HEALTHY, LEAKING, simulate
from tests.support.findings.outage_scenarios import NON_OUTAGES, ONSET, OUTAGES, REPAIR, TICK, SimulatedService
from tests.support.findings.quiet_weeks import DAY, LOAD_HOURS, Service, quiet_service, times_said

SERVICES, WEEKS, PODS = sized((20, 4, 5), (3, 2, 5))
HOURS = LOAD_HOURS + WEEKS * HOURS_OF_WEEK
#: Random variants of each memory scenario.
SEEDS = sized(50, 1)
#: The minimum length of the baseline before a release, in minutes.
BEFORE = 60
#: Trials per scenario of a rise, and uneventful weeks.
TRIALS, QUIET_WEEKS = sized((100, 20), (1, 1))
#: These run real queries at every tick.
OUTAGE_TRIALS = sized(20, 1)
#: Thresholds are tuned with seed 1, and figures are reported for this one.
REPORTED_SEED = 2


def figure(name: str, value: float, goal: str, **more: object) -> None:
    """Print one figure."""
    print(json.dumps({"name": f"findings: {name}", "value": round(value, 2), "goal": goal, **more}), flush=True)


def false_sentences(services: Iterable[Service], says: Callable[[Service, int], bool]) -> float:
    """Return the number of false findings per week."""
    hours = range(LOAD_HOURS, HOURS)
    return sum(times_said([says(one, hour) for hour in hours]) for one in services) / WEEKS


def hours_until(says: Callable[[int], bool], begins: int) -> int | None:
    """Return the hours from the start of a change until it is reported; None if it is not reported within a day."""
    return next((hour for hour in range(1, DAY + 1) if says(begins + hour)), None)


def figures_of_named(name: str, after_hours: list[float | None]) -> None:
    """Print the share of injected changes that were reported within a day, and how soon."""
    named = [hours for hours in after_hours if hours is not None]
    middle = round(statistics.median(named), 1) if named else None
    figure(f"{name}, part named within a day", len(named) / len(after_hours), ">= 0.9", median_hours=middle)


def minutes_until(load: RecordedLoad, rng: random.Random, function: str | None) -> int | None:
    """Return a release's age in minutes when the page reports it as slower; None if it never does.

    If ``function`` was made slower, which also slows its callees, the finding must name that function.
    """
    cost = 1.0 if function is None else load.slower(function, POINTS)
    begins = rng.randrange(LAST_RELEASE_MINUTES, load.minutes - LAST_RELEASE_MINUTES)
    before, after = (rng.sample(range(load.pods), PODS) for _ in range(2))
    age = RELEASE_MINUTES
    while age <= LAST_RELEASE_MINUTES:
        length = max(BEFORE, age)
        sides = load.side(before, begins - length, length), load.side(after, begins, age, cost)
        found = slower(AlignedSides(*sides).compare(MIN_POINTS / 100))
        if found is not None:
            worst = found.findings[0]
            if function in (None, worst.function, *worst.callers[:1]):
                return age
        age *= 2
    return None


def print_outages(seed: int, trials: int) -> None:
    """Print how soon a service that is down or saturated is reported, and how often an ordinary one is."""
    rng = np.random.default_rng(seed)
    for name, scenario in OUTAGES.items():
        listed = [times for _ in range(trials) if (times := list(scenario(SimulatedService(rng)).findings()))]
        delays = [times[0] - ONSET for times in listed]
        figure(
            f"{name}, part found within 3 minutes",
            sum(delay <= 180 for delay in delays) / trials,
            ">= 0.95",
            longest_seconds=max(delays, default=None),
            longest_recovery_seconds=max((times[-1] + TICK - REPAIR for times in listed), default=None),
        )
    rates = np.geomspace(600, 0.3, trials).tolist()
    for name, scenario in NON_OUTAGES.items():
        false_findings = sum(bool(scenario(SimulatedService(rng, rate)).findings()) for rate in rates)
        figure(f"{name}, false outages", false_findings, "<= 0", trials=trials)


def main() -> None:
    """Print all figures."""
    rng = np.random.default_rng(1)
    services = [quiet_service(rng, HOURS // HOURS_OF_WEEK) for _ in range(SERVICES)]
    load, choice = recorded_load(), random.Random(1)
    deploys = [minutes_until(load, choice, None) for _ in range(SERVICES * WEEKS)]
    wrong = {
        "load": false_sentences(services, Service.says_load),
        "memory": false_sentences(services, Service.says_memory),
        "releases": sum(one is not None for one in deploys) / WEEKS,
    }
    figure("false sentences a week besides rises, 20 services", sum(wrong.values()), "<= 1", **wrong)
    slower_releases = [minutes_until(load, choice, INNER[at % len(INNER)]) for at in range(SERVICES * WEEKS)]
    figures_of_named("a function +5 points", [None if one is None else one / 60 for one in slower_releases])
    bench_rises.main([f"--seed={REPORTED_SEED}", f"--trials={TRIALS}", f"--weeks={QUIET_WEEKS}"])
    print_outages(REPORTED_SEED, OUTAGE_TRIALS)
    print_error_rates()
    time = np.arange(HOURS)
    rises: list[float | None] = []
    leaks: list[float | None] = []
    for one in services:
        begins = LOAD_HOURS + int(rng.integers(0, (WEEKS - 1) * HOURS_OF_WEEK))
        rises.append(hours_until(replace(one, cores=one.cores * np.where(time >= begins, 1.3, 1.0)).says_load, begins))
        leaking = replace(one, memory=one.memory * 1.01 ** np.maximum(0, time - begins))
        if not np.isnan(leaking.memory[:, begins : begins + DAY]).any(axis=1).all():
            leaks.append(hours_until(leaking.says_memory, begins))
    figures_of_named("a service +30 % at equal load", rises)
    figures_of_named("memory +1 % an hour", leaks)
    for name, cases, goal in (("healthy", HEALTHY, "<= 1"), ("leaking", LEAKING, ">= 95")):
        found = [bool(simulate(one, seed).leaks()) for one in cases.values() for seed in range(SEEDS)]
        figure(f"{name} memory scenarios, percent with a finding", 100 * statistics.mean(found), goal, cases=len(found))


if __name__ == "__main__":
    main()
