"""Takes the uploader's place, and decodes its own log under a fixed plan. Prints true and shown seconds by function.

The rare functions outlast the age from which a call is sampled at the full rate, so weights of both sizes meet.
"""

import json
import random
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor, wait

from phlareweb import agent
from phlareweb.agent import _native
from phlareweb.agent.decoding.budget import HandlerPlan, SamplingPlan, StackBudget
from phlareweb.agent.delivery.event_log import EventLog
from phlareweb.agent.delivery.protocol import SamplingSettings

MS, CALLS, THREADS = 10**6, 1600, 4
PLAN = SamplingPlan(0, {(("task", "serve"),): HandlerPlan(25 * MS, 200 * MS, 100 * MS)})


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(5000))


def parse():
    compute(0.002)


def read_cache():
    time.sleep(0.015)


def ask_backend():
    time.sleep(0.25)


def rebuild():
    compute(0.02)


def serve(is_rare):
    steps = [(parse, time.thread_time), (read_cache, time.monotonic)]
    seconds = Counter()
    with agent.call("serve"):
        for step, clock in steps + [(ask_backend, time.monotonic), (rebuild, time.thread_time)] * is_rare:
            began = clock()
            step()
            seconds[step.__name__] = clock() - began
    return seconds


def main():
    agent.flush()
    log = EventLog(_native.open_log(), SamplingSettings(10 * MS), print, StackBudget(1))
    rng, profiles = random.Random(1), []
    with ThreadPoolExecutor(THREADS) as pool:
        calls = [pool.submit(serve, rng.random() < 0.04) for _ in range(CALLS)]
        while wait(calls[-THREADS:], timeout=0.5).not_done:
            profiles += log.drain(is_flush=False)
            log.set_plan(PLAN)
    _native.flush()
    times, samples = defaultdict(Counter), 0  # by profile and function; None is the total
    for profile in profiles + log.drain(is_flush=True):
        for (stack, labels), values in profile.samples.items():
            if ("task", "serve") in labels:
                times[profile.schema.name].update(
                    dict.fromkeys([None, *(frame[0] for frame in stack)], values[0] / 1e9)
                )
                # On a busy machine, only the start of a call is sure to be thinned.
                if profile.schema.name == "process_cpu" and "parse" in [frame[0] for frame in stack]:
                    samples += values[1]
    cpu, cpu_seconds = times["process_cpu"] + times["sampling_surplus"], times["process_cpu"][None]
    scale = cpu_seconds / (cpu_seconds + cpu["[surplus]"] - cpu["[between samples]"])  # as in the server
    shown = {name: cpu[name] * scale for name in ("parse", "rebuild")}
    shown |= {name: times["wall"][name] for name in ("read_cache", "ask_backend")}
    true = sum((call.result() for call in calls), Counter())
    print(json.dumps({"true": true, "shown": shown, "cpu_per_sample": cpu["parse"] / samples}))


if __name__ == "__main__":
    main()
