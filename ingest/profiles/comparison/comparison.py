"""Compares two selections of profiles.

Finds the functions that changed significantly, and determines which of these functions caused the change.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

import numpy as np

from ingest.profiles.comparison.causes import ABSENT, Calls, calls_of, causes, contexts
from ingest.profiles.comparison.observations import FunctionSums, by_instance, by_step, in_intervals
from ingest.profiles.comparison.permutation_test import Shares, SideObservations, min_p_value, p_values
from ingest.profiles.stacks.columns import StackProfile

#: The significance level. It is split evenly between the test of overall shares and the test of shares within a caller.
SIGNIFICANCE_LEVEL: Final = 0.05
#: An overall share must differ by at least this many standard errors. Workloads drift slowly, so adjacent intervals are
#: correlated, and differ from later ones more often than a permutation test assumes.
LOAD_CLARITY: Final = 6.0
#: The number of intervals that each side is divided into. Adjacent profiles are correlated, and long intervals less so.
#: Shares within a caller barely depend on the workload, so they can use more intervals.
INTERVALS: Final = 6
CALLER_INTERVALS: Final = 12
#: The minimum number of non-empty steps per side.
LEAST_STEPS: Final = 5
MAX_FINDINGS: Final = 50
_MAX_CALLERS: Final = 3
#: A new function counts as replacing a removed one if their shares differ by less than this fraction.
_SAME_COST: Final = 0.2
_SEED: Final = 1


class ComparisonVerdict(StrEnum):
    """The overall outcome of a comparison: how the second set of profiles differs from the first."""

    SLOWER = "slower"
    FASTER = "faster"
    CHANGED = "changed"  #: both slower and faster, or the same cost has moved elsewhere
    EQUAL = "equal"
    UNSURE = "unsure"


class ChangeKind(StrEnum):
    NEW = "new"
    GREW = "grew"
    SHRANK = "shrank"
    GONE = "gone"


@dataclass(frozen=True, slots=True)
class Side:
    """One side of a comparison: the profiles that one query selected."""

    merged: StackProfile
    sums: Sequence[FunctionSums]
    profiles: int
    unit: float = 1.0  #: scale factor for the values

    @property
    def whole(self) -> int:
        """Sum of all values."""
        return int(self.merged.node_self.sum())

    @property
    def size(self) -> SideSize:
        """The number of profiles and their scaled total."""
        return SideSize(self.profiles, self.whole if self.unit == 1 else round(self.whole * self.unit))


@dataclass(frozen=True, slots=True)
class SideSize:
    """The number of profiles of one side, and their total value."""

    profiles: int
    total: int  #: sum of all profiles; for gauges, the average over the range


@dataclass(frozen=True, slots=True)
class FunctionChange:
    """A function that changed. Its share is the function's total divided by the total of all profiles on
    the same side.
    """

    function: str
    change: ChangeKind
    left_share: float
    right_share: float
    callers: tuple[str, ...]  #: its main callers, by descending contribution
    is_certain: bool  #: the change is statistically significant
    is_cause: bool  #: the change is significant, and no other function explains it

    @property
    def points(self) -> float:
        """The difference in percentage points."""
        return 100 * (self.right_share - self.left_share)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of a comparison. Findings list the causes first, then the largest changes."""

    left: SideSize
    right: SideSize
    verdict: ComparisonVerdict
    findings: tuple[FunctionChange, ...] = ()
    why_unsure: str = ""
    moved: tuple[tuple[str, str], ...] = ()  #: (old, new) pairs in which one function replaced another


def compare(left: Side, right: Side, smallest_change: float) -> Comparison:
    """Compare two sides, ignoring changes in share below ``smallest_change``."""
    sizes = left.size, right.size
    for size, name in zip(sizes, ("first", "second"), strict=True):
        if not size.total:
            return Comparison(*sizes, ComparisonVerdict.UNSURE, why_unsure=f"The {name} selection has no profiles.")
    calls = calls_of(left.merged, right.merged)
    columns = {name: at for at, name in enumerate(dict.fromkeys(
        name for side in (left, right) for one in side.sums for name in one.names
    ))}  # fmt: skip
    steps = [by_step(side.sums, columns) for side in (left, right)]
    why_unsure = _why_unsure((left, right), steps)
    certain = {} if why_unsure else _certain((left, right), steps, columns, calls, smallest_change)
    findings = _findings(calls, certain, smallest_change)
    if why_unsure:
        return Comparison(*sizes, ComparisonVerdict.UNSURE, findings[:MAX_FINDINGS], why_unsure)
    sure = {one.function: one.points for one in findings if one.is_certain}
    grew, shrank = causes(calls, sure, smallest_change)
    # A function may have grown relative to the unchanged code although its share did not.
    grew, shrank = {one for one in grew if sure[one] > 0}, {one for one in shrank if sure[one] < 0}
    moved = _moved([one for one in findings if one.function in grew | shrank])
    itself = (grew | shrank) - {name for pair in moved for name in pair}
    marked = [replace(one, is_cause=one.function in itself) for one in findings]
    marked.sort(key=lambda one: (not one.is_cause, not one.is_certain))
    verdict = _verdict(sure, grew & itself, shrank & itself)
    return Comparison(*sizes, verdict, tuple(marked[:MAX_FINDINGS]), moved=moved)


