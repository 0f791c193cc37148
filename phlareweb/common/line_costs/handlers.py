"""Divides the time of requests without a route among the functions that handle them.

Only time is divided. Most short requests have no sample, so a count or a mean per function would be far too low or
too high.

The handlers are the outermost functions in which the stacks differ. A router is best recognized by a *dispatch*: one
line that calls several functions. The steps of a single handler are on different lines.

Requests without a route get shares by handler, and no label. A label from samples would count mostly the slow requests,
and bias every mean and verdict. An exact one would need tracing in each request.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from phlareweb.common.line_costs.costs import CostKind, StackCost
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

#: Time by the lines of application code on a stack, outermost first.
PathValues = Mapping[tuple[CallSite, ...], float]

MAX_HANDLERS: Final = 8
#: The rest of the duration: middleware, the framework, small handlers, and time without a sample.
SHARED: Final = CallSite("Shared code and other handlers", "", 0)
#: Of the duration. A smaller function is no evidence of a dispatch, and is not listed.
_MIN_SHARE: Final = 0.02
#: Functions that are called from different lines, as in a chain of ``if``, must be larger: middleware has helpers too.
_MIN_BRANCH_SHARE: Final = 0.1
#: A decorator or a base class is replaced by its callees if it dispatches this share of its time within a few calls.
_MIN_DISPATCHED_SHARE, _MAX_WRAPPER_DEPTH = 0.25, 3


def handler_shares(paths: PathValues, duration: float, sample_value: float) -> list[StackCost]:
    """Return the handlers' shares of ``duration``, which add up to 1; or nothing if the stacks do not differ.

    A handler has the line number 0. ``sample_value`` is the time that one sample stands for.
    """
    times = _Division(duration).outermost({path: value for path, value in paths.items() if path and path[0].file})
    listed = sorted((item for item in times.items() if item[1] >= _MIN_SHARE * duration), key=lambda item: -item[1])
    if len(listed) < 2:
        return []
    whole, shown = max(duration, sum(times.values())), dict(listed[:MAX_HANDLERS])
    shown[SHARED] = whole - sum(shown.values())
    return [
        StackCost(site, site, CostKind.OTHER, value / whole, sample_value=sample_value / whole)
        for site, value in shown.items()
    ]


class _Division:
    """Each method takes the paths below some line, and returns the time of the handlers that it finds there."""

    def __init__(self, duration: float) -> None:
        self._least, self._least_branch = _MIN_SHARE * duration, _MIN_BRANCH_SHARE * duration

    def outermost(self, paths: PathValues) -> dict[CallSite, float]:
        """Follow the largest function from the roots, to the first dispatch or other large fork."""
        calls = {NO_SITE: paths}
        while callees := _by_function(_merged(calls)):
            if dispatched := self._dispatched(calls):
                return self._handlers(dispatched)
            if sum(_total(below) >= self._least_branch for below in callees.values()) > 1:
                return self._handlers(callees)
            calls = _by_line(max(callees.values(), key=_total))
        return {}

    def _dispatched(self, calls: Mapping[CallSite, PathValues]) -> dict[CallSite, PathValues]:
        """Return the callees of the largest line that calls several large functions."""
        for below in sorted(calls.values(), key=_total, reverse=True):
            callees = _by_function(below)
            if sum(_total(paths) >= self._least for paths in callees.values()) > 1:
                return callees
        return {}

    def _handlers(self, callees: Mapping[CallSite, PathValues]) -> dict[CallSite, float]:
        times: defaultdict[CallSite, float] = defaultdict(float)
        for function, paths in callees.items():
            wrapped = {site: value for site, value in self._wrapped(paths).items() if value >= self._least}
            times[function] += _total(paths) - sum(wrapped.values())
            for site, value in wrapped.items():
                times[site] += value
        return times

    def _wrapped(self, paths: PathValues) -> dict[CallSite, float]:
        """Return the handlers to which one function passes its requests."""
        least = _MIN_DISPATCHED_SHARE * _total(paths)
        for _ in range(_MAX_WRAPPER_DEPTH):
            calls = {line: below for line, below in _by_line(paths).items() if _total(below) >= least}
            if dispatched := self._dispatched(calls):
                return self._handlers(dispatched)
            paths = max(_by_function(_merged(calls)).values(), key=_total, default={})
        return {}


def _by_function(paths: PathValues) -> dict[CallSite, PathValues]:
    """Group paths by their first function."""
    groups: defaultdict[CallSite, dict[tuple[CallSite, ...], float]] = defaultdict(dict)
    for path, value in paths.items():
        groups[path[0]._replace(line=0)][path] = value
    return dict(groups)


def _by_line(paths: PathValues) -> dict[CallSite, PathValues]:
    """Return what each first line calls."""
    groups: defaultdict[CallSite, dict[tuple[CallSite, ...], float]] = defaultdict(dict)
    for path, value in paths.items():
        if len(path) > 1:
            groups[path[0]][path[1:]] = value
    return dict(groups)


def _merged(calls: Mapping[CallSite, PathValues]) -> PathValues:
    merged: defaultdict[tuple[CallSite, ...], float] = defaultdict(float)
    for paths in calls.values():
        for path, value in paths.items():
            merged[path] += value
    return merged


def _total(paths: PathValues) -> float:
    return sum(paths.values())
