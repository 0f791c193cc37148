"""Compares two selections of profiles.

Finds the functions that changed significantly, and determines which of these functions caused the change.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property
from typing import Final

import numpy as np

from ingest.insights.releases.analysis.call_changes import (
    DiscountedChange,
    HandlerChange,
    ScriptCosts,
    UncomparedHandler,
    UndecidedChange,
)
from ingest.insights.releases.analysis.causes import causes, is_relocated
from ingest.insights.releases.analysis.equal_load import EqualLoad, equal_load, plain_shares
from ingest.insights.releases.analysis.function_signs import FunctionSigns, FunctionTotals, function_signs
from ingest.insights.releases.analysis.memory import MemoryChange
from ingest.insights.releases.analysis.shared_tree import SharedTree, shared_tree
from ingest.insights.releases.analysis.thresholds import (
    ABSENT_SHARE,
    DISTORTED_FRACTION,
    MIN_REMAINING_AT_EQUAL_LOAD,
    MIN_STEPS,
    SAME_COST_FRACTION,
)
from ingest.insights.releases.analysis.upgrades import Upgrade
from ingest.profiles.calls import Handler
from ingest.profiles.comparison_side import Side, SideSize
from ingest.profiles.function_sums import by_instance, by_step
from phlareweb.common.profiles.call_sites import CallSite

MAX_FINDINGS: Final = 50
UNDECIDED: Final = (
    "A large difference could be neither confirmed nor explained. Give both sides the same work, or more of it."
)
_MAX_CALLERS: Final = 3


class ComparisonVerdict(StrEnum):
    """The overall outcome of a comparison: how the second set of profiles differs from the first."""

    SLOWER = "slower"
    FASTER = "faster"
    CHANGED = "changed"  #: both slower and faster, or the same cost has moved elsewhere
    LOAD = "load"  #: shares changed only because the load did
    EQUAL = "equal"
    UNSURE = "unsure"


class ChangeKind(StrEnum):
    NEW = "new"
    GREW = "grew"
    SHRANK = "shrank"
    GONE = "gone"


@dataclass(frozen=True, slots=True)
class CallerShares:
    """A function's share of one caller's total value, on each side of the comparison."""

    caller: str
    left_share: float
    right_share: float


@dataclass(frozen=True, slots=True)
class FunctionCost:
    """A function's CPU time per call of the handlers that run it. Both sides have the right side's mix of handlers."""

    handlers: tuple[Handler, ...]
    is_everywhere: bool  #: these handlers have nearly all calls of the service
    left_ns: float
    right_ns: float
    site: CallSite | None  #: the line of application code that accounts for a growth


@dataclass(frozen=True, slots=True)
class FunctionChange:
    """A function whose share changed.

    The share is the function's total value divided by the total of all profiles on the same side of the comparison.
    """

    function: str
    change: ChangeKind
    left_share: float
    right_share: float
    callers: tuple[str, ...]  #: its main callers, by descending contribution
    is_certain: bool  #: the change is statistically significant
    is_cause: bool  #: the change is significant, and neither load nor another function explains it
    load_points: float = 0.0  #: the part of ``points`` that is due to a change of load
    within: CallerShares | None = None  #: set for a cause whose overall shares are distorted by load
    is_relocated: bool = False  #: it is new or gone, and the other side does similar work in the same place
    cost: FunctionCost | None = None  #: set for the main causes if calls are counted
    module: str = ""  #: for a cause that all imports share: the module that changed most, if calls are counted
    is_outside_calls: bool = False  #: calls are counted, but it changed within the work outside them

    @property
    def points(self) -> float:
        """The difference in percentage points."""
        return 100 * (self.right_share - self.left_share)

    @property
    def code_points(self) -> float:
        """The difference in percentage points, after removing the part that is due to a change of load."""
        return self.points - self.load_points


@dataclass(frozen=True, slots=True)
class Crashes:
    """The deaths or failed runs of a side."""

    count: int
    cause: str  #: of the latest: the class of an exception, or how the process ended
    position: str  #: its file and line; empty if unknown


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of a comparison. The findings are sorted with causes first, then by the size of the change."""

    left: SideSize
    right: SideSize
    verdict: ComparisonVerdict
    findings: tuple[FunctionChange, ...] = ()
    why_unsure: str = ""  #: also set beside another verdict, if a further regression cannot be ruled out
    moved: tuple[tuple[str, str], ...] = ()  #: (old, new) pairs in which one function replaced another
    #: The routes and tasks that changed, the worst first. None if the sides were not compared per call.
    handlers: tuple[HandlerChange, ...] | None = None
    why_not_per_call: str = ""
    memory: MemoryChange | None = None  #: set if the memory in use of a process changed, which decides the verdict
    crashes: Crashes | None = None  #: set if the right side only crashed, which decides the verdict
    not_compared: tuple[UncomparedHandler, ...] = ()
    limits: tuple[str, ...] = ()  #: see :attr:`CallComparison.limits`
    scripts: tuple[ScriptCosts, ...] = ()
    upgrades: tuple[Upgrade, ...] = ()
    function_upgrade: Upgrade | None = None  #: contains the function of ``memory``, or else the first further cause
    discounted: tuple[DiscountedChange, ...] = ()
    has_moved_work: bool = False  #: a function grew, but is no cause because it only took over other work
    undecided: tuple[UndecidedChange, ...] = ()
    #: In a comparison of CPU time: the resident bytes of each side's largest process, if they have grown widely.
    undecided_memory: tuple[int, int] | None = None

    @property
    def is_final(self) -> bool:
        """Whether the sides were judged, although perhaps not all their handlers. Otherwise more data is needed."""
        return self.verdict is not ComparisonVerdict.UNSURE or self.why_unsure == UNDECIDED

    @property
    def may_be_worse(self) -> bool:
        """Whether something may have got worse beyond what is reported."""
        if self.why_unsure == UNDECIDED:
            return self.undecided_memory is not None or any(change.may_be_worse for change in self.undecided)
        return bool(self.why_unsure) or self.verdict is ComparisonVerdict.LOAD


