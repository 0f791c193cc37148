"""Groups costs into one row per line, and pairs each row with the same line of a baseline."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from functools import cached_property
from heapq import nlargest
from itertools import product, takewhile
from typing import Final, NamedTuple, Protocol

from phlareweb.common.line_costs.breakdown import NOT_SAMPLED, SUBPROCESSES
from phlareweb.common.line_costs.costs import (
    DESTINATION_FILE,
    MIN_SAMPLES,
    STATEMENT_FILE,
    CostKind,
    StackCost,
    WaitReason,
)
from phlareweb.common.profiles.call_sites import IMPORTER_FILES, MODULE, NO_SITE, CallSite, FunctionKey, function_key

#: The row that sums the lines which are too small to list.
OTHER_LINES: Final = CallSite("[other lines]", "", 0)
PROFILER: Final = CallSite("[profiler]", "", 0)
COLLECTOR: Final = CallSite("[garbage collection]", "", 0)
EXIT: Final = CallSite("[interpreter exit]", "", 0)
#: The title and the explanation of each row that is not a line.
NAMED_ROWS: Final = {
    NO_SITE: ("Framework and libraries", "None of your code is on these stacks, apart from middleware."),
    NOT_SAMPLED: ("Not sampled", "This time was measured, but no sample shows where it was spent."),
    COLLECTOR: ("Python's garbage collector", "Allocations trigger it, and its cost grows with the live objects."),
    EXIT: ("Interpreter exit", "After the program's last line, Python frees its objects and runs their finalizers."),
    SUBPROCESSES: (
        "Subprocesses",
        "Child processes used this CPU time without samples, while other lines waited.",
    ),
    PROFILER: ("Profiler", "The time in the profiler's own hooks."),
    OTHER_LINES: ("Smaller lines", ""),
}
KIND_NAMES: Final = {CostKind.CPU: "CPU", CostKind.SQL: "SQL", CostKind.WAIT: "waiting", CostKind.OTHER: "unknown"}
_WAIT_NAMES: Final = {
    WaitReason.OUTGOING: "waiting for outgoing calls",
    WaitReason.CORE: "waiting for a core",
    WaitReason.GIL: "waiting for the GIL",
    WaitReason.LOCK: "waiting for a lock or pool",
    WaitReason.SLEEP: "sleeping",
}
#: A smaller fraction of some waiting is not listed by its reason.
_MIN_REASON_FRACTION: Final = 0.05
#: A smaller part of a duration is not named: it is what subtracting sampled from measured time happens to leave.
_MIN_PART_SHARE: Final = 0.001
#: The share of a value that floating-point subtraction may leave of it.
_ROUNDING: Final = 1e-9
_MAX_ROWS: Final = 20
_MAX_MEANWHILE: Final = 4
#: Only this many of a line's costs decide its library call, because each needs a stack.
_MAX_FOLLOWED_COSTS: Final = 16
#: A private or nested function, such as the wrapper of a decorator. Its name is not the one that the line has used.
_INTERNAL_FUNCTION: Final = re.compile(r"<|(?:^|\.)_(?!_\w+__$)")
#: A line is listed if it has this share of either column.
_MIN_SHARE: Final = 0.005
#: Only the largest lines of a function are paired, because the effort is quadratic.
_MAX_PAIRED: Final = 40
#: One line may be an edit of another if this fraction of their first characters matches.
_SIMILAR, _MAX_CHARS = 0.6, 200


class SourceTexts(Protocol):
    """The source text of the functions in some costs."""

    def function_at(self, site: CallSite) -> dict[int, str]:
        """Return the text of a line's function by line number. Empty if the text of that line is not known."""


