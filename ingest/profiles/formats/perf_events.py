"""Maps ``perf`` events to profile types: CPU time, or a type named after the event.

An event is written as ``cycles``, with modifiers as ``cycles:u``, or with its PMU as ``cpu_core/cycles/P``. Hybrid
processors report the same event from two PMUs; both are stored under one name.
"""

import re
from collections.abc import Iterable

#: Events whose period is in nanoseconds.
CLOCK_EVENTS = ("cpu_clock", "task_clock")
#: Events that represent CPU time, in order of preference if a recording has several.
_CPU_EVENTS = (*CLOCK_EVENTS, "cycles", "cpu_cycles", "ref_cycles", "ibs_op")
_MODIFIERS = re.compile(r":[ukhpPGHSDWIeb]*$")
_WITH_UNIT = re.compile(r"([^/]+)/([^/,]*)[^/]*/\w*")
_NO_NAME = re.compile(r"[^A-Za-z0-9]+")


def counted_by(event: str) -> str:
    """Return the profile name for an event, such as ``page_faults``. The PMU and the modifiers are removed."""
    event = _MODIFIERS.sub("", event)
    with_unit = _WITH_UNIT.fullmatch(event)
    if with_unit:
        event = with_unit[2] if with_unit[2] and "=" not in with_unit[2] else event
    return _NO_NAME.sub("_", event).strip("_") or "event"


def cpu_event_of(events: Iterable[str]) -> str:
    """Return the event that represents CPU time, or "" if there is none."""
    counted = set(map(counted_by, events))
    return next((event for event in _CPU_EVENTS if event in counted), "")
