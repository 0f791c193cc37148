"""A short tree of lines by inclusive time, and the callers of a line."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Final, NamedTuple

from phlareweb.cli.run_summary.line_paths import PathTimes, inclusive_times, self_times
from phlareweb.cli.run_summary.own_code import LinePath
from phlareweb.common.profiles.call_sites import CallSite

#: A line is in the tree if it has this share of the whole.
_MIN_SHARE: Final = 0.05
#: A line only passes the time on if it has this share of the line above it, and no sibling is large enough to list.
_PASS_THROUGH_SHARE: Final = 0.75
_MAX_DEPTH: Final = 5
#: A table explains a program if this many of its lines have half of the time of all lines.
_FEW_LINES: Final = 4


class TreeRow(NamedTuple):
    """A line in the tree. It follows the row that leads to it, whose depth is one less."""

    depth: int
    line: CallSite
    time_ns: int


def is_spread_out(paths: PathTimes) -> bool:
    """Return whether no few lines dominate."""
    times = sorted((time_ns for line, time_ns in self_times(paths).items() if line.file), reverse=True)
    return 2 * sum(times[:_FEW_LINES]) < sum(times)


def call_tree(paths: PathTimes, max_rows: int) -> list[TreeRow]:
    """Return the lines at which the time divides. A row has only the time below the row that leads to it."""
    code = {path: time_ns for path, time_ns in paths.items() if path[0].file}
    rows = list(_rows_below(code, 0, _MIN_SHARE * sum(paths.values())))
    # No row is larger than its parent, so the largest ones form a tree.
    ranked = sorted(range(len(rows)), key=lambda index: (-rows[index].time_ns, rows[index].depth))
    return [rows[index] for index in sorted(ranked[:max_rows])]


def main_callers(paths: PathTimes, line: CallSite, min_ns: float) -> list[tuple[CallSite, int]]:
    """Return the nearest lines at which the callers of an innermost line divide, with their parts of its time.

    The result is empty unless at least two of them have ``min_ns``.
    """
    callers: PathTimes = {path[::-1]: time_ns for path, time_ns in paths.items() if path[-1] == line}
    while True:
        branches = [branch for branch in _branches(callers) if branch.time_ns >= min_ns]
        if len(branches) != 1:
            return [(branch.line, branch.time_ns) for branch in branches]
        callers = branches[0].below()


class _Branch(NamedTuple):
    line: CallSite
    time_ns: int
    paths: PathTimes  #: each contains the line

    def below(self) -> PathTimes:
        """Return what follows the line. Its recursive calls are left out, so that it is not listed again."""
        tails: Counter[LinePath] = Counter()
        for path, time_ns in self.paths.items():
            tail = path[path.index(self.line) + 1 :]
            tails[tuple(line for line in tail if line != self.line) if self.line in tail else tail] += time_ns
        del tails[()]
        return tails


def _rows_below(paths: PathTimes, depth: int, min_ns: float, parent_ns: int = 0) -> Iterator[TreeRow]:
    parent_ns = parent_ns or sum(paths.values())
    branches = _large_branches(paths, min_ns)
    while len(branches) == 1 and branches[0].time_ns >= _PASS_THROUGH_SHARE * parent_ns:
        branches = _large_branches(branches[0].below(), min_ns)
    for branch in branches:
        yield TreeRow(depth, branch.line, branch.time_ns)
        if depth + 1 < _MAX_DEPTH:
            yield from _rows_below(branch.below(), depth + 1, min_ns, branch.time_ns)


def _large_branches(paths: PathTimes, min_ns: float) -> list[_Branch]:
    """Return the large first lines, and the large lines that many small first lines lead to."""
    branches = _branches(paths)
    large = [branch for branch in branches if branch.time_ns >= min_ns]
    rest = {path: time_ns for branch in branches[len(large) :] for path, time_ns in branch.paths.items()}
    while rest and sum(rest.values()) >= min_ns:
        totals = inclusive_times(rest)
        if (most := max(totals.values())) < min_ns:
            break
        line = next(line for path in rest for line in path if totals[line] == most)  # the outermost of equal ones
        large.append(_Branch(line, most, {path: time_ns for path, time_ns in rest.items() if line in path}))
        rest = {path: time_ns for path, time_ns in rest.items() if line not in path}
    return sorted(large, key=lambda branch: -branch.time_ns)


def _branches(paths: PathTimes) -> list[_Branch]:
    """Group paths by their first line, largest first."""
    groups: defaultdict[CallSite, dict[LinePath, int]] = defaultdict(dict)
    for path, time_ns in paths.items():
        groups[path[0]][path] = time_ns
    branches = (_Branch(line, sum(group.values()), group) for line, group in groups.items())
    return sorted(branches, key=lambda branch: (-branch.time_ns, branch.line))
