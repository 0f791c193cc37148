"""Finds work that a release added to a handler, where the CPU time per call alone is too noisy to be significant.

The speed of a machine does not change a function's share of its handler, so few samples suffice to show new work.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.measures import Measure
from ingest.insights.releases.analysis.call_changes import Cause, HandlerChange
from ingest.insights.releases.analysis.code_lines import PathValues, cause_at, grown_line
from ingest.insights.releases.analysis.permutation_test import F64, merged_rows
from ingest.insights.releases.analysis.significance import fisher_p_value
from ingest.insights.releases.analysis.thresholds import (
    MIN_NEW_WORK_CALLS,
    MIN_NEW_WORK_FRACTION,
    MIN_STEPS,
    NEW_WORK_FACTOR,
    NEW_WORK_LEVEL,
)
from ingest.profiles.stacks.call_sites import NO_SITE

#: The CPU time that counts as one observation: a sample at the default rate.
_SAMPLE_NS: Final = 10e6
#: A module's code runs once per process. :class:`WorkSpread` cannot show that: most stacks have a root of this name.
_MODULE: Final = "<module>"
_PERIODS: Final = 8


class WorkSpread(NamedTuple):
    """Where a function ran on the right side. Each array has two columns: its CPU time, and the handler's calls."""

    steps: F64
    handlers: F64
    instance_fraction: float  #: of the instances that run it

    @property
    def is_general(self) -> bool:
        """Whether the function runs most of the time, in most instances, and in most of the selected handlers."""
        steps = self.steps[self.steps[:, 1] > 0]
        if len(steps) < MIN_STEPS or self.instance_fraction < 0.5:
            return False
        cpu_ns, calls = merged_rows(steps, _PERIODS).T
        is_usual = cpu_ns / calls > 0.5 * self.steps[:, 0].sum() / calls.sum()
        reach = np.average(self.handlers[:, 0] > 0, weights=self.handlers[:, 1])
        return bool(is_usual.mean() > 0.5 and reach >= MIN_NEW_WORK_CALLS)


def new_work(change: HandlerChange, before: PathValues, after: PathValues) -> Cause | None:
    """Return the line whose function takes a much larger share of a handler, unless the work only moved there."""
    was, now = _by_function(before), _by_function(after)
    old_ns, new_ns = sum(was.values()), sum(now.values())
    grown = [one for one in now if one != NO_SITE.function and now[one] * old_ns > NEW_WORK_FACTOR * was[one] * new_ns]
    if not grown:
        return None
    function = max(grown, key=lambda one: now[one] - was[one])
    added_ns = now[function] - was[function]
    lost_ns = max((was[one] - now[one] for one in was if one != NO_SITE.function), default=0.0)
    is_added = added_ns >= max(MIN_NEW_WORK_FRACTION * change.left.mean(Measure.CPU), 2 * lost_ns)
    left, right = (
        (round(own_ns * side.calls / _SAMPLE_NS), round(all_ns * side.calls / _SAMPLE_NS))
        for side, own_ns, all_ns in ((change.left, was[function], old_ns), (change.right, now[function], new_ns))
    )
    if (
        not is_added
        or 2 * (change.right.mean(Measure.CPU) - change.left.mean(Measure.CPU)) < added_ns
        or fisher_p_value(left, right) > NEW_WORK_LEVEL
    ):
        return None
    site = grown_line(before, {path: ns for path, ns in after.items() if path.own.function == function})
    return cause_at(site, after) if site else None


def _by_function(values: PathValues) -> dict[str, float]:
    found: dict[str, float] = defaultdict(float)
    for path, value in values.items():
        # Garbage collection runs wherever an object is allocated, and takes many samples in a row.
        if not path.is_collection and path.own.function != _MODULE:
            found[path.own.function] += value
    return found
