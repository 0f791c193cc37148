"""Counts requests and tasks, and measures their duration."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

from phlareweb.agent.delivery.profiles import LabelPairs, Samples
from phlareweb.agent.labels import MAX_CALL_LABEL_SETS, ActiveLabels
from phlareweb.agent.schemas import SampleKey, add_sample

#: The nanoseconds that each completed operation took. ``append`` is atomic, so threads need no lock.
Durations = list[int]
#: ``StackSampler.enter_call`` or ``StackSampler.leave_call``.
LabelSwitch = Callable[[ActiveLabels], object]
#: The labels to restore, the list that receives the duration, the start time, and the function that restores labels.
RunningCall = tuple[ActiveLabels, Durations, int, LabelSwitch]

#: The partial hides the clock from freezegun, which replaces it in the globals of every module.
now_ns = partial(time.monotonic_ns)


def end_call(call: RunningCall) -> None:
    """Count a call that ``ProcessProfiler.begin_call`` began, and restore the labels that were active
    before the call.
    """
    outer, durations, start_ns, leave_call = call
    leave_call(outer)
    durations.append(now_ns() - start_ns)


def move_durations(durations: Durations, samples: Samples, key: SampleKey) -> None:
    """Move the recorded durations into a sample. Durations that other threads append meanwhile stay in the list."""
    if count := len(durations):
        add_sample(samples, key, count, sum(durations[:count]))
        del durations[:count]


class CallCounter:
    """The completed calls of one process. A fork gets a new counter, so it never counts its parent's calls."""

    def __init__(self) -> None:
        #: By the enclosing labels and the call's own labels: all labels during the call, and its durations.
        self.known: dict[tuple[ActiveLabels, LabelPairs], tuple[ActiveLabels, Durations]] = {}

    def register(self, outer: ActiveLabels, pairs: LabelPairs) -> tuple[ActiveLabels, Durations]:
        """Add an entry to :attr:`known` and return it. The first label in ``pairs`` names the route or task.

        If there are too many label sets, the call gets no labels. Such a call is not counted either, because it would
        appear to use no CPU time.
        """
        labels = outer.extended(pairs, MAX_CALL_LABEL_SETS)
        if not set(pairs) <= set(labels.pairs):
            return labels, []
        return self.known.setdefault((outer, pairs), (labels, []))

    def take(self) -> Samples:
        """Return the number and total duration of the requests and tasks that completed since this method was last
        called.
        """
        samples: Samples = {}
        for (_, pairs), (_, durations) in self.known.copy().items():
            if durations:
                move_durations(durations, samples, (((pairs[0][1] or "[unknown]", "", 0),), pairs))
        return samples
