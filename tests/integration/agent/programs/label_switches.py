"""Begins and ends calls in a tight loop, and prints how many CPU samples had each combination of labels and meter."""

import json
import sys
import time
from collections import Counter

from phlareweb.agent import _native, events
from phlareweb.agent.labels import NO_LABELS, current
from phlareweb.agent.layout import LAYOUTS
from phlareweb.agent.spans import current_span

CALLS_PER_DRAIN = 50  # few enough that each is metered
route, decoder, samples = NO_LABELS.extended((("route", "/cart"),)), events.EventDecoder(), Counter()

_native.open(LAYOUTS[sys.version_info[:2]], current, current_span)
_native.start(10**6, 10**9)
while time.thread_time() < 1:
    for _ in range(CALLS_PER_DRAIN):
        _native.enter_call(route)
        sorted(range(100))
        _native.leave_call(NO_LABELS)
        sorted(range(100))
    for event in decoder.decode(_native.drain()):
        if event.kind == events.CPU and event.weight:
            samples[f"labelled={event.labels == id(route)} metered={event.value == id(route)}"] += 1
_native.stop()
print(json.dumps(samples))
