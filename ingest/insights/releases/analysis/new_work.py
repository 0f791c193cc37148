"""Finds work that a release added to a handler, where the CPU time per call alone is too noisy to be significant.

The speed of a machine does not change a function's share of its handler, so few samples suffice to show new work.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.releases.analysis.call_changes import Cause, HandlerChange
from ingest.insights.releases.analysis.code_lines import PathValues, cause_at, grown_line
from ingest.insights.releases.analysis.permutation_test import Ratios
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    MAJORITY,
    MAX_UNEVEN_FACTOR,
    MIN_COVERAGE,
    MIN_NEW_WORK_FRACTION,
    MIN_STACK_NS,
    MIN_STEPS,
)
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import MODULE, NO_SITE

#: Returns the CPU time that one stack of a handler stands for, on both sides. The first call costs several queries.
WeightReader = Callable[[Handler], Sequence[float]]


class WorkSpread(NamedTuple):
    """Where a function ran on the right side. Each array has two columns: its CPU time, and the handler's calls."""

    steps: F64
    handlers: F64
    instance_fraction: float  #: of the instances that run it

    @property
    def is_general(self) -> bool:
        """Whether the function runs most of the time, in most instances, and in most of the selected handlers."""
        steps = self.steps[self.steps[:, 1] > 0]
        reach = np.average(self.handlers[:, 0] > 0, weights=self.handlers[:, 1])
        if len(steps) < MIN_STEPS or self.instance_fraction < MAJORITY or reach < MIN_COVERAGE:
            return False
        absent, present = (Observed.of_steps(Ratios(factor * steps[:, :1], steps[:, 1:])) for factor in (0, 1))
        return bool(significant_signs(absent, present, 0.0)[0])


def new_work(change: HandlerChange, before: PathValues, after: PathValues, stack_ns: WeightReader) -> Cause | None:
    """Return the line whose function takes a much larger share of a handler, unless the work only moved there."""
    sides = _by_function(before), _by_function(after)
    functions = sorted({*sides[0], *sides[1]})
    was, now = (np.array([side[function] for function in functions]) for side in sides)
    changes_ns = (now - was) * [function != NO_SITE.function for function in functions]
    is_large = changes_ns > MIN_NEW_WORK_FRACTION * change.left.mean(Measure.CPU)
    is_large &= now * was.sum() >= MAX_UNEVEN_FACTOR * was * now.sum()

    def significant_growth(weights_ns: Sequence[float]) -> Mask:
        left, right = (
            Observed.of_hits(cpu_ns * summary.calls / weight_ns, cpu_ns.sum() * summary.calls / weight_ns)
            for cpu_ns, summary, weight_ns in zip((was, now), (change.left, change.right), weights_ns, strict=True)
        )
        return significant_signs(left, right, np.where(is_large, 0.0, np.inf)) > 0

    # Most suspects are noise. The lightest stacks give the most observations, so they rule those out without a query.
    if not (is_large.any() and significant_growth((MIN_STACK_NS, MIN_STACK_NS)).any()):
        return None
    has_grown = significant_growth(stack_ns(change.handler))
    if not has_grown.any():
        return None
    added_ns = changes_ns[has_grown].max()
    handler_added_ns = change.right.mean(Measure.CPU) - change.left.mean(Measure.CPU)
    if not -changes_ns.min() <= MAJORITY * added_ns <= handler_added_ns:
        return None
    function = functions[np.argmax(changes_ns * has_grown)]
    site = grown_line(before, {path: ns for path, ns in after.items() if path.own.function == function})
    return cause_at(site, after) if site else None


def _by_function(values: PathValues) -> dict[str, float]:
    found: dict[str, float] = defaultdict(float)
    for path, value in values.items():
        # Garbage collection runs wherever an object is allocated, and takes many samples in a row. A module's code runs
        # once per process, which `WorkSpread` cannot show: most stacks have a root of that name.
        if not path.is_collection and path.own.function != MODULE:
            found[path.own.function] += value
    return found
