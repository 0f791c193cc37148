"""Finds the line of application code or of a template that accounts for a change in a handler."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from operator import eq
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.stacks.call_sites import NO_SITE, CallSite, nearest_own, node_sites, own_packages
from ingest.profiles.stacks.columns import StackProfile
from ingest.releases.analysis.call_changes import Cause
from ingest.releases.analysis.thresholds import MIN_LINE_FRACTION

_STATEMENT_FILE: Final = "<sql>"
_COLLECTION: Final = "[garbage collection]"
#: The functions of importlib that an import statement calls.
_IMPORT: Final = ("_find_and_load", "_handle_fromlist")


class CodePath(NamedTuple):
    """The three frames by which a stack is attributed."""

    own: CallSite  #: the innermost application code, or ``NO_SITE``
    called: str  #: the function that ``own`` calls; empty if ``own`` is the leaf
    leaf: CallSite
    is_collection: bool = False  #: ``leaf`` triggered a garbage collection; only CPU stacks show that


#: Values per call.
PathValues = Mapping[CodePath, float]


def compared_values(profiles: Sequence[StackProfile], calls: Iterable[float]) -> list[PathValues]:
    """Return :func:`path_values` of both sides. A package that only one side marks is application code on both."""
    packages = frozenset[str]().union(*(own_packages(one.symbols) for one in profiles))
    return [path_values(*side, packages) for side in zip(profiles, calls, strict=True)]


def path_values(profile: StackProfile, calls: float, more_packages: frozenset[str] = frozenset()) -> PathValues:
    """Sum a profile that has its locations by :class:`CodePath`, and divide by ``calls``."""
    symbols, sampled = profile.symbols, np.flatnonzero(profile.node_self)
    is_collection = [one.function == _COLLECTION for one in node_sites(symbols, sampled)]
    leaves = np.where(is_collection, symbols.node_parent[sampled], sampled)
    own = nearest_own(symbols, more_packages)[leaves]
    called = np.where((own > 0) & (own != leaves), leaves, 0)
    while (is_deeper := (called > 0) & (symbols.node_parent[called] != own)).any():
        called[is_deeper] = symbols.node_parent[called[is_deeper]]
    found: dict[CodePath, float] = defaultdict(float)
    owns, callees, ends = (node_sites(symbols, nodes) for nodes in (own, called, leaves))
    paths = map(CodePath, owns, (one.function for one in callees), ends, is_collection)
    for path, value in zip(paths, profile.node_self[sampled].tolist(), strict=True):
        found[path] += value / max(calls, 1.0)
    return dict(found)


def grown_line(before: PathValues, after: PathValues, least_factor: float = 1.0) -> CallSite | None:
    """Return the line whose value grew most, or None if no function of the application accounts for much of the growth.

    Its function must have grown by ``least_factor``. Editing a file shifts its line numbers, so the lines of the two
    sides are matched by function and by value.
    """
    now = _by_function(after)
    was = {_counterpart(function, now): lines for function, lines in _by_function(before).items()}
    sums = {one: (sum(was.get(one, {}).values()), sum(lines.values())) for one, lines in now.items()}
    growth = {one: new - old for one, (old, new) in sums.items() if new > least_factor * old}
    function = max(growth, key=growth.__getitem__, default=None)
    if function is None or growth[function] < MIN_LINE_FRACTION * (sum(after.values()) - sum(before.values())):
        return None
    unmatched = now[function]
    for old in sorted(was.get(function, {}).values(), reverse=True)[: len(unmatched) - 1]:
        _, closest = min((abs(value - old), site) for site, value in unmatched.items())
        del unmatched[closest]
    return max(unmatched, key=unmatched.__getitem__)


def without_imports(values: PathValues) -> PathValues:
    """Omit the import statements of modules. They run once per process, even if a first request triggers them."""
    return {
        path: value
        for path, value in values.items()
        if not (path.own.function == "<module>" and path.called in _IMPORT)
    }


def cause_at(site: CallSite, values: PathValues) -> Cause:
    """Describe a line with its SQL statement or library function, if one has most of the line's value."""
    details: dict[str, float] = defaultdict(float)
    for path, value in values.items():
        if path.own == site:
            # A template's engine, a marker of the profiler and a decorator's inner function explain nothing.
            is_call = site.file.endswith(".py") and not path.called.startswith("[") and "<locals>" not in path.called
            details[path.leaf.function if path.leaf.file == _STATEMENT_FILE else path.called * is_call] += value
    detail = max(details, key=details.__getitem__)
    return Cause(site, detail if 2 * details[detail] >= sum(details.values()) else "")


def failure_cause(before: PathValues, after: PathValues) -> Cause | None:
    """Return the exception's class or the HTTP status that became more frequent, and the line that raises it."""
    growth: dict[str, float] = defaultdict(float)
    for sign, values in ((-1, before), (1, after)):
        for path, value in values.items():
            growth[path.leaf.function] += sign * value
    if not growth:
        return None
    name = max(growth, key=growth.__getitem__)
    was, now = ({path: value for path, value in one.items() if path.leaf.function == name} for one in (before, after))
    return Cause(grown_line(was, now) or NO_SITE, name)


def _by_function(values: PathValues) -> dict[tuple[str, str], dict[CallSite, float]]:
    """Return the value of each line of application code, by function name and file."""
    found: dict[tuple[str, str], dict[CallSite, float]] = defaultdict(lambda: defaultdict(float))
    for path, value in values.items():
        if path.own != NO_SITE:
            found[path.own.function, path.own.file][path.own] += value
    return found


def _shared_parts(left: str, right: str) -> int:
    """Return the number of equal components at the end of two paths."""
    return sum(takewhile(bool, map(eq, reversed(left.split("/")), reversed(right.split("/")))))


def _counterpart(function: tuple[str, str], others: Iterable[tuple[str, str]]) -> tuple[str, str]:
    """Return the same function on the other side. Each release may be installed in a folder of its own."""
    name, file = function
    shared = {one: _shared_parts(file, one[1]) for one in others if one[0] == name}
    return max((one for one in shared if shared[one]), key=shared.__getitem__, default=function)
