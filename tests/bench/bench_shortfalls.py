"""The scoreboard of work that stops succeeding: ``make bench ARGS=shortfalls``.

Thresholds were tuned on the seeds 0 to 1099, and tightened once after a run with the default seed.
"""

from __future__ import annotations

import argparse
import json
from collections import Counter
from collections.abc import Sequence
from itertools import product

import numpy as np

from ingest.insights.findings.shortfalls.shortfall import Shortfall
from tests.bench.size import sized
from tests.support.shortfalls.faults import FAULTS, minutes_to_report
from tests.support.shortfalls.fleet import DAY, WEEK
from tests.support.shortfalls.harmless import harmless_fleet


def figure(name: str, value: float, goal: str = "", **more: object) -> None:
    print(json.dumps({"name": f"shortfalls: {name}", "value": round(value, 2), "goal": goal, **more}), flush=True)


def print_faults(seeds: range) -> None:
    for (fault, limit), share, rate in product(FAULTS.items(), (1.0, 0.5), (10, 30, 100)):
        for days in (0, 8) if fault == "rate" else (0,):
            delays = np.array([minutes_to_report(fault, rate, share, days, seed) for seed in seeds])
            name = f"{fault}, {share:.0%} of {rate} per minute, after {days} days: percent within {limit} minutes"
            figure(name, 100 * float(np.mean(delays <= limit)), ">= 95")


def print_harmless_weeks(seeds: range) -> None:
    """Each fleet runs for two weeks from its installation, and is checked every minute."""
    found: list[Counter[str]] = [Counter(), Counter()]
    severe = 0
    for seed in seeds:
        for minute, report in harmless_fleet(2, seed).reports(range(1, sized(2 * WEEK, DAY // 4))):
            is_job = not isinstance(report, Shortfall)
            name = report.service if is_job else f"{report.work.service} {report.work.basis} {report.status}"
            found[minute // WEEK][name.strip()] += 1
            severe += not is_job and report.is_severe
    for week, counts in zip(("first", "second"), found, strict=True):
        figure(f"findings in the {week} harmless week of 20 services", counts.total() / len(seeds), "<= 1", of=counts)
    figure("severe findings in harmless weeks", severe, "0")


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=2000)
    parser.add_argument("--trials", type=int, default=sized(100, 1))
    parser.add_argument("--fleets", type=int, default=sized(2, 1))
    options = parser.parse_args(arguments)
    if options.trials:
        print_faults(range(options.seed, options.seed + options.trials))
    if options.fleets:
        print_harmless_weeks(range(options.seed, options.seed + options.fleets))


if __name__ == "__main__":
    main()
