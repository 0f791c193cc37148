"""Takes the uploader's place, and sets a sampling plan. Prints the weights of the CPU samples by task."""

import json
import time
from collections import defaultdict

from phlareweb import agent
from phlareweb.agent import _native
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.budget import HandlerPlan
from phlareweb.agent.decoding.ring import RingReader
from phlareweb.agent.spans import current_span

PERIOD_NS, CPU_SECONDS = 50_000_001, 0.5


def work(task):
    with agent.call(task):
        end = time.thread_time() + CPU_SECONDS
        while time.thread_time() < end:
            sum(range(5000))


def main():
    ring, decoder = RingReader(_native.open_log()), events.EventDecoder()
    plans = {}
    for task, slow_after_ns in (("busy", 10**12), ("slow", 0), ("traced", 10**12)):
        with agent.call(task):
            labels = ring.running_calls()[0].labels
        plans[labels] = HandlerPlan(PERIOD_NS, 10 * PERIOD_NS, slow_after_ns)
    ring.write_plan(0, plans)
    decoder.decode(ring.read())
    while not decoder.decode(ring.read()):  # a plan applies from the next interval
        time.sleep(0.05)
    _native.expect_spans()
    weights = defaultdict(list)
    for task in ("busy", "slow", "rare", "traced"):
        current_span.set(b"\1" * 24 if task == "traced" else bytes(24))
        work(task)
        _native.flush()
        for interval in decoder.decode(ring.read()):
            weights[task] += [event.weight for event in interval.events if event.kind == events.CPU and event.reference]
    print(json.dumps(weights))


if __name__ == "__main__":
    main()
