"""Builds the notices shown to users when call counts are missing or are estimated from a metric."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.series import CallSeries, CallSource, CountedCalls
from ingest.profiles.calls import WHOLE_SERVICE
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.text.units import share

#: Maximum number of processes that a note names.
_MAX_NAMED: Final = 3


def total_cost(series: Iterable[CallSeries]) -> float:
    """Return the sum of the costs over all steps, including the steps without call counts."""
    return float(sum(line.cost.sum() for line in series if line.cost is not None))


def _without_counts(series: Iterable[CallSeries]) -> Iterator[tuple[CallSeries, F64]]:
    """Yield each series that belongs to a handler, together with the costs for which it has no call counts.

    The costs are 0 in the steps that do have call counts.
    """
    for line in series:
        if line.handler is not None and line.cost is not None:
            yield line, line.cost * ~line.covered


def uncovered_steps(series: Iterable[CallSeries], steps: int) -> Mask:
    """Return the steps in which a handler has costs but no call counts."""
    is_uncovered = np.zeros(steps, np.bool_)
    for _, costs in _without_counts(series):
        is_uncovered |= costs > 0
    return is_uncovered


def source_notes(counted: CountedCalls) -> tuple[str, ...]:
    """Return a note on the accuracy of counts that come from a metric."""
    if counted.source is not CallSource.METRIC:
        return ()
    notes = [f"Calls are estimated from a counter metric, matched to profiles by {', '.join(counted.process_labels)}."]
    if counted.process_labels == (LABEL_SERVICE_NAME,):
        notes.append("The figures are correct only if the counter and the profiles come from the same processes.")
    if any(line.handler == WHOLE_SERVICE for line in counted.series):
        notes.append(
            "The counter and the profiles have no route label in common, so the cost per call includes background work."
        )
    return (" ".join(notes),)


def coverage_notes(counted: CountedCalls, advice: str = "Figures per call exclude this work.") -> tuple[str, ...]:
    """Return notices that state how much profiled work lacks call counts, and which processes are most affected."""
    by_process: dict[Labels, float] = defaultdict(float)
    for line, values in _without_counts(counted.series):
        by_process[line.process] += float(values.sum())
    named = sorted(
        (process for process in by_process if by_process[process]), key=lambda process: (-by_process[process], process)
    )
    if not named:
        return ()
    common = set.intersection(*(set(line.process) for line in counted.series))
    names = [" ".join(f"{name}={value}" for name, value in process if (name, value) not in common) for process in named]
    listed = "; ".join(filter(None, names[:_MAX_NAMED])) + (
        f" and {len(names) - _MAX_NAMED} more" if names[_MAX_NAMED:] else ""
    )
    whole = total_cost(line for line in counted.series if line.handler is not None)
    part = share(round(sum(by_process.values())), round(whole))
    source = f"processes or times without call counts{f' ({listed})' if listed else ''}"
    return (f"{part} of the profiled work in calls is from {source}. {advice}",)
