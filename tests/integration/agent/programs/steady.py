"""A service that outlasts the profiler's warm-up at one upload per second: ``steady.py sync|asyncio SECONDS``.

Prints the number of busy calls, and the CPU and wall seconds of each function under the label ``phase="steady"``.
"""

import asyncio
import json
import random
import sys
import threading
import time
from collections import Counter
from contextlib import contextmanager

from opentelemetry import trace

from phlareweb import agent

WARM_UP_SECONDS, LEARNING_SECONDS, TRACED_SECONDS = 18, 6, 2
OUTLIER_SECONDS = 2
SPAN = trace.NonRecordingSpan(trace.SpanContext(1, 1, False, trace.TraceFlags(trace.TraceFlags.SAMPLED)))

calls, cpu, wall, rng = Counter(), Counter(), Counter(), random.Random(1)


@contextmanager
def timed(name):
    cpu_start, start = time.thread_time(), time.monotonic()
    yield
    cpu[name] += time.thread_time() - cpu_start
    wall[name] += time.monotonic() - start


def compute(name, rounds):
    with timed(name):
        for _ in range(int(rounds * rng.uniform(0.5, 1.5))):
            sum(range(1000))


async def wait(name, seconds):
    with timed(name):
        if sys.argv[1] == "asyncio":
            await asyncio.sleep(seconds)
        else:
            time.sleep(seconds)


def parse():
    compute("parse", 100)


def render():
    compute("render", 300)


def export():
    compute("export", 2000)


def in_span():
    with trace.use_span(SPAN):
        compute("in_span", 400)


async def fetch():
    await wait("fetch", rng.uniform(0, 0.05))


async def retry():
    await wait("retry", OUTLIER_SECONDS)


def listen():
    threading.Event().wait()


async def serve(seconds, last_step=render):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        calls["busy"] += 1
        with agent.call("busy"):
            parse()
            await fetch()
            last_step()
        await wait("idle", rng.expovariate(200))


async def main():
    threading.Thread(target=listen, daemon=True).start()
    await serve(0.5)
    await wait("idle", WARM_UP_SECONDS - LEARNING_SECONDS / 2)
    await serve(LEARNING_SECONDS)
    cpu.clear()
    wall.clear()
    with agent.labelled(phase="steady"):
        for _ in range(8):
            await serve(int(sys.argv[2]) / 8)
            with agent.call("rare"):
                export()
    measured = {"cpu": dict(cpu), "wall": dict(wall)}
    await serve(TRACED_SECONDS, in_span)
    with agent.call("busy"):
        await retry()
    print(json.dumps(measured | {"calls": calls["busy"] + 1}))


if __name__ == "__main__":
    if sys.argv[1] == "asyncio":
        asyncio.run(main())
    else:
        next(main().__await__(), None)  # it never suspends
