"""A run's stacks, reduced to the user's lines."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.schemas import GARBAGE_COLLECTION
from phlareweb.cli.run_summary.own_code import LinePath, OwnCode
from phlareweb.cli.run_summary.stack_times import StackTime
from phlareweb.common.profiles.call_sites import IMPORTER_FILES, NO_SITE, CallSite

#: Nanoseconds by path.
PathTimes = Mapping[LinePath, int]


class LinePaths(NamedTuple):
    """The columns of :class:`StackTime`. No path is empty: one without code has a remainder, as a table does."""

    duration: PathTimes
    cpu: PathTimes
    wait: PathTimes


def line_paths(stacks: Iterable[StackTime], own_code: OwnCode) -> LinePaths:
    """Sum the stacks by their lines. If no stack has code of the user, the lines of libraries count."""
    found = [(own_code.lines(time.stack), time) for time in stacks]
    if not any(lines for lines, _ in found):
        found = [(_all_lines(time.stack), time) for _, time in found]
    columns: list[defaultdict[LinePath, int]] = [defaultdict(int) for _ in LinePaths._fields]
    for lines, (stack, *times) in found:
        path = lines if lines and stack[0] != GARBAGE_COLLECTION else (_remainder(stack),)
        for column, time_ns in zip(columns, times, strict=True):
            if time_ns:
                column[path] += time_ns
    return LinePaths(*map(dict, columns))


def inclusive_times(paths: PathTimes) -> Counter[CallSite]:
    """Return the time of each line with all that it calls. Recursion counts once."""
    totals: defaultdict[CallSite, int] = defaultdict(int)  # storing in a Counter takes several times as long
    for path, time_ns in paths.items():
        for line in set(path):
            totals[line] += time_ns
    return Counter(totals)


def self_times(paths: PathTimes) -> Counter[CallSite]:
    """Return the time in which each line is the innermost."""
    totals: Counter[CallSite] = Counter()
    for path, time_ns in paths.items():
        totals[path[-1]] += time_ns
    return totals


def _all_lines(stack: Stack) -> LinePath:
    return tuple(CallSite(*frame).statement for frame in reversed(stack) if _is_code(CallSite(*frame)))


def _is_code(site: CallSite) -> bool:
    return bool(site.line) and not site.file.startswith((*IMPORTER_FILES, "<frozen runpy"))


def _remainder(stack: Stack) -> CallSite:
    """Frames such as ``[not sampled]`` have rows of their own."""
    leaf = CallSite(*stack[0]) if stack else NO_SITE
    return leaf if not leaf.file and leaf.function.startswith("[") else NO_SITE
