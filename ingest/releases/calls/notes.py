"""Builds the notices shown to users when call counts are missing or are estimated from a metric."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

import numpy as np

from ingest.profiles.calls import WHOLE_SERVICE
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.stacks.columns import Labels
from ingest.promql.series import F64
from ingest.releases.calls.counts import CallSeries, CallSource, CountedCalls
from ingest.releases.calls.coverage import Mask
from ingest.text.units import share

#: Maximum number of processes that a note names.
_MAX_NAMED: Final = 3


def total_of(series: Iterable[CallSeries], profile_type: ProfileType) -> float:
    """Return the sum of a profile type over all steps, including the steps without call counts."""
    return float(sum(one.values[profile_type].sum() for one in series if profile_type in one.values))


def _without_counts(series: Iterable[CallSeries], profile_type: ProfileType) -> Iterator[tuple[CallSeries, F64]]:
    """Yield each series that belongs to a handler, together with the values for which it has no call counts.

    The values are 0 in the steps that do have call counts.
    """
    for one in series:
        if one.handler is not None and profile_type in one.values:
            yield one, one.values[profile_type] * ~one.covered


def uncovered_steps(series: Iterable[CallSeries], profile_type: ProfileType, steps: int) -> Mask:
    """Return the steps in which a handler has profiled values but no call counts."""
    found = np.zeros(steps, np.bool_)
    for _, values in _without_counts(series, profile_type):
        found |= values > 0
    return found


def source_notes(counted: CountedCalls) -> tuple[str, ...]:
    """Return a note on the accuracy of counts that come from a metric."""
    if counted.source is not CallSource.METRIC:
        return ()
    notes = [f"Calls are estimated from a counter metric, matched to profiles by {', '.join(counted.process_labels)}."]
    if counted.process_labels == (LABEL_SERVICE_NAME,):
        notes.append("The figures are correct only if the counter and the profiles come from the same processes.")
    if any(one.handler == WHOLE_SERVICE for one in counted.series):
        notes.append(
            "The counter and the profiles have no route label in common, so the cost per call includes background work."
        )
    return (" ".join(notes),)


def coverage_notes(
    counted: CountedCalls, profile_type: ProfileType, advice: str = "Figures per call exclude this work."
) -> tuple[str, ...]:
    """Return notices that state how much profiled work lacks call counts, and which processes are most affected."""
    by_process: dict[Labels, float] = defaultdict(float)
    for one, values in _without_counts(counted.series, profile_type):
        by_process[one.process] += float(values.sum())
    named = sorted((one for one in by_process if by_process[one]), key=lambda one: (-by_process[one], one))
    if not named:
        return ()
    common = set.intersection(*(set(one.process) for one in counted.series))
    names = [" ".join(f"{name}={value}" for name, value in one if (name, value) not in common) for one in named]
    listed = "; ".join(filter(None, names[:_MAX_NAMED])) + (
        f" and {len(names) - _MAX_NAMED} more" if names[_MAX_NAMED:] else ""
    )
    whole = total_of((one for one in counted.series if one.handler is not None), profile_type)
    part = share(round(sum(by_process.values())), round(whole))
    source = f"processes or times without call counts{f' ({listed})' if listed else ''}"
    return (f"{part} of the profiled work in calls is from {source}. {advice}",)