class AlignedSides:
    """The functions of two sides in one tree, at equal load. It can be compared with any smallest change."""

    def __init__(self, left: Side, right: Side, by_shares: bool = False, run_ratio: float | None = None) -> None:
        """With ``by_shares``, no change is put down to the load. For ``run_ratio``, see :func:`equal_load`."""
        self._sides, self._is_plain, self._run_ratio = (left, right), right.is_gauge or by_shares, run_ratio
        names = (name for side in self._sides for observation in side.sums for name in observation.names)
        self._columns = {name: at for at, name in enumerate(dict.fromkeys(names))}
        self._totals = [
            FunctionTotals(by_step(side.sums, self._columns), by_instance(side.sums, self._columns))
            for side in self._sides
        ]

    @cached_property
    def _tree(self) -> SharedTree:
        return shared_tree(*(side.merged for side in self._sides))

    @cached_property
    def _load(self) -> EqualLoad:
        if self._is_plain:
            return plain_shares(self._tree)
        return equal_load(self._tree, _process_ratio(*self._sides), self._run_ratio)

    def compare(self, smallest_change: float) -> Comparison:
        """Compare the sides, ignoring changes in share below ``smallest_change``."""
        sizes = self._sides[0].size, self._sides[1].size
        for size, name in zip(sizes, ("first", "second"), strict=True):
            if not size.total:
                return Comparison(*sizes, ComparisonVerdict.UNSURE, why_unsure=f"The {name} selection has no profiles.")
        tree = self._tree
        if why_unsure := _why_unsure(self._totals):
            findings = _findings(tree, plain_shares(tree), FunctionSigns({}, {}), smallest_change)
            return Comparison(*sizes, ComparisonVerdict.UNSURE, tuple(findings[:MAX_FINDINGS]), why_unsure)
        load = self._load
        signs = function_signs(tree, load.is_trunk, self._totals, self._columns, smallest_change)
        findings = _findings(tree, load, signs, smallest_change)
        in_code = {
            finding.function: finding.code_points for finding in findings if finding.is_certain and finding.code_points
        }
        grown, shrunk = ({name for name, points in in_code.items() if sign * points > 0} for sign in (1, -1))
        grew, shrank = causes(tree, load, grown, shrunk, smallest_change)
        moved = _find_renames([finding for finding in findings if finding.function in grew | shrank])
        itself = (grew | shrank) - {name for pair in moved for name in pair}
        findings = [_as_cause(tree, finding) if finding.function in itself else finding for finding in findings]
        findings.sort(key=lambda found: (-abs(found.code_points) if found.is_cause else 0.0, not found.is_certain))
        if in_code:
            verdict = verdict_of(bool(grew & itself), bool(shrank & itself))
        elif any(finding.is_certain for finding in findings):
            verdict = ComparisonVerdict.LOAD
        else:
            verdict = ComparisonVerdict.EQUAL
        return Comparison(*sizes, verdict, tuple(findings[:MAX_FINDINGS]), moved=moved)


def verdict_of(has_grown: bool, has_shrunk: bool) -> ComparisonVerdict:
    """Return the verdict of a comparison that found a change in the code."""
    if has_grown == has_shrunk:
        return ComparisonVerdict.CHANGED
    return ComparisonVerdict.SLOWER if has_grown else ComparisonVerdict.FASTER


