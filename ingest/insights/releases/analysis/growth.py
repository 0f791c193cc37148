"""Follows the growth of a line: down into the libraries that it calls, and up to the caller that it comes from.

Functions are compared by file and name, and with their callees. Unlike paths in a call tree, these totals survive
recursion and a library's restructuring.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import product
from typing import Final, NamedTuple

from ingest.insights.releases.analysis.thresholds import (
    MAX_SAME_LINE_MISMATCH,
    MIN_CAUSE_FRACTION,
    MIN_SHARED_GROWTH_FRACTION,
    MIN_UNEVEN_GROWTH_FACTOR,
    MOVED_LINE_PENALTY,
    NEW_FUNCTION_FRACTION,
    PASS_THROUGH_FRACTION,
    STEEPEST_GROWTH_FRACTION,
)
from ingest.insights.releases.analysis.upgrades import Upgrade, upgrade_of
from ingest.profiles.libraries import language_and_name, library_of
from ingest.profiles.stacks.weighted_stacks import WeightedStacks, caller_totals, function_totals
from phlareweb.common.profiles.call_sites import MODULE, NO_SITE, CallSite, function_key

#: Only the largest lines of a function are paired, because the effort is quadratic.
_MAX_PAIRED: Final = 40
#: Every asynchronous wait ends in these files, whatever it is for.
_WAIT_PRIMITIVE: Final = re.compile(r"/python\d[\d.]*t?/(?:asyncio/|selectors\.py)|-packages/(?:anyio|trio)/")


class SiteGrowth(NamedTuple):
    """The values of a function or a line on both sides, including its callees."""

    site: CallSite  #: the line is 0 for a function
    before: float
    after: float

    @property
    def added(self) -> float:
        """The growth, which may be negative."""
        return self.after - self.before

    @property
    def is_new(self) -> bool:
        """Whether the baseline has next to nothing of it."""
        return self.before < NEW_FUNCTION_FRACTION * self.after


class Growth(NamedTuple):
    """The library functions that explain a growth."""

    origin: SiteGrowth  #: the function of ``upgrade``, or else where new or grown work begins, or else ``deepest``
    deepest: SiteGrowth  #: the deepest function that accounts for most of the growth, or of ``origin``
    upgrade: Upgrade | None = None  #: set if the growth is blamed on it


class GrowthPath(NamedTuple):
    """The library functions that each account for most of the growth of some stacks, outermost first."""

    functions: Sequence[SiteGrowth]
    before: float  #: of all these stacks
    after: float
    #: The deepest function with most of the growth of the last one, of which it may be only a part.
    innermost: SiteGrowth | None = None

    @classmethod
    def between(cls, before: Sequence[WeightedStacks], after: Sequence[WeightedStacks]) -> GrowthPath:
        """Compare two sets of stacks. The path is empty unless they grew."""
        old_total, new_total = (sum(part.total for part in side) for side in (before, after))
        if not (functions := _majorities(before, after)):
            return cls([], old_total, new_total)
        key = function_key(*functions[-1].site[:2])
        inner = _majorities(*([part.through(key) for part in side] for side in (before, after)))
        is_deeper = bool(inner) and inner[-1].site != functions[-1].site
        return cls(functions, old_total, new_total, inner[-1] if is_deeper else None)

    def explain_growth(self, upgrades: Sequence[Upgrade], is_own_call: bool, is_work: bool) -> Growth | None:
        """Return the functions to name, and the upgrade to blame. Return None if the path is empty.

        ``is_own_call`` says that application code calls the outermost function. Otherwise the path begins in a
        framework, whose frames are above any growth. ``is_work`` is false for waiting and for queries.
        """
        if not self.functions:
            return None
        if not is_work and (path := self._above_primitives) != self:
            return path.explain_growth(upgrades, is_own_call, is_work)
        new_at = next((at for at, function in enumerate(self.functions) if function.is_new), None)
        for suspect in self._suspects(new_at, is_own_call, is_work):
            if upgrade := upgrade_of(suspect.site.file, upgrades):
                return self._growth(suspect, upgrade)
        if not is_own_call:
            return self._growth(self._steepest if new_at is None else self.functions[new_at], None)
        return self._growth(self.functions[new_at or -1], None)

    @property
    def _above_primitives(self) -> GrowthPath:
        """The path up to the last function that says what it waits for, or else only its first function."""
        named = [at for at, function in enumerate(self.functions) if not _WAIT_PRIMITIVE.search(function.site.file)]
        is_named = self.innermost and not _WAIT_PRIMITIVE.search(self.innermost.site.file)
        return (
            self if is_named else self._replace(functions=self.functions[: max(named, default=0) + 1], innermost=None)
        )

    def _growth(self, origin: SiteGrowth, upgrade: Upgrade | None) -> Growth:
        last = self.functions[-1]
        return Growth(origin, (self.innermost or last) if origin == last else last, upgrade)

    @property
    def _steepest(self) -> SiteGrowth:
        """The outermost function that grew by nearly the largest factor. No function may be new.

        Without a line of application code, it says which part of a framework's work the deepest function belongs to.
        """
        factors = [function.added / function.before for function in self.functions]
        if max(factors) < MIN_UNEVEN_GROWTH_FACTOR * (self.after - self.before) / self.before:
            return self.functions[-1]
        least = STEEPEST_GROWTH_FRACTION * max(factors)
        return next(function for function, factor in zip(self.functions, factors, strict=True) if factor >= least)

    def _suspects(self, new_at: int | None, is_own_call: bool, is_work: bool) -> Sequence[SiteGrowth]:
        """Return the functions whose upgrade would explain the growth, the likeliest first."""
        if new_at == 0 and is_own_call:
            return []  # the application calls something new
        if not is_work:  # a slower server lengthens the waits of unchanged code
            return [] if new_at is None else [self.functions[new_at]]
        if new_at is not None:
            return self.functions[new_at::-1][: None if is_own_call else 2]
        deepest = self.functions[-1]
        if deepest.before >= PASS_THROUGH_FRACTION * self.before:  # no other work shows whether there were more calls
            return [deepest] if is_own_call else []
        rest_growth = (self.after - deepest.after) / (self.before - deepest.before) - 1
        if rest_growth >= MIN_SHARED_GROWTH_FRACTION * deepest.added / deepest.before:
            return []  # more calls, more data or a slower machine
        return self.functions[::-1] if is_own_call else [self._steepest, deepest]


def _majorities(before: Sequence[WeightedStacks], after: Sequence[WeightedStacks]) -> list[SiteGrowth]:
    """Return the functions that have most of the growth of some stacks, outermost first."""
    added = sum(part.total for part in after) - sum(part.total for part in before)
    if added <= 0:
        return []
    old, new = function_totals(before), function_totals(after)
    functions = (
        SiteGrowth(CallSite(key[0], total.file, 0), old[key].value if key in old else 0.0, total.value)
        for key, total in sorted(new.items(), key=lambda item: (item[1].depth, item[0]))
    )
    return [function for function in functions if function.added > MIN_CAUSE_FRACTION * added]


def library_name(site: CallSite) -> str:
    """Return the library of a function, or the file of a module's code, whose name alone says nothing."""
    if site.function == MODULE:
        return "/".join(site.file.split("/")[-2:]).removeprefix("site-packages/")
    library = library_of(site.function, site.file)
    return library and language_and_name(library)[1]


