"""Finds the hottest lines inside the library that one of the user's lines calls."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.stack_times import StackTime
from phlareweb.common.profiles.call_sites import IMPORTER_FILES, INSTALLED_PACKAGE, CallSite, is_own_file

#: A library call dominates if its CPU time is this share of both the run's duration and its CPU time, and this long.
_MIN_CALL_SHARE, _MIN_CALL_NS = 0.25, 200_000_000
#: Of that call.
_MIN_LINE_SHARE: Final = 0.1
_MAX_LINES: Final = 3
#: The text of a library's line is saved if it has this share of the run, with all that it calls.
_MIN_SAVED_SHARE: Final = 0.01
_MAX_SAVED_LINES: Final = 200


def hot_library_lines(stacks: Sequence[StackTime], own_code: OwnCode) -> dict[CallSite, list[tuple[CallSite, int]]]:
    """Return the hottest lines with their CPU time, for each of the user's lines whose library call dominates.

    A stack counts for its innermost line in the package that was called, and not for what that package calls in turn.
    """
    by_caller: defaultdict[CallSite, Counter[CallSite]] = defaultdict(Counter)
    entry_functions: set[tuple[str, str]] = set()
    for stack, _, cpu_ns, _ in stacks:
        if not cpu_ns or not (own_lines := own_code.lines(stack)):
            continue
        sites = (CallSite(*frame).statement for frame in stack)
        inside = [site for site in takewhile(own_lines[-1].__ne__, sites) if site.line and not site.is_in_profiler]
        if inside and not inside[-1].file.startswith(IMPORTER_FILES):
            package = _package_of(inside[-1])
            by_caller[own_lines[-1]][next(site for site in inside if _package_of(site) == package)] += cpu_ns
            entry_functions.add(inside[-1][:2])
    whole_ns = max(sum(time.duration_ns for time in stacks), sum(time.cpu_ns for time in stacks))
    found = {}
    for caller, times in by_caller.items():
        hot = [item for item in times.most_common(_MAX_LINES) if item[1] >= _MIN_LINE_SHARE * times.total()]
        # Many functions of the standard library are one line around C code, which says no more than their names.
        is_wrapper = len(hot) == 1 and hot[0][0][:2] in entry_functions and not INSTALLED_PACKAGE.match(hot[0][0].file)
        if times.total() >= max(_MIN_CALL_SHARE * whole_ns, _MIN_CALL_NS) and not is_wrapper:
            found[caller] = hot or times.most_common(1)
    return found


def large_library_lines(stacks: Sequence[StackTime], own_code: OwnCode) -> list[tuple[str, int]]:
    """Return the files and numbers of the libraries' lines whose text is worth saving."""
    times: Counter[tuple[str, int]] = Counter()
    for stack, duration_ns, cpu_ns, _ in stacks:
        time_ns = max(duration_ns, cpu_ns)
        for frame in set(stack):
            times[frame[1:]] += time_ns
    min_ns = _MIN_SAVED_SHARE * sum(max(time.duration_ns, time.cpu_ns) for time in stacks)
    large = [key for key, time_ns in times.items() if time_ns >= min_ns and not is_own_file(key[0], own_code.packages)]
    return sorted(large, key=times.__getitem__)[:_MAX_SAVED_LINES]  # the largest are only the callers of all others


def _package_of(site: CallSite) -> str:
    return site.module.partition(".")[0]
