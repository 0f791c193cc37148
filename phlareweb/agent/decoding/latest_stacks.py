"""Remembers where each running call was last seen."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.events import SamplerEvent
from phlareweb.agent.decoding.wall_time import most_specific
from phlareweb.agent.delivery.profiles import Stack

#: Sampled in cycles, each of which takes the stacks of all threads or of all tasks at one instant.
_PERIODIC_KINDS = (events.WALL, events.TASK)
_KINDS_WITH_A_STACK = (*_PERIODIC_KINDS, events.CPU, events.CRASH)


class LatestStacks:
    """The samples of each call from the last instant at which it was sampled."""

    def __init__(self) -> None:
        self._samples: dict[int, list[SamplerEvent]] = {}

    def add(self, samples: Iterable[SamplerEvent], calls: Collection[int]) -> None:
        """Note the samples that belong to ``calls``. They must be in the order of the log."""
        for event in samples:
            if event.call not in calls or not _shows_position(event):
                continue
            latest = self._samples.get(event.call)
            if latest and _is_same_cycle(event, latest[0]):
                latest.append(event)
            # A newer sample replaces the others, but a thread that waits for its tasks says less than their stacks.
            elif not (latest and latest[0].kind == events.TASK and _waits_for_tasks(event)):
                self._samples[event.call] = [event]

    def of(self, call: int) -> Stack:
        """Return the stack that a call's other threads and tasks wait for. It is empty if there was no sample."""
        latest = self._samples.get(call)
        return most_specific(latest)[0].stack if latest else ()

    def retain(self, calls: Collection[int]) -> None:
        """Forget all other calls."""
        self._samples = {call: latest for call, latest in self._samples.items() if call in calls}


def _shows_position(event: SamplerEvent) -> bool:
    """A suspended task does not show where its call is while a thread works for that call."""
    is_behind_thread = event.kind == events.TASK and event.detail & events.HAS_BUSY_THREAD
    return event.kind in _KINDS_WITH_A_STACK and bool(event.stack) and not is_behind_thread


def _is_same_cycle(event: SamplerEvent, earlier: SamplerEvent) -> bool:
    return event.kind in _PERIODIC_KINDS and (event.kind, event.reference) == (earlier.kind, earlier.reference)


def _waits_for_tasks(thread_sample: SamplerEvent) -> bool:
    return thread_sample.kind == events.WALL and bool(thread_sample.detail & events.WAITS_FOR_TASKS)