@dataclass(frozen=True, eq=False)
class LineCosts:
    """The costs of one line. ``NO_SITE`` has the stacks without application code."""

    site: CallSite
    costs: Sequence[StackCost]
    sources: SourceTexts

    def part(self, kind: CostKind) -> float:
        """Return the sum of one kind of cost."""
        return sum(cost.value for cost in self.costs if cost.kind is kind)

    @cached_property
    def total(self) -> float:
        """The sum of all costs."""
        total = sum(cost.value for cost in self.costs if cost.kind.is_additive)
        return 0.0 if abs(total) < -_ROUNDING * self.part(CostKind.OVERLAP) else total

    @cached_property
    def cpu(self) -> float:
        """The CPU time."""
        return self.part(CostKind.CPU)

    @cached_property
    def size(self) -> float:
        """What makes the line worth listing. Work in parallel may add nothing to the duration."""
        return max(abs(self.total), self.cpu)

    @cached_property
    def has_few_samples(self) -> bool:
        """Whether :attr:`total` is as uncertain as a time with fewer than ``MIN_SAMPLES`` samples.

        The number of samples is taken for a Poisson variable. Measured parts, such as SQL time, add no variance.
        """
        variance = sum(cost.value * cost.sample_value for cost in self.costs if cost.reason is not WaitReason.OUTGOING)
        is_measured = self.site in (NOT_SAMPLED, EXIT, SUBPROCESSES)
        return not is_measured and self.total**2 < (MIN_SAMPLES - 0.5) * variance

    @property
    def failure_rate(self) -> float | None:
        """The fraction of the outgoing calls that failed, or None without such calls."""
        calls = self.part(CostKind.OUTGOING_CALLS)
        return self.part(CostKind.OUTGOING_ERRORS) / calls if calls else None

    @cached_property
    def main_kind(self) -> CostKind:
        """The kind with the largest sum."""
        return max((kind for kind in CostKind if kind.is_additive), key=self.part)

    @cached_property
    def text(self) -> str:
        """The source text of the line, or an empty string."""
        return self.sources.function_at(self.frame).get(self.site.line, "").strip()

    @cached_property
    def largest(self) -> StackCost:
        """The largest cost."""
        return max(self.costs, key=lambda cost: (cost.kind.is_additive, cost.value))

    @cached_property
    def _stack(self) -> list[CallSite]:
        return self.largest.stack() if self.costs else []

    @cached_property
    def frame(self) -> CallSite:
        """The line as its largest stack has it. That may be a comprehension or a lambda on the line."""
        return next((frame for frame in self._stack if self.site in (frame, frame.statement)), self.site)

    @cached_property
    def neighbours(self) -> tuple[list[CallSite], list[CallSite]]:
        """The frames inside and outside the line in its largest stack, nearest first."""
        if self.frame not in self._stack:
            return [], []
        at = self._stack.index(self.frame)
        outside = self._stack[at + 1 :]
        return self._stack[:at][::-1], outside if self.frame == self.site else [
            site for site in outside if site != self.site
        ]

    @cached_property
    def library_call(self) -> str:
        """The library function or the import in which the line spends most. Empty if that is the line itself."""
        totals: dict[str, float] = defaultdict(float)
        spent = (cost for cost in self.costs if cost.kind.is_additive and cost.line == self.site != NO_SITE)
        for cost in nlargest(_MAX_FOLLOWED_COSTS, spent, key=lambda cost: cost.value):
            totals[_library_call(cost)] += max(cost.value, 0.0)
        return max(totals, key=totals.__getitem__, default="")

    @property
    def callee(self) -> str:
        """The library function that the line mainly calls, or an empty string."""
        return next(
            (
                callee.function
                for callee in self.neighbours[0]
                if callee.file not in ("", STATEMENT_FILE, DESTINATION_FILE)
            ),
            "",
        )

    def leaves(self) -> dict[FunctionKey, LineCosts]:
        """Return the costs by innermost function or SQL statement."""
        by_leaf: dict[FunctionKey, list[StackCost]] = defaultdict(list)
        for cost in self.costs:
            if cost.kind is not CostKind.MEANWHILE:
                by_leaf[function_key(cost.leaf.function, cost.leaf.file)].append(cost)
        return {key: LineCosts(costs[0].leaf._replace(line=0), costs, self.sources) for key, costs in by_leaf.items()}

    def meanwhile(self) -> dict[str, float]:
        """Return the lines and subprocesses that ran during most of this line's waits, with their times."""
        times: dict[str, float] = defaultdict(float)
        for cost in self.costs:
            if cost.kind is CostKind.MEANWHILE:
                times[cost.leaf.function] += cost.value
        ranked = sorted(times.items(), key=lambda item: (-item[1], item[0]))[:_MAX_MEANWHILE]
        return {name: min(value, self.total) for name, value in ranked}

    def is_at(self, position: str) -> bool:
        """Return whether ``FILE:LINE`` is this line or, for the row without application code, one of its leaves."""
        sites = [cost.leaf for cost in self.costs] if self.site == NO_SITE else [self.site]
        return any(f"{site.file}:{site.line}" == position for site in sites)


