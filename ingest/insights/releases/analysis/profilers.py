"""Keeps a change of the profiler from counting as a change of the program.

The profiler lists itself among the packages, with its version and options: ``[profiler] 0.11.0 (outgoing, sql)``.

Different profilers raise the smallest change in CPU time, by a bound per counted operation. Subtracting the samples in
the profiler's frames would miss its C code and what its hooks call.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, NamedTuple

from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange, UncomparedHandler
from ingest.insights.releases.analysis.upgrades import PROFILER, frames_by_package
from ingest.profiles.calls import Handler
from ingest.profiles.stacks.columns import StackProfile
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure

#: Stands for the profiler if a list of packages lacks it. Profiles without a list have no description.
_UNLISTED: Final = frozenset({"0.10"})
_REASON: Final = "the CPU time changed, but no more than another version or option of the profiler can cause"

#: In the description of a profiler that gives a call's wall time to its critical path. Otherwise, tasks share it.
_CRITICAL_PATH: Final = "critical_path"
MOVED_WAITS: Final = (
    "The two sides were measured by profilers that divide the time of concurrent tasks and threads differently. "
    "Time may have moved between lines for that reason alone; the durations of calls are comparable."
)


def describe_profilers(packages: StackProfile) -> frozenset[str]:
    """Return the descriptions of the profilers in a profile of the type ``PACKAGES``."""
    listed = frames_by_package(packages)
    if not listed:
        return frozenset()
    return frozenset(frame.function for frame in listed[PROFILER]) or _UNLISTED


class Profilers(NamedTuple):
    """The descriptions of the profilers of each side."""

    left: frozenset[str]
    right: frozenset[str]

    @classmethod
    def of(cls, *packages: StackProfile) -> Profilers:
        """Read the profiles of the type ``PACKAGES`` of both sides."""
        return cls(*map(describe_profilers, packages))

    @property
    def differ(self) -> bool:
        """Whether the sides have other versions or options."""
        return self.left != self.right

    @property
    def have_moved_waits(self) -> bool:
        """Whether the sides may give the same wait to different lines."""
        left, right = ({_CRITICAL_PATH in description for description in side} or {False} for side in self)
        return left != right

    def would_send(self, side: int, measure: Measure) -> bool:
        """Return whether the absence of a measure from a side means 0, given that the other side has it."""
        match MEASURE_TABLE[measure].counted_by or measure:
            case Measure.OUTGOING_CALLS:
                return bool(self[side]) and all("outgoing" in description for description in self[side])
            case Measure.QUERIES:  # profiles without a description count most drivers only below an ORM
                return bool(self[side]) or not self.differ
        return True


def without_overhead(comparison: CallComparison, overhead_ns: Callable[[Handler], float]) -> CallComparison:
    """Drop the changes in CPU time that different profilers can explain. Exact counts and failures still count."""
    if not comparison.changes:
        return comparison
    changes: list[HandlerChange] = []
    skipped: list[UncomparedHandler] = []
    for change in comparison.changes:
        added_ns = change.right.mean(Measure.CPU) - change.left.mean(Measure.CPU)
        if change.is_new or Measure.CPU not in change.sizes or abs(added_ns) > overhead_ns(change.handler):
            changes.append(change)
        elif sizes := {measure: change.sizes[measure] for measure in change.sizes.keys() - {Measure.CPU}}:
            changes.append(replace(change, sizes=sizes, causes={}))
        else:
            skipped.append(UncomparedHandler(change.handler, _REASON))
    return replace(comparison, changes=tuple(changes), not_compared=(*skipped, *comparison.not_compared))
