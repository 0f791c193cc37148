"""Takes the uploader's place, sets a sampling plan, and blocks its event loop right after a poll.

Prints how often the sampler woke up before that, and the stall's true and shown duration.
"""

import asyncio
import json
import re
import time
from pathlib import Path

from phlareweb.agent import _native
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.ring import RingReader
from phlareweb.agent.decoding.stalls import StallDetector

PERIOD_MS, WATCHED_PERIODS, BLOCKED_PERIODS = 150, 20, 8


def count_wakeups():
    (sampler,) = (task for task in Path("/proc/self/task").iterdir() if "sampler" in (task / "comm").read_text())
    return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", (sampler / "status").read_text(), re.MULTILINE)[1])


def shown_ms(intervals):
    detector = StallDetector(4 * PERIOD_MS * 10**6)
    for event in (event for interval in intervals for event in interval.events if event.kind == events.STALL):
        detector.add_sample(event.thread, event.reference, (event.stack, ()), event.detail, event.value)
    return sum(stall_ns for stall_ns, _ in detector.drain().values()) / 1e6


async def main():
    ring, decoder = RingReader(_native.open_log()), events.EventDecoder()
    ring.write_plan(0, {})
    intervals = decoder.decode(ring.read())
    while len(intervals) < 2:  # a plan applies from the next interval
        await asyncio.sleep(0.05)
        intervals += decoder.decode(ring.read())
    before = count_wakeups()
    await asyncio.sleep(WATCHED_PERIODS * PERIOD_MS / 1000)
    after = count_wakeups()
    while count_wakeups() == after:
        await asyncio.sleep(0.02)
    began = time.monotonic()
    time.sleep(BLOCKED_PERIODS * PERIOD_MS / 1000)
    true_ms = 1000 * (time.monotonic() - began)
    await asyncio.sleep(0)
    _native.flush()
    report = {"true_ms": true_ms, "shown_ms": shown_ms(decoder.decode(ring.read()))}
    print(json.dumps(report | {"wakeups_per_period": (after - before) / WATCHED_PERIODS}))


if __name__ == "__main__":
    asyncio.run(main())