class LineRow(NamedTuple):
    """A line and the same line in the baseline. A side without the line has no costs."""

    now: LineCosts
    before: LineCosts

    @property
    def shown(self) -> LineCosts:
        """The side that describes the row."""
        return self.now if self.now.costs else self.before

    def leaves(self) -> list[LineRow]:
        """Return the costs by innermost function or SQL statement, with the largest value of either side first."""
        now, before = (side.leaves() for side in self)
        rows = (
            LineRow(*(side.get(key) or LineCosts(leaf.site, (), leaf.sources) for side in (now, before)))
            for key, leaf in (before | now).items()
        )
        return sorted(rows, key=lambda row: (-max(abs(side.total) for side in row), row.shown.site))


def is_own_work(leaf: LineRow, row: LineRow) -> bool:
    """Return whether one of a row's leaves is the row's own function, or a comprehension or lambda in it."""
    return leaf.shown.site.statement[:2] == row.shown.site.statement[:2]


def _library_call(cost: StackCost) -> str:
    """Return the outermost public function that a cost's line has called."""
    inside = list(takewhile(lambda frame: frame.statement != cost.line, cost.stack()))[::-1]
    called = [frame for frame in inside if frame.line and not frame.is_in_profiler]
    if called and called[0].file.startswith(IMPORTER_FILES):
        return next((frame.qualified_name for frame in called if frame.function == MODULE), "import ...")
    named = [frame for frame in called if not _INTERNAL_FUNCTION.search(frame.function)] or called
    return named[0].qualified_name if named else ""


def time_parts(costs: Iterable[StackCost]) -> list[tuple[CostKind, str, float]]:
    """Return the kind, name and value of each part of a call's time, largest first. Only the overlap is negative."""
    parts = dict.fromkeys(KIND_NAMES.items(), 0.0)
    reasons, overlap = dict.fromkeys(WaitReason, 0.0), 0.0
    for cost in costs:
        if cost.kind is CostKind.WAIT:
            reasons[cost.reason] += cost.value
        elif cost.kind is CostKind.OVERLAP:
            overlap += cost.value
        elif cost.kind in KIND_NAMES:
            parts[cost.kind, KIND_NAMES[cost.kind]] += cost.value
    for reason, value in reasons.items():
        is_named = reason in _WAIT_NAMES and value >= _MIN_REASON_FRACTION * sum(reasons.values())
        key = CostKind.WAIT, _WAIT_NAMES[reason] if is_named else KIND_NAMES[CostKind.WAIT]
        parts[key] = parts.get(key, 0.0) + value
    ranked = sorted(parts.items(), key=lambda item: -item[1])
    min_value = _MIN_PART_SHARE * sum(value for value in parts.values() if value > 0)
    named = [(kind, name, value) for (kind, name), value in ranked if value > min_value]
    return [*named, (CostKind.OTHER, "overlap", overlap)] if named and -overlap > min_value else named


def has_own_code(costs: Iterable[StackCost]) -> bool:
    """Return whether any stack has application code."""
    return any(cost.line != NO_SITE for cost in costs)


def paired_rows(
    now: Sequence[StackCost],
    before: Sequence[StackCost],
    own_only: bool,
    sources_of: Callable[[Sequence[StackCost]], SourceTexts],
    wanted: str = "",
    max_rows: int = _MAX_ROWS,
) -> list[LineRow]:
    """Return the largest lines of either side, then the remainders. Each side's rows add up to its costs.

    With ``own_only``, costs are charged to application code, otherwise to their leaves. The line ``wanted``, given as
    ``FILE:LINE``, is listed even if it is small.
    """
    sides = [_lines(costs, own_only, sources_of(costs)) for costs in (now, before)]
    listed = {line for lines in sides for line in _largest(lines, max_rows)} | {
        line for line in sides[0] if line.is_at(wanted)
    }
    rows = [
        row
        for new, old in _by_function(*sides)
        if not listed.isdisjoint((*new, *old))
        for row in _paired(new, old)
        if not listed.isdisjoint(row)
    ]
    rows.sort(key=lambda row: (row.now.site == NOT_SAMPLED, -row.now.total, -row.before.total))
    shown = {line for row in rows for line in row}
    rest = [[cost for line in lines if line not in shown for cost in line.costs] for lines in sides]
    return [*rows, LineRow(*(LineCosts(OTHER_LINES, costs, sources_of(())) for costs in rest))] if any(rest) else rows


