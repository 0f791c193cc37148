"""An idle process is sampled rarely, and loses no wall time."""

from __future__ import annotations

import json
import sys

import pytest

from tests.integration.agent.receiver import ProfileReceiver

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

PROGRAM = """
import glob, json, time
from phlareweb import agent

[sampler] = [path[:-4] for path in glob.glob("/proc/self/task/*/comm") if "phlare-sampler" in open(path).read()]

def wake_ups():
    return int(open(sampler + "status").read().split("voluntary_ctxt_switches:")[1].split()[0])

def wait():
    began = time.monotonic()
    time.sleep(6)
    return time.monotonic() - began

def serve():
    time.sleep(1)

before = wake_ups()
idle = wait()
idle_wake_ups = wake_ups() - before
with agent.call("serve"):
    serve()
print(json.dumps([idle_wake_ups, idle + wait()]))
"""


def test_the_sampler_dozes_while_nothing_runs(receiver: ProfileReceiver) -> None:
    # Its first quarter of a second, in which it polls, is not counted.
    command = [sys.executable, "-c", "import time; time.sleep(0.5)" + PROGRAM]

    wake_ups, idle_seconds = json.loads(receiver.profile(command).stdout)

    assert wake_ups < 80, "at the full rate, it wakes up 120 times"
    assert receiver.total("wall", "wait") / 1e9 == pytest.approx(idle_seconds, abs=1)
    assert receiver.total("wall", "serve", task="serve") > 0.7 * receiver.total("wall", task="serve")