def _process_ratio(left: Side, right: Side) -> float | None:
    if not (left.process_ms and right.process_ms):
        return None
    return (right.size.total / right.process_ms) / (left.size.total / left.process_ms)


def _why_unsure(totals: Sequence[FunctionTotals]) -> str:
    """Return why the observations cannot be tested for significance, or "" if they can."""
    left, right = (len(total.steps) for total in totals)
    if min(left, right) < MIN_STEPS:
        return (
            f"The two sides have profiles in {left} and {right} time intervals; a significance test needs "
            f"{MIN_STEPS} on each side."
        )
    return ""


def _findings(tree: SharedTree, load: EqualLoad, signs: FunctionSigns, smallest_change: float) -> list[FunctionChange]:
    """Return the functions whose share changed by at least ``smallest_change``, largest change first.

    A function is included if either its raw share or its share at equal load reaches the threshold.
    """
    before, after = (tree.of_functions(totals) for totals in tree.totals)
    equal_before, equal_after = (tree.of_functions(totals) / (totals[0] or 1.0) for totals in load.totals)
    changes, remainders = after - before, equal_after - equal_before
    sizes = np.maximum(np.abs(changes), np.abs(remainders))
    found = []
    for at in np.argsort(-sizes, kind="stable").tolist():
        if sizes[at] < smallest_change:
            break
        name, was, now = tree.names[at], float(before[at]), float(after[at])
        change, remainder = float(changes[at]), float(remainders[at])
        inside, overall = signs.inside.get(name, 0), signs.overall.get(name, 0)
        in_code = abs(remainder) >= smallest_change and (
            inside * remainder > 0
            or (overall * remainder > 0 and abs(remainder) >= MIN_REMAINING_AT_EQUAL_LOAD * abs(change))
        )
        if not in_code and abs(change) < smallest_change:
            continue
        if (remainder if in_code else change) > 0:
            kind = ChangeKind.NEW if was < ABSENT_SHARE else ChangeKind.GREW
        else:
            kind = ChangeKind.GONE if now < ABSENT_SHARE else ChangeKind.SHRANK
        callers = tuple(tree.callers(at, int(kind is not ChangeKind.GONE))[:_MAX_CALLERS])
        is_load = not in_code and overall * change > 0
        load_points = 100 * (change if is_load else round(change - remainder, 6))
        found.append(FunctionChange(name, kind, was, now, callers, in_code or is_load, False, load_points))
    return found


def _as_cause(tree: SharedTree, change: FunctionChange) -> FunctionChange:
    """Mark a function as a cause of the change.

    A change of load can distort the function's share of the whole profile. In that case, also record the function's
    share of its main caller, for both sides.
    """
    if change.change in (ChangeKind.NEW, ChangeKind.GONE):
        side = int(change.change is ChangeKind.NEW)
        return replace(change, is_cause=True, is_relocated=is_relocated(tree, tree.names.index(change.function), side))
    if abs(change.load_points) <= DISTORTED_FRACTION * abs(change.code_points):
        return replace(change, is_cause=True)
    nodes = np.flatnonzero(tree.is_outermost & (tree.functions == tree.names.index(change.function)))
    callers = tree.functions[tree.contexts()[nodes]]
    caller = int(np.bincount(callers, tree.totals[:, nodes].sum(axis=0)).argmax())
    wholes = tree.totals[:, tree.is_outermost & (tree.functions == caller)].sum(axis=1)
    if not wholes.all():
        return replace(change, is_cause=True)
    left, right = (tree.totals[:, nodes[callers == caller]].sum(axis=1) / wholes).tolist()
    is_clear = (right - left) * change.code_points > 0
    return replace(change, is_cause=True, within=CallerShares(tree.names[caller], left, right) if is_clear else None)


def _find_renames(changed: Sequence[FunctionChange]) -> tuple[tuple[str, str], ...]:
    """Return (old, new) pairs of functions that were probably renamed.

    A pair consists of a removed function and a new function that have the same main caller and a similar cost.
    """
    pairs = []
    gone = [finding for finding in changed if finding.change is ChangeKind.GONE]
    for new in (finding for finding in changed if finding.change is ChangeKind.NEW):
        for old in gone:
            is_alike = abs(new.right_share - old.left_share) <= SAME_COST_FRACTION * old.left_share
            if is_alike and new.callers[:1] == old.callers[:1]:
                pairs.append((old.function, new.function))
                gone.remove(old)
                break
    return tuple(pairs)
