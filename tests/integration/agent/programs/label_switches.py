"""Begins and ends calls in a tight loop, and prints how many CPU samples had each combination of labels and meter."""

import json
import sys
import time
from collections import Counter

from phlareweb import agent
from phlareweb.agent import _native
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.ring import RingReader

assert agent.start("switches", sys.argv[1])
ring, decoder, samples = RingReader(_native.open_log()), events.EventDecoder(), Counter()
end = time.thread_time() + 1
while time.thread_time() < end:
    for _ in range(500):
        call = _native.begin_call((("route", "/cart"),))
        sorted(range(100))
        call.end()
        sorted(range(100))
    _native.flush()
    for event in [event for interval in decoder.decode(ring.read()) for event in interval.events]:
        if event.kind == events.CPU:
            samples[f"labelled={event.call > 0} metered={event.reference > 0}"] += 1
print(json.dumps(samples))
