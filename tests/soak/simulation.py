"""Plays many histories of the cluster simulation: ``make simulate``."""

import argparse
import logging
import os
import sys
import time
from collections import Counter

import django

MAX_VIOLATIONS = 6


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--histories", type=int, default=10_000)
    options = parser.parse_args()
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "tests.settings")
    django.setup()
    logging.disable(logging.INFO)
    from tests.support.ring.simulation.history import InvariantError
    from tests.support.ring.simulation.operations import simulation_of

    counts = Counter(violations=0)
    for seed in range(options.seed, options.seed + options.histories):
        simulation = simulation_of(seed)
        try:
            simulation.run()
        except InvariantError as error:
            print(error, flush=True)
            counts["violations"] += 1
        counts.update(simulation.counts, histories=1, acknowledged=len(simulation.acknowledged))
        if counts["violations"] == MAX_VIOLATIONS:
            break
    print(", ".join(f"{count} {name}" for name, count in counts.items()), f"in {time.process_time():.0f} CPU-seconds")
    return 1 if counts["violations"] else 0


if __name__ == "__main__":
    sys.exit(main())
