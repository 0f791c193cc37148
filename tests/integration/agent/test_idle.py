"""An idle server is sampled rarely, and loses no wall time. A script is sampled often enough for its table."""

from __future__ import annotations

import json
import sys

import pytest

from tests.integration.agent.receiver import ProfileReceiver
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.default_pace]

WAKE_UPS = """
import asyncio, glob, json, time
from phlareweb import agent

with agent.call("start"):  # which makes it a server
    pass

def wake_ups(name):
    [thread] = [path[:-4] for path in glob.glob("/proc/self/task/*/comm") if name in open(path).read()]
    return int(open(thread + "status").read().split("voluntary_ctxt_switches:")[1].split()[0])
"""

THREAD = """
def wait(seconds):
    began = time.monotonic()
    time.sleep(seconds)
    return time.monotonic() - began

def serve():
    time.sleep(0.1)

counts, idle = [], 0
for seconds in (0.5, 6, *[0.9] * 10):
    idle += wait(seconds)
    with agent.call("serve"):
        counts.append(wake_ups("phlare-sampler"))
        serve()
print(json.dumps([counts[1] - counts[0], counts[-1] - counts[1], idle]))
"""

LOOP = """
THREADS = "phlare-sampler", "phlare-tasks"

async def wait(seconds):
    began = time.monotonic()
    await asyncio.sleep(seconds)
    return time.monotonic() - began

def block():
    began = time.monotonic()
    time.sleep(0.6)
    return time.monotonic() - began

async def serve():
    await asyncio.sleep(1.5)

async def main():
    counts = []
    for seconds in (14, 18):
        asyncio.get_running_loop().call_later(seconds, lambda: counts.append(list(map(wake_ups, THREADS))))
    idle = await wait(18.5)
    blocked = block()
    with agent.call("serve"):
        await serve()
    print(json.dumps([*(after - before for before, after in zip(*counts)), idle, blocked]))

asyncio.run(main())
"""

SCRIPT = """
import asyncio, socket, time

metrics = socket.create_server(("127.0.0.1", 0))  # an open port does not make it a server

def short_sleep():
    began = time.monotonic()
    time.sleep(0.7)
    return time.monotonic() - began

async def short_await():
    began = time.monotonic()
    await asyncio.sleep(0.7)
    return time.monotonic() - began

async def main():
    await asyncio.sleep(12)
    seconds = await short_await()
    await asyncio.sleep(1)
    return seconds

def sleep():
    time.sleep(12)
    seconds = short_sleep()
    time.sleep(1)
    return seconds
"""


def test_the_sampler_dozes_while_nothing_runs_and_between_calls(receiver: ProfileReceiver) -> None:
    done = receiver.profile([sys.executable, "-c", WAKE_UPS + THREAD])
    idle_wake_ups, serving_wake_ups, idle_seconds = json.loads(done.stdout)

    assert idle_wake_ups < 80, "at the full rate, it wakes up 120 times"
    assert serving_wake_ups < 150, "at the full rate, it wakes up 200 times"
    assert receiver.total("wall", "wait") / 1e9 == pytest.approx(idle_seconds, abs=1)
    assert receiver.total("wall", "serve", task="serve") > 0.7 * receiver.total("wall", task="serve")


def test_an_idle_event_loop_is_polled_rarely_but_its_stall_is_seen(receiver: ProfileReceiver) -> None:
    done = receiver.profile([sys.executable, "-c", WAKE_UPS + LOOP])
    sampler_wake_ups, task_wake_ups, idle_seconds, blocked_seconds = json.loads(done.stdout)

    assert sampler_wake_ups < 100, "at the full rate, it wakes up at least 160 times"
    assert sampler_wake_ups < 30 or sys.version_info < (3, 14), "to poll the dormant loop, it wakes up 40 times"
    assert task_wake_ups < 12, "at the full rate, it wakes up 28 times"
    assert receiver.total("wall", "wait") / 1e9 == pytest.approx(idle_seconds, abs=3.5)
    assert receiver.total("stalls", "block") == 1
    assert receiver.total("stall", "block") / 1e9 == pytest.approx(blocked_seconds, abs=0.25)
    assert receiver.total("wall", "serve", task="serve") > 0.7 * receiver.total("wall", task="serve")


@pytest.mark.parametrize(("start", "function"), [("sleep()", "short_sleep"), ("asyncio.run(main())", "short_await")])
@pytest.mark.release
def test_a_short_wait_of_a_script_is_right_after_a_long_one(
    receiver: ProfileReceiver, start: str, function: str
) -> None:
    seconds = float(receiver.profile([sys.executable, "-c", f"{SCRIPT}print({start})"]).stdout)
    wait_for(lambda: receiver.total("runs") == 1, "the run arrives")

    assert receiver.total("backlog_wall", function) / 1e9 == pytest.approx(seconds, abs=0.35)
