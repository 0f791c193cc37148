"""The scoreboard of rises: detection rates, delays and false findings. It is a part of ``make bench ARGS=findings``.

``make bench ARGS="rises --seed 1"`` runs it alone, with a seed on which thresholds are tuned. Published figures come
from the default seed. Delays count from the start of an incident, with the uploads and the schedule of the checks.
"""

from __future__ import annotations

import argparse
import json
import os
import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from tests.bench.size import sized
from tests.support.findings.quiet_calls import Truth, score_quiet_service
from tests.support.findings.recorded_calls import count_petshop_findings, recorded_scenarios
from tests.support.findings.scoreboard import names_right_host, scenarios


def figure(name: str, value: float, goal: str = "", **more: object) -> None:
    """Print one figure."""
    print(json.dumps({"name": f"rises: {name}", "value": round(value, 2), "goal": goal, **more}), flush=True)


def print_incidents(seed: int, trials: int, petshop: Path | None, only: str) -> None:
    """Print how often each scenario is found in time, and the median delay."""
    for scenario in (*scenarios(), *recorded_scenarios(petshop)):
        if not re.search(only, scenario.name):
            continue
        delays = np.array([scenario.trial(np.random.default_rng((seed, trial))) for trial in range(trials)])
        name, middle = f"{scenario.name}: percent within {scenario.limit} {scenario.unit}", float(np.median(delays))
        goal, median = ">= 95" if scenario.has_goal else "", round(middle, 1) if np.isfinite(middle) else None
        figure(name, 100 * float(np.mean(delays <= scenario.limit)), goal, median=median)
    for slowed in (1, 3, 4):
        are_right = [names_right_host(np.random.default_rng((seed, trial)), slowed) for trial in range(trials)]
        figure(f"{slowed} of 4 unequal hosts slow down: percent attributed rightly", 100 * np.mean(are_right), ">= 95")


def print_quiet_weeks(seed: int, weeks: int, is_exhaustive: bool) -> None:
    """Print the findings and messages per week of 20 uneventful services. Each week starts without any history."""
    rngs = (np.random.default_rng((seed, service)) for service in range(sized(20 * weeks, 1)))
    scores = [score_quiet_service(rng, sized(7, 1), is_exhaustive) for rng in rngs]
    counts = sum((score.findings for score in scores), Counter())
    for truth in Truth:
        figure(f"findings per uneventful week: {truth}", counts[truth] / weeks)
    figure("borderline bursts per week that an ideal test lists", sum(score.unavoidable for score in scores) / weeks)
    figure("false findings per uneventful week", (counts[Truth.MILD] + counts[Truth.NOISE]) / weeks, "<= 1")
    figure("messages per uneventful week", sum(score.messages for score in scores) / weeks, "<= 1")
    errors = [max(ratio, 1 / ratio) for score in scores for ratio in score.baseline_ratios]
    for factor in (1.25, 2):
        count = sum(bool(error > factor) for error in errors)
        figure(f"findings whose usual duration is off by a factor of {factor}", count, of=len(errors))


def main(arguments: Sequence[str] | None = None) -> None:
    """Print all figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=3)
    parser.add_argument("--trials", type=int, default=sized(100, 1), help="per incident; 0 skips them")
    parser.add_argument("--only", default="", help="a regular expression for the names of the incidents")
    parser.add_argument("--weeks", type=int, default=sized(20, 1), help="uneventful ones; 0 skips them")
    parser.add_argument("--exhaustive", action="store_true", help="run every check of those weeks, which takes hours")
    options = parser.parse_args(arguments)
    path = Path(os.environ.get("PHLARE_CORPUS_DIR", "")) / "latency" / "petshop-normal.csv"
    petshop = sized(path, None) if path.exists() else None
    if options.trials:
        print_incidents(options.seed, options.trials, petshop, options.only)
    if options.weeks:
        print_quiet_weeks(options.seed, options.weeks, options.exhaustive)
    if options.weeks and petshop:
        figure("findings in the unchanged PetShop data", count_petshop_findings(petshop), "<= 0")


if __name__ == "__main__":
    main()
