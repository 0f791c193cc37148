"""Plays a history for each way in which a resource fails: ``python -m tests.soak.resources [SEED [PATTERN]]``.

The messages are printed for a history that fails, or that the pattern has selected.
"""

import re
import sys
from collections import Counter

from tests.support.histories.player import play
from tests.support.histories.resources import CASES, resource_history, resource_violations


def main(seed: str = "1000", pattern: str = "") -> None:
    scores: Counter[tuple[float, bool]] = Counter()
    for number, (name, case) in enumerate(CASES.items(), int(seed)):
        if re.search(pattern, name):
            share = case.shares[number % len(case.shares)]
            _, messages = play(history := resource_history(case, share, number))
            violations = list(resource_violations(case, history, messages))
            scores[share, not violations] += 1
            if violations or pattern:
                print(f"{name}, {share:.0%}: {', '.join(violations) or 'right'}")
                for message in messages:
                    minutes = (message.at - history.events[0].start) / 60
                    print(f"  {minutes:5.1f} {message.labels['severity']}: {message.text}", flush=True)
    for share in sorted({share for share, _ in scores}):
        print(f"{share:.0%} of the work lost: {scores[share, True]} right, {scores[share, False]} not")


if __name__ == "__main__":
    main(*sys.argv[1:])