def split_by_caller(before: Sequence[WeightedStacks], after: Sequence[WeightedStacks]) -> list[SiteGrowth]:
    """Divide the stacks of one line among its callers in application code, the largest growth first.

    Callers that only pass everything on are skipped. The result is empty if one chain of callers has nearly all.
    """
    sides = [caller_totals(before), caller_totals(after)]
    while any(callers for side in sides for callers in side):
        old, new = (_by_nearest(side) for side in sides)
        pairs = _paired_callers(old, new)
        rows = [SiteGrowth(now or was or NO_SITE, _value(old, was), _value(new, now)) for was, now in pairs]
        main = max(range(len(rows)), key=lambda at: rows[at].before + rows[at].after)
        shares = zip(rows[main][1:], (old, new), strict=True)
        if any(value < PASS_THROUGH_FRACTION * sum(side.values()) for value, side in shares):
            return sorted((row for row in rows if row.site != NO_SITE), key=lambda row: (-row.added, row.site))
        sides = [
            {callers[1:]: value for callers, value in side.items() if callers[:1] == (site,)}
            for side, site in zip(sides, pairs[main], strict=True)
        ]
    return []


def paired_lines(
    before: Mapping[CallSite, float], after: Mapping[CallSite, float]
) -> list[tuple[CallSite | None, CallSite | None]]:
    """Pair the lines of two versions of a function. A line without a counterpart is paired with None.

    An edit shifts line numbers, so a line may also be recognized by its value.
    """

    def mismatch(pair: tuple[CallSite, CallSite]) -> float:
        old, new = pair
        difference = abs(after[new] - before[old])
        if old.line == new.line:
            return min(difference, MAX_SAME_LINE_MISMATCH * before[old])
        return difference + MOVED_LINE_PENALTY * before[old]

    largest = (sorted(side, key=side.__getitem__)[-_MAX_PAIRED:] for side in (before, after))
    unpaired_old, unpaired_new = dict.fromkeys(before), dict.fromkeys(after)
    pairs: list[tuple[CallSite | None, CallSite | None]] = []
    for old, new in sorted(product(next(largest), next(largest)), key=mismatch):
        if old in unpaired_old and new in unpaired_new:
            del unpaired_old[old], unpaired_new[new]
            pairs.append((old, new))
    return [*pairs, *((old, None) for old in unpaired_old), *((None, new) for new in unpaired_new)]


def _value(lines: Mapping[CallSite, float], site: CallSite | None) -> float:
    return 0.0 if site is None else lines[site]


def _by_nearest(totals: Mapping[tuple[CallSite, ...], float]) -> dict[CallSite, float]:
    nearest: dict[CallSite, float] = defaultdict(float)
    for callers, value in totals.items():
        nearest[callers[0] if callers else NO_SITE] += value
    return nearest


def _paired_callers(
    before: Mapping[CallSite, float], after: Mapping[CallSite, float]
) -> list[tuple[CallSite | None, CallSite | None]]:
    functions: dict[tuple[str, str], tuple[dict[CallSite, float], dict[CallSite, float]]] = defaultdict(
        lambda: ({}, {})
    )
    for side, lines in enumerate((before, after)):
        for site, value in lines.items():  # a release may be installed in a folder of its own
            functions[site.function, site.file.rpartition("/")[2]][side][site] = value
    return [pair for old, new in functions.values() for pair in paired_lines(old, new)]
