"""Profile types for the events of ``perf``: CPU time, or a type of their own.

An event is written as ``cycles``, with modifiers as ``cycles:u``, or with its unit as ``cpu_core/cycles/P``: processors
with two kinds of cores have the same event in two units, which belong together.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

#: Events whose period is in nanoseconds.
CLOCK_EVENTS = ("cpu_clock", "task_clock")
#: Events that stand for processor time, by which of them does when a recording has several.
_CPU_EVENTS = (*CLOCK_EVENTS, "cycles", "cpu_cycles", "ref_cycles", "ibs_op")
_MODIFIERS = re.compile(r":[ukhpPGHSDWIeb]*$")
_WITH_UNIT = re.compile(r"([^/]+)/([^/,]*)[^/]*/\w*")
_NO_NAME = re.compile(r"[^A-Za-z0-9]+")


def counted_by(event: str) -> str:
    """Return the name of a profile for an event, without unit and modifiers: ``page_faults``."""
    event = _MODIFIERS.sub("", event)
    with_unit = _WITH_UNIT.fullmatch(event)
    if with_unit:
        event = with_unit[2] if with_unit[2] and "=" not in with_unit[2] else event
    return _NO_NAME.sub("_", event).strip("_") or "event"


def cpu_event_of(events: Iterable[str]) -> str:
    """Return the event of a recording that counts CPU time; empty when none does."""
    counted = set(map(counted_by, events))
    return next((one for one in _CPU_EVENTS if one in counted), "")
