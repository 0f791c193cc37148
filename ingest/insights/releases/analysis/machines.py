"""Keeps the speed of another machine from counting as a change of the program, or from hiding one."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from statistics import median
from typing import Final

import numpy as np

from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange, UncomparedHandler
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_FACTOR,
    MAX_MACHINE_FACTOR,
    MIN_CALLS,
    MIN_MACHINES,
    UNTESTED_FACTOR,
)
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.calls.measures import Measure

HOST_LABELS: Final = ("host", "host_name", "hostname")
OTHER_MACHINES: Final = (
    "The two sides ran on different hosts, whose speed can cause or hide a change in CPU time. Measure both on one "
    "host, or give machines of equal speed the same label `host`."
)
_REASON: Final = "the CPU time changed, but no more than another machine can cause"
#: The default host name of a container. Like the name of a pod, it is new in each release, on whichever machine.
_CONTAINER_ID: Final = re.compile("[0-9a-f]{12}")


def are_different_machines(left: Iterable[Labels], right: Iterable[Labels]) -> bool:
    """Return whether the sides, given as the values of their ``HOST_LABELS``, are known to have no machine in common.

    Sides with many hosts each do not count, because the test over instances allows for the spread of their speeds.
    """
    before, after = (
        {host for labels in side for _, host in labels if not _CONTAINER_ID.fullmatch(host)} for side in (left, right)
    )
    return before.isdisjoint(after) and 0 < min(len(before), len(after)) < MIN_MACHINES


def across_machines(
    comparison: CallComparison, handlers: Sequence[Handler], sides: Sequence[CallSide]
) -> CallComparison:
    """Drop the changes in time that the machines' speeds can explain. Counts, failures and waits still count."""
    if comparison.changes is None:
        return comparison
    left, right = sides
    before_ns, after_ns = left.mean(Measure.CPU), right.mean(Measure.CPU)
    is_control = (np.minimum(left.calls, right.calls) >= MIN_CALLS) & (np.minimum(before_ns, after_ns) > 0)
    cpu_factors = {handlers[at]: float(after_ns[at] / before_ns[at]) for at in np.flatnonzero(is_control).tolist()}
    changes: list[HandlerChange] = []
    skipped: list[UncomparedHandler] = []
    for change in comparison.changes:
        controls = [factor for handler, factor in cpu_factors.items() if change.handler not in (handler, WHOLE_SERVICE)]
        explained = _explained_measures(change, controls)
        if sizes := {measure: size for measure, size in change.sizes.items() if measure not in explained}:
            changes.append(replace(change, sizes=sizes))
        else:
            skipped.append(UncomparedHandler(change.handler, _REASON))
    not_compared = (*skipped, *comparison.not_compared)
    return replace(comparison, changes=tuple(changes), not_compared=not_compared, why_unsure=OTHER_MACHINES)


def _explained_measures(change: HandlerChange, controls: Sequence[float]) -> set[Measure]:
    """Return the times of a handler whose change another machine can cause.

    ``controls`` are the factors by which the CPU time of the other handlers changed.
    """
    before_ns, after_ns = (side.mean(Measure.CPU) for side in (change.left, change.right))
    if change.is_new or Measure.CPU not in change.sizes or _are_apart(before_ns, after_ns, UNTESTED_FACTOR):
        return set()
    if controls and _are_apart(before_ns * median(controls), after_ns, MAX_MACHINE_FACTOR):
        return set()
    if change.sizes.keys() - {Measure.CPU, Measure.DURATION}:  # more queries or a longer wait explain the duration
        return {Measure.CPU}
    added_ns = abs(change.right.mean(Measure.DURATION) - change.left.mean(Measure.DURATION))
    has_other_cause = added_ns >= CLEAR_FACTOR * abs(after_ns - before_ns)
    return {Measure.CPU} if has_other_cause else {Measure.CPU, Measure.DURATION}


def _are_apart(first: float, second: float, factor: float) -> bool:
    return max(first, second) >= factor * min(first, second)
