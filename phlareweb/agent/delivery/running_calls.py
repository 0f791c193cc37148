"""Builds the snapshot of the calls that are running.

Running calls are a table in the shared memory, which outlives the process. An event at the start of each call would
double the uploader's work per request.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples, Stack
from phlareweb.agent.schemas import SamplesBySchema
from phlareweb.common.profiles.call_notes import CallNote, note_frame


class RunningCall(NamedTuple):
    """A call that has begun and not ended."""

    labels: LabelPairs
    start_ns: int  #: monotonic
    stack: Stack  #: the latest
    notes: Stack = ()  #: see ``common.profiles.call_notes``


def rounded_seconds(age_ns: int) -> int:
    """Return whole seconds, rounded down to two significant digits."""
    seconds = max(age_ns, 0) // 10**9
    return int(seconds - seconds % 10 ** max(len(str(seconds)) - 2, 0))


def age_frame(age_ns: int) -> Frame:
    """Return the frame that names an age."""
    return f">= {rounded_seconds(age_ns)} s", "", 0


def running_samples(calls: Iterable[RunningCall], pid: int, now_ns: int) -> Samples:
    """Return the samples of ``RUNNING_CALLS``."""
    samples: Samples = {}
    for labels, start_ns, stack, notes in calls:
        frames = age_frame(now_ns - start_ns), *stack, *notes, note_frame(CallNote.PID, pid)
        samples.setdefault((frames, labels), [0])[0] += 1
    return samples


def cut_off_calls(calls: Mapping[int, RunningCall], failures: Mapping[int, Stack], now_ns: int) -> SamplesBySchema:
    """Return the profiles that count ``calls`` as ending now. ``failures`` has the keys of those that failed."""
    totals = CallTotals()
    for key, (labels, start_ns, *_) in calls.items():
        totals.add(labels, [now_ns - start_ns])
        if key in failures:
            totals.add_failure(labels, now_ns - start_ns, failures[key])
    return totals.drain()
