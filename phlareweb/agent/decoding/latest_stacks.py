"""Remembers where each running call was last seen."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.events import SamplerEvent
from phlareweb.agent.decoding.wall_time import most_specific
from phlareweb.agent.delivery.profiles import Stack

_OF_CYCLES = (events.WALL, events.TASK)
_KINDS = (*_OF_CYCLES, events.CPU, events.CRASH)


class LatestStacks:
    """The samples of each call from the last instant at which it was sampled."""

    def __init__(self) -> None:
        self._samples: dict[int, list[SamplerEvent]] = {}

    def add(self, samples: Iterable[SamplerEvent], calls: Collection[int]) -> None:
        """Note the samples that belong to ``calls``. They must be in the order of the log."""
        for event in samples:
            if event.call not in calls or event.kind not in _KINDS or not event.stack:
                continue
            latest = self._samples.get(event.call)
            if event.kind == events.TASK and event.detail & events.HAS_BUSY_THREAD:
                continue
            if latest is None:
                self._samples[event.call] = [event]
            elif event.kind in _OF_CYCLES and (event.kind, event.reference) == (latest[0].kind, latest[0].reference):
                latest.append(event)
            elif not (_waits_for_tasks(event) and latest[0].kind == events.TASK):
                self._samples[event.call] = [event]

    def of(self, call: int) -> Stack:
        """Return the stack that a call's other threads and tasks wait for. It is empty if there was no sample."""
        latest = self._samples.get(call)
        return most_specific(latest)[0].stack if latest else ()

    def retain(self, calls: Collection[int]) -> None:
        """Forget all other calls."""
        self._samples = {call: latest for call, latest in self._samples.items() if call in calls}


def _waits_for_tasks(thread_sample: SamplerEvent) -> bool:
    return thread_sample.kind == events.WALL and bool(thread_sample.detail & events.WAITS_FOR_TASKS)
