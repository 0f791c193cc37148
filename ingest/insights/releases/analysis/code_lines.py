"""Finds the line of application code or of a template that accounts for a change in a handler."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from operator import eq
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.releases.analysis.call_changes import Cause
from ingest.insights.releases.analysis.growth import paired_lines
from ingest.insights.releases.analysis.thresholds import MIN_LINE_FRACTION
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.site_nodes import node_sites, own_packages
from ingest.profiles.stacks.weighted_stacks import WeightedStacks
from phlareweb.common.profiles.call_sites import IMPORT_FUNCTIONS, MODULE, NO_SITE, CallSite

#: The files of leaves that are an SQL statement or the destination of an outgoing call.
_OPERATION_FILES: Final = ("<sql>", "<outgoing>")
_COLLECTION: Final = "[garbage collection]"
#: Begins ``CodePath.called`` and ``Cause.detail`` for an import statement. The module follows, if its code ran.
IMPORT: Final = "import "


class CodePath(NamedTuple):
    """The three frames by which a stack is attributed."""

    own: CallSite  #: the innermost application code, or ``NO_SITE``
    called: str  #: the function that ``own`` calls; empty if ``own`` is the leaf
    leaf: CallSite
    is_collection: bool = False  #: ``leaf`` triggered a garbage collection; only CPU stacks show that


#: Values per call.
PathValues = Mapping[CodePath, float]
_FunctionLines = dict[tuple[str, str], dict[CallSite, float]]


def compared_stacks(profiles: Sequence[StackProfile], calls: Iterable[float]) -> list[WeightedStacks]:
    """Return the stacks of both sides per call. A package that only one side marks is application code on both."""
    packages = frozenset[str]().union(*(own_packages(profile.symbols) for profile in profiles))
    sides = zip(profiles, calls, strict=True)
    return [WeightedStacks.of(profile, max(count, 1.0), packages) for profile, count in sides]


def path_values(stacks: WeightedStacks) -> PathValues:
    """Sum stacks by :class:`CodePath`."""
    symbols, sampled = stacks.index.symbols, stacks.leaves
    is_collection = [site.function == _COLLECTION for site in node_sites(symbols, sampled)]
    leaves = np.where(is_collection, symbols.node_parent[sampled], sampled)
    own = stacks.index.own[leaves]
    called = np.where((own > 0) & (own != leaves), leaves, 0)
    is_module = np.array([site.function == MODULE for site in node_sites(symbols, np.arange(symbols.node_count))])
    imported = np.zeros_like(called)  # the outermost module below ``called``
    while (is_deeper := (called > 0) & (symbols.node_parent[called] != own)).any():
        imported = np.where(is_module[called], called, imported)
        called[is_deeper] = symbols.node_parent[called[is_deeper]]
    values: dict[CodePath, float] = defaultdict(float)
    owns, callees, modules, ends = (node_sites(symbols, nodes) for nodes in (own, called, imported, leaves))
    paths = map(CodePath, owns, map(_callee_name, callees, modules, strict=False), ends, is_collection, strict=False)
    for path, value in zip(paths, stacks.values.tolist(), strict=True):
        values[path] += value
    return dict(values)


def _callee_name(callee: CallSite, imported: CallSite) -> str:
    if callee.function in IMPORT_FUNCTIONS:
        return IMPORT + (callee if callee.function == MODULE else imported).module
    return "" if callee.is_in_profiler else callee.function


def grown_line(before: PathValues, after: PathValues, least_factor: float = 1.0) -> CallSite | None:
    """Return the line whose value grew most, or None if no function of the application accounts for much of the growth.

    Its function must have grown by ``least_factor``.
    """
    was, now = _lines_by_function(before, after)
    sums = {name: (sum(was.get(name, {}).values()), sum(lines.values())) for name, lines in now.items()}
    growth = {name: new - old for name, (old, new) in sums.items() if new > least_factor * old}
    function = max(growth, key=growth.__getitem__, default=None)
    if function is None or growth[function] < MIN_LINE_FRACTION * (sum(after.values()) - sum(before.values())):
        return None
    old_lines, new_lines = was.get(function, {}), now[function]
    pairs = paired_lines(old_lines, new_lines)
    return max((new_lines[new] - (old_lines[old] if old else 0.0), new) for old, new in pairs if new)[1]


def earlier_line(site: CallSite, before: PathValues, after: PathValues) -> CallSite | None:
    """Return the line of the left side that corresponds to a line of the right side, or None if it is new."""
    was, now = (side.get(site[:2], {}) for side in _lines_by_function(before, after))
    return next((old for old, new in paired_lines(was, now) if new == site), None)


def without_imports(values: PathValues) -> PathValues:
    """Omit the import statements of modules. They run once per process, even if a first request triggers them."""
    return {
        path: value
        for path, value in values.items()
        if not (path.own.function == MODULE and path.called.startswith(IMPORT))
    }


def cause_at(site: CallSite, values: PathValues) -> Cause:
    """Describe a line with its statement, destination or library function, if one has most of its value."""
    details: dict[str, float] = defaultdict(float)
    for path, value in values.items():
        if path.own == site:
            # A template's engine, a marker of the profiler and a decorator's inner function explain nothing.
            is_call = site.file.endswith(".py") and not path.called.startswith("[") and "<locals>" not in path.called
            is_call &= path.called != IMPORT
            details[path.leaf.function if path.leaf.file in _OPERATION_FILES else path.called * is_call] += value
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
    was, now = ({path: value for path, value in side.items() if path.leaf.function == name} for side in (before, after))
    return Cause(grown_line(was, now) or NO_SITE, name)


def _lines_by_function(before: PathValues, after: PathValues) -> tuple[_FunctionLines, _FunctionLines]:
    """Return the lines of both sides, by their function on the right side."""
    now = _by_function(after)
    return {_counterpart(function, now): lines for function, lines in _by_function(before).items()}, now


def _by_function(values: PathValues) -> _FunctionLines:
    """Return the value of each line of application code, by function name and file."""
    found: dict[tuple[str, str], dict[CallSite, float]] = defaultdict(lambda: defaultdict(float))
    for path, value in values.items():
        if path.own != NO_SITE:
            found[path.own.function, path.own.file][path.own] += value
    return found


def _shared_parts(left: str, right: str) -> int:
    """Return the number of equal components at the end of two paths."""
    return sum(takewhile(bool, map(eq, reversed(left.split("/")), reversed(right.split("/")), strict=False)))


def _counterpart(function: tuple[str, str], others: Iterable[tuple[str, str]]) -> tuple[str, str]:
    """Return the same function on the other side. Each release may be installed in a folder of its own."""
    name, file = function
    shared = {other: _shared_parts(file, other[1]) for other in others if other[0] == name}
    return max((name for name in shared if shared[name]), key=shared.__getitem__, default=function)