def _lines(costs: Sequence[StackCost], own_only: bool, sources: SourceTexts) -> list[LineCosts]:
    def site_of(cost: StackCost) -> CallSite:
        if cost.kind is CostKind.MEANWHILE and not own_only:
            return next(iter(cost.stack()[1:]), cost.line)
        # Frames such as "[not sampled]" are not the work of a library. The collector works for all lines that allocate.
        is_remainder = cost.line == NO_SITE and not cost.leaf.file and cost.leaf.function.startswith("[")
        site = cost.line if own_only and not (is_remainder or cost.leaf == COLLECTOR) else cost.leaf
        # A hook that blocks or awaits does so for the line that called it.
        is_computing = cost.kind in (CostKind.CPU, CostKind.OVERLAP) or cost.reason in (WaitReason.CORE, WaitReason.GIL)
        return PROFILER if (cost.leaf if is_computing else site).is_in_profiler else site

    noise = _ROUNDING * max((cost.value for cost in costs), default=0)
    real = (cost for cost in costs if not cost.kind.is_additive or abs(cost.value) > noise)
    return _grouped(((site_of(cost), cost) for cost in real), sources)


def _grouped(costs: Iterable[tuple[CallSite, StackCost]], sources: SourceTexts) -> list[LineCosts]:
    found: dict[CallSite, list[StackCost]] = defaultdict(list)
    for site, cost in costs:
        found[site].append(cost)
    return sorted((LineCosts(*item, sources) for item in found.items()), key=lambda line: (-line.size, line.site))


def _largest(lines: Sequence[LineCosts], max_rows: int) -> list[LineCosts]:
    least = _MIN_SHARE * sum(line.total for line in lines)
    return [
        line
        for line in lines[:max_rows]
        if line.size >= least or max(map(line.part, (CostKind.QUERIES, CostKind.OUTGOING_CALLS))) >= 1
    ]


def paired_lines(now: Sequence[LineCosts], before: Sequence[LineCosts]) -> list[LineRow]:
    """Pair all lines of two sides, each of which has its largest lines first."""
    return [row for new, old in _by_function(now, before) for row in _paired(new, old)]


def _by_function(*sides: Sequence[LineCosts]) -> Iterable[tuple[list[LineCosts], list[LineCosts]]]:
    functions: dict[tuple[str, str], tuple[list[LineCosts], list[LineCosts]]] = defaultdict(lambda: ([], []))
    for side, lines in enumerate(sides):
        for line in lines:  # a release may be installed in a folder of its own
            functions[line.site.function, line.site.file.rpartition("/")[2]][side].append(line)
    return functions.values()


def _paired(new: Sequence[LineCosts], old: Sequence[LineCosts]) -> list[LineRow]:
    """Pair the lines of two versions of a function, best match first."""
    if len(new) == len(old) == 1 and new[0].site == old[0].site and new[0].text == old[0].text:
        return [LineRow(new[0], old[0])]  # the most frequent case, which needs no ranking
    rows: list[LineRow] = []
    used: set[LineCosts] = set()
    candidates = [(_likeness(*pair), pair) for pair in product(new[:_MAX_PAIRED], old[:_MAX_PAIRED])]
    for likeness, pair in sorted(candidates, key=lambda candidate: candidate[0], reverse=True):
        if likeness and used.isdisjoint(pair):
            rows.append(LineRow(*pair))
            used.update(pair)
    rows += [LineRow(line, LineCosts(line.site, (), line.sources)) for line in new if line not in used]
    return rows + [LineRow(LineCosts(line.site, (), line.sources), line) for line in old if line not in used]


def _likeness(new: LineCosts, old: LineCosts) -> tuple[float, ...]:
    """Return a sort key for how likely two lines are the same, or an empty tuple if they are not.

    Edits move lines, so their text and what they call count for more than their numbers.
    """
    same_text, same_site = bool(new.text) and new.text == old.text, new.site == old.site
    same_work = new.callee == old.callee and (bool(new.callee) or new.main_kind is old.main_kind)
    if new.text and old.text and not same_text:
        # An edited line. If either text is still in the other version, one line was added or removed instead.
        texts = ({text.strip() for text in line.sources.function_at(line.frame).values()} for line in (old, new))
        if any(line.text in other for line, other in zip((new, old), texts, strict=True)):
            return ()
        if SequenceMatcher(None, new.text[:_MAX_CHARS], old.text[:_MAX_CHARS]).ratio() < _SIMILAR:
            return ()
    elif not (same_text or same_work or same_site):
        return ()
    return same_text, same_work, same_site, new.site.file == old.site.file, -abs(new.total - old.total)
