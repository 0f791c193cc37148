"""Plays generated histories of incidents, and prints each violated invariant: ``make histories ARGS='FIRST COUNT'``.

The events and messages are printed for a history that fails, or that is played alone.
"""

import sys

from tests.support.histories.generator import generate
from tests.support.histories.invariants import Judge
from tests.support.histories.player import play


def main(first: int = 1000, count: int = 1000) -> int:
    failed = 0
    for history in map(generate, range(first, first + count)):
        ledger, messages = play(history)
        violations = Judge(history, ledger, messages).violations()
        failed += bool(violations)
        if violations or count == 1:
            print(f"seed {history.seed}; the server pauses in the seconds {history.server_pause}")
            for event in history.events:
                print(f"  {event.start / 60:5.1f} to {event.end / 60:.1f}: {event.name}", *event.services, event.route)
            for message in messages:
                print(f"  {message.at / 60:5.1f} {message.labels['severity']}: {message.text}")
            print(*(f"  VIOLATED {violation}\n" for violation in violations), sep="", flush=True)
    print(f"{failed} of {count} histories violate an invariant.")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
