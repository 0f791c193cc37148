"""Interrupts the C extension's hook on a function that kills: ``interrupted_kills.py URL kill|killpg``.

The program prints a fault or null per attempt.
"""

import json
import os
import signal
import subprocess
import sys
from functools import partial

from interruptions import TimeLimitError, at_every_point, by_timer

from phlareweb import agent


def start_child():
    return subprocess.Popen(["sleep", "300"], process_group=0)


def kill(pid):
    getattr(os, function)(pid, signal.SIGKILL)


def kill_new_child():
    """An exception in the hook counts as one that arrived before the call, so the signal is not sent."""
    with start_child() as child:
        expected = -signal.SIGTERM
        try:
            kill(child.pid)
            expected = -signal.SIGKILL
        finally:
            os.kill(child.pid, signal.SIGTERM)
            assert child.wait() == expected


if __name__ == "__main__":
    url, function = sys.argv[1:]
    assert agent.start("kills", url)
    # The hook's own failures to reach the uploader are of the class OSError, like a timeout.
    faults = list(at_every_point(kill_new_child, (TimeoutError, TimeLimitError, KeyboardInterrupt)))
    with start_child() as zombie:  # its pid stays valid until the block ends
        kill(zombie.pid)
        faults += by_timer(partial(kill, zombie.pid), 10)
    print(json.dumps(faults))