def _why_unsure(sides: Sequence[Side], steps: Sequence[SideObservations]) -> str:
    """Return why the observations cannot be tested for significance, or "" if they can."""
    for side, one in zip(sides, steps, strict=True):
        if not np.isclose(one.wholes.sum(), side.whole):
            return "Some servers run an older version that cannot test for significance. Try again after the upgrade."
    if min(map(len, steps)) < LEAST_STEPS:
        return (
            f"The two sides have profiles in {len(steps[0])} and {len(steps[1])} time intervals; a "
            f"significance test needs {LEAST_STEPS} on each side."
        )
    return ""


def _certain(
    sides: Sequence[Side],
    steps: Sequence[SideObservations],
    columns: dict[str, int],
    calls: Calls,
    smallest_change: float,
) -> dict[str, int]:
    """Return the sign of the change for each function that changed significantly.

    A change must be significant across time intervals. If there are enough instances, it must also be significant
    across instances.
    """
    named = [
        (columns[name], columns[above]) for name, above in contexts(calls).items() if {name, above} <= columns.keys()
    ]
    functions, callers = np.array(named, np.int64).reshape(-1, 2).T
    instances = [by_instance(side.sums, columns) for side in sides]
    has_instances = min_p_value(*map(len, instances)) <= SIGNIFICANCE_LEVEL / 2
    names = list(columns)
    certain: dict[str, int] = {}
    for shares, most in (
        (Shares(np.arange(len(names)), np.full(len(names), -1), LOAD_CLARITY), INTERVALS),
        (Shares(functions, callers, 0.0), CALLER_INTERVALS),
    ):
        left, right = (in_intervals(one, most) for one in steps)
        chance, difference = p_values(left, right, shares, smallest_change, np.random.default_rng(_SEED))
        is_certain = chance <= SIGNIFICANCE_LEVEL / 2
        if has_instances and is_certain.any():
            chance, _ = p_values(instances[0], instances[1], shares, smallest_change, np.random.default_rng(_SEED))
            is_certain &= chance <= SIGNIFICANCE_LEVEL
        for at in np.flatnonzero(is_certain).tolist():
            certain[names[shares.functions[at]]] = 1 if difference[at] > 0 else -1
    return certain


def _findings(calls: Calls, certain: Mapping[str, int], smallest_change: float) -> tuple[FunctionChange, ...]:
    """Return the functions whose share changed by at least ``smallest_change``, largest first."""
    before, after = (calls.of_functions(totals) for totals in calls.totals)
    change = after - before
    found = []
    for at in np.argsort(-np.abs(change), kind="stable").tolist():
        if abs(change[at]) < smallest_change:
            break
        name, was, now = calls.names[at], float(before[at]), float(after[at])
        kind = (ChangeKind.NEW if was < ABSENT else ChangeKind.GREW) if now > was else (
            ChangeKind.GONE if now < ABSENT else ChangeKind.SHRANK
        )  # fmt: skip
        callers = tuple(calls.callers(at, int(kind is not ChangeKind.GONE))[:_MAX_CALLERS])
        # Not significant if the signs disagree, e.g. if it shrank within its caller but grew with the load.
        is_certain = certain.get(name) == np.sign(change[at])
        found.append(FunctionChange(name, kind, was, now, callers, bool(is_certain), False))
    return tuple(found)


def _moved(changed: Sequence[FunctionChange]) -> tuple[tuple[str, str], ...]:
    """Return (old, new) pairs of functions that were probably renamed.

    A pair consists of a removed function and a new function that have the same main caller and a similar cost.
    """
    pairs = []
    gone = [one for one in changed if one.change is ChangeKind.GONE]
    for new in (one for one in changed if one.change is ChangeKind.NEW):
        for old in gone:
            is_alike = abs(new.right_share - old.left_share) <= _SAME_COST * old.left_share
            if is_alike and new.callers[:1] == old.callers[:1]:
                pairs.append((old.function, new.function))
                gone.remove(old)
                break
    return tuple(pairs)


def _verdict(certain: Collection[str], grew: set[str], shrank: set[str]) -> ComparisonVerdict:
    if not certain:
        return ComparisonVerdict.EQUAL
    if bool(grew) == bool(shrank):
        return ComparisonVerdict.CHANGED
    return ComparisonVerdict.SLOWER if grew else ComparisonVerdict.FASTER
