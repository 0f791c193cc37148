"""Finds the lines that explain the difference between two runs, or that there is no clear difference.

Two runs of the same code differ by sampling error, and by the speed of the machine, which scales all CPU time alike.
So a line's CPU time has clearly changed if both the time and its share of the run have, or if the time has changed by
more than a machine's speed does. Waiting for a core or the GIL is not compared.

A line's callers change by as much as it does, but less clearly, because they also contain what has not changed. Its
callees each have only a part of the change. So the clearest line is the cause, unless an edit points to one beside it.
Its stacks are then removed from both runs, and the search is repeated.

Two runs are compared by CPU time and waiting, line by line. On a shared machine, the duration and even the CPU time of
unchanged code differ by tens of percent, but the shares of its lines do not. The server's permutation test needs many
observations per side, and a run is one.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from phlareweb.cli.run_summary.handler_totals import HandlerDifference, handler_differences
from phlareweb.cli.run_summary.line_paths import LinePaths, PathTimes, inclusive_times, line_paths, self_times
from phlareweb.cli.run_summary.memory_changes import MemoryComparison, compare_memory
from phlareweb.cli.run_summary.own_code import LinePath
from phlareweb.cli.run_summary.regrouping import with_common_code
from phlareweb.cli.run_summary.run_history import is_same_command
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.source_edits import Edit, SourceEdits, moved_lines
from phlareweb.common.line_costs.breakdown import NOT_SAMPLED
from phlareweb.common.profiles.call_sites import CallSite

MAX_CHANGES: Final = 5
#: The standard errors by which a line must change. Hundreds of lines use the CPU, but only a few wait.
_CPU_SCORE, _WAIT_SCORE = 3.6, 2.5
#: The fraction of those that suffices for an edited line, which is also one of a few.
_EDITED_SCORE: Final = 0.7
#: A line must change by this share of the shorter run, and by this many nanoseconds.
_MIN_SHARE, _MIN_CHANGE_NS = 0.03, 50e6
#: A total must change by this much, because the start of an interpreter varies.
_MIN_TOTAL_CHANGE_NS: Final = 100e6
#: The standard deviation of the machine's speed between the phases of a run, as a fraction.
_PHASE_NOISE: Final = 0.15
#: The factor by which the same work may take longer on an idle machine, and on a busy one. Caches and cores are shared.
_IDLE_SLOWDOWN, _BUSY_SLOWDOWN = 1.5, 2.5
#: A machine counts as busy if this share of a run is neither CPU time nor the program's own waiting.
_BUSY_SHARE: Final = 0.1
#: The share of the clearest line's clarity that another line needs to stand for it, without an edit and with one.
_EQUAL_SHARE, _EDITED_SHARE = 0.92, 0.5
#: An inner line is named if it has this share of a change.
_MIN_INNER_SHARE: Final = 0.3


class TimeKind(StrEnum):
    """What has changed."""

    CPU = "cpu"
    WAIT = "wait"


class RunVerdict(StrEnum):
    """Whether the code of two runs differs in its costs."""

    EQUAL = "equal"
    CHANGED = "changed"
    UNSURE = "unsure"


class RunLine(NamedTuple):
    """A line of either run. Only one that the newer run lacks is the baseline's."""

    site: CallSite
    is_in_baseline: bool = False


class LineChange(NamedTuple):
    """A line whose inclusive time has clearly changed. The times leave out the changes that were found before it."""

    line: RunLine
    kind: TimeKind
    time_ns: int
    baseline_ns: int
    is_edited: bool
    inner: RunLine | None  #: another line, which is innermost for much of the change


class Comparison(NamedTuple):
    """Two runs, and the lines that explain their difference, largest first."""

    run: SavedRun
    baseline: SavedRun
    changes: list[LineChange]
    moved: Mapping[CallSite, CallSite]  #: the run's lines by the baseline's
    was_busy: bool  #: whether either run has waited for a core
    handlers: list[HandlerDifference]
    memory: MemoryComparison | None
    unexplained: list[str]  #: the totals that have changed widely without a line: "duration" and "CPU time"
    obstacles: list[str]  #: a clause for each reason why the runs are not comparable

    @property
    def has_changes(self) -> bool:
        """Whether any cost differs by more than noise."""
        return bool(self.changes or self.handlers or (self.memory and self.memory.has_changed))

    @property
    def verdict(self) -> RunVerdict:
        """The result in one word. ``equal`` covers every cost that the runs have."""
        if self.obstacles or (self.unexplained and not self.has_changes):
            return RunVerdict.UNSURE
        return RunVerdict.CHANGED if self.has_changes else RunVerdict.EQUAL


def compare_runs(run: SavedRun, baseline: SavedRun) -> Comparison:
    """Compare a run with a baseline."""
    run, baseline = with_common_code(run, baseline)
    paths, old_paths = (line_paths(side.stacks, side.own_code) for side in (run, baseline))
    moved = moved_lines(run, paths, baseline, old_paths)
    held_back_ns, old_held_back_ns = _held_back_ns(paths), _held_back_ns(old_paths)
    was_busy = held_back_ns > _BUSY_SHARE * run.cpu_ns or old_held_back_ns > _BUSY_SHARE * baseline.cpu_ns
    edits, old_edits = SourceEdits(run, baseline), SourceEdits(baseline, run)

    def edit_at(line: CallSite) -> Edit:
        site, is_in_baseline = _run_line(line)
        return (old_edits if is_in_baseline else edits).at(site)

    shorter_ns = min(sum(side.cpu.values()) + sum(side.wait.values()) for side in (paths, old_paths))
    changes: list[LineChange] = []
    for kind, now, before, sample_ns in (
        (TimeKind.CPU, paths.cpu, old_paths.cpu, max(run.cpu_sample_ns, baseline.cpu_sample_ns)),
        (TimeKind.WAIT, paths.wait, old_paths.wait, max(run.wait_sample_ns, baseline.wait_sample_ns)),
    ):
        noise = _Noise(
            kind,
            max(sample_ns, 1),
            _BUSY_SLOWDOWN if was_busy else _IDLE_SLOWDOWN,
            max(_MIN_SHARE * shorter_ns, _MIN_CHANGE_NS),
            max(run.duration_ns, baseline.duration_ns),
        )
        changes += _changes(now, _renamed(before, moved), noise, edit_at)
    changes.sort(key=lambda change: -abs(change.time_ns - change.baseline_ns))
    return Comparison(
        run,
        baseline,
        changes[:MAX_CHANGES],
        moved,
        was_busy,
        list(handler_differences(run.handlers, baseline.handlers)),
        compare_memory(run, baseline),
        list(_unexplained_totals(run, baseline, changes, held_back_ns - old_held_back_ns)),
        list(_obstacles(run, baseline)),
    )


def _obstacles(run: SavedRun, baseline: SavedRun) -> Iterator[str]:
    if run.title != baseline.title:
        yield f"the baseline is a run of {baseline.title}"
    elif not is_same_command(run.history_key, baseline.history_key):
        yield "the baseline had another command or other arguments"
    if run.conditions is None or baseline.conditions is None:
        side = "this run" if baseline.conditions else "the baseline"
        yield f"the Python, machine and options of {side} were not recorded"
    else:
        yield from run.conditions.differences(baseline.conditions)
    if run.has_failed != baseline.has_failed:
        yield f"only {'this run' if run.has_failed else 'the baseline'} has failed, so it may have done less work"


def _unexplained_totals(
    run: SavedRun, baseline: SavedRun, changes: Sequence[LineChange], added_held_back_ns: int
) -> Iterator[str]:
    """Yield the totals that differ by more than an idle machine varies, unless half of that has a known cause."""
    for name, now_ns, before_ns, kinds, explained_ns in (
        ("duration", run.duration_ns, baseline.duration_ns, set(TimeKind), added_held_back_ns),
        ("CPU time", run.cpu_ns, baseline.cpu_ns, {TimeKind.CPU}, 0),
    ):
        smaller_ns, larger_ns = sorted((now_ns, before_ns))
        if larger_ns >= max(_IDLE_SLOWDOWN * smaller_ns, smaller_ns + _MIN_TOTAL_CHANGE_NS):
            explained_ns += sum(change.time_ns - change.baseline_ns for change in changes if change.kind in kinds)
            if explained_ns / (now_ns - before_ns) < 0.5:
                yield name


class _Evidence(NamedTuple):
    score: float  #: whether a line has changed, see :meth:`_Noise.score`
    clarity: float  #: how well it stands for the change, see :func:`_clarity`


class _Noise(NamedTuple):
    """How much two runs of the same code may differ in one kind of time."""

    kind: TimeKind
    sample_ns: float
    slowdown: float
    min_change_ns: float
    duration_ns: float

    def score(self, now: float, before: float, total: float, total_before: float) -> float:
        """Return a line's change as a multiple of what noise explains. A decrease is negative."""
        if now < before:
            return -self.score(before, now, total_before, total)
        if now - before < self.min_change_ns:
            return 0.0
        if self.kind is TimeKind.WAIT:
            return self._beyond_slowdown(now, before, max(self.duration_ns, total)) / _WAIT_SCORE
        in_time = (now - before) / math.sqrt((now + before) * self.sample_ns)
        in_share = self._share_score(now, before, total, total_before)
        return max(min(in_time, in_share), self._beyond_slowdown(now, before, total), 0.0) / _CPU_SCORE

    def _beyond_slowdown(self, now: float, before: float, measured: float) -> float:
        """The total is measured, so a line that has most of it has little sampling error."""
        samples = max((now + before) * (1 - now / measured) / self.sample_ns, 0.0) + 1
        return max(now - self.slowdown * before, 0.0) / (self.sample_ns * math.sqrt(samples))

    def _share_score(self, now: float, before: float, total: float, total_before: float) -> float:
        """A two-proportion z-test, with an additional variance for changes of speed during a run."""
        if not total_before or (share := (now + before) / (total + total_before)) >= 1:
            return 0.0
        spread = share * (1 - share)
        variance = spread * self.sample_ns * (1 / total + 1 / total_before) + (_PHASE_NOISE * spread) ** 2
        return (now / total - before / total_before) / math.sqrt(variance)


def _changes(
    now: PathTimes, before: PathTimes, noise: _Noise, edit_at: Callable[[CallSite], Edit]
) -> Iterator[LineChange]:
    for _ in range(MAX_CHANGES):
        times, old_times = inclusive_times(now), inclusive_times(before)
        totals = sum(now.values()), sum(before.values())
        lines = sorted((times.keys() | old_times.keys()) - {NOT_SAMPLED})
        scores = {line: noise.score(times[line], old_times[line], *totals) for line in lines}
        evidence = {line: _Evidence(scores[line], _clarity(times[line], old_times[line])) for line in lines}
        suspects = (line for line in lines if abs(scores[line]) >= _EDITED_SCORE)
        if not (changed := [line for line in suspects if abs(scores[line]) >= 1 or edit_at(line) is Edit.ON_LINE]):
            return
        clearest = max(changed, key=lambda line: abs(evidence[line].clarity))
        larger, smaller = (now, before) if scores[clearest] > 0 else (before, now)
        line = _cause(clearest, evidence, _through(larger, clearest), edit_at)
        inner = _inner_line(line, _through(larger, line), _through(smaller, line))
        is_edited = edit_at(line) is Edit.ON_LINE
        yield LineChange(_run_line(line), noise.kind, times[line], old_times[line], is_edited, inner)
        now, before = ({path: ns for path, ns in side.items() if line not in path} for side in (now, before))


def _clarity(now: int, before: int) -> float:
    """Return a change relative to its sampling error, apart from a constant factor. Unchanged time dilutes it."""
    return (now - before) / math.sqrt(now + before)


def _cause(
    clearest: CallSite, evidence: Mapping[CallSite, _Evidence], paths: PathTimes, edit_at: Callable[[CallSite], Edit]
) -> CallSite:
    """Choose among the lines on the ``paths`` through the clearest line: the closest to an edit, and the outermost."""
    total = sum(paths.values())
    ranks: dict[CallSite, tuple[Edit, float]] = {}
    for line, time_ns in inclusive_times(paths).items():
        score, ratio = abs(evidence[line].score), evidence[line].clarity / evidence[clearest].clarity
        if min(score, ratio) < _EDITED_SHARE:
            continue
        edit = edit_at(line)
        if edit >= Edit.NEARBY or (score >= 1 and ratio >= _EQUAL_SHARE and 2 * time_ns > total):
            depths = sum(ns * path.index(line) for path, ns in paths.items() if line in path)
            ranks[line] = edit, -depths / time_ns
    return max(sorted(ranks), key=ranks.__getitem__)


def _inner_line(line: CallSite, larger: PathTimes, smaller: PathTimes) -> RunLine | None:
    growth = self_times(larger) - self_times(smaller)
    for inner, time_ns in growth.most_common(1):
        if inner != line and time_ns >= _MIN_INNER_SHARE * (sum(larger.values()) - sum(smaller.values())):
            return _run_line(inner)
    return None


def _through(paths: PathTimes, line: CallSite) -> PathTimes:
    return {path: time_ns for path, time_ns in paths.items() if line in path}


def _renamed(paths: PathTimes, moved: Mapping[CallSite, CallSite]) -> PathTimes:
    """Give the baseline's lines their places in the newer run.

    The others get negative numbers, because a new line may have taken the place of one.
    """
    places = {line: moved.get(line) or line._replace(line=-line.line) for line in set().union(*paths)}
    renamed: Counter[LinePath] = Counter()
    for path, time_ns in paths.items():
        renamed[tuple(map(places.__getitem__, path))] += time_ns
    return renamed


def _run_line(line: CallSite) -> RunLine:
    """Undo the mark of :func:`_renamed`."""
    return RunLine(line._replace(line=abs(line.line)), line.line < 0)


def _held_back_ns(paths: LinePaths) -> int:
    """Return the sampled time that is neither CPU time nor the program's own waiting."""
    durations = ((path, time_ns) for path, time_ns in paths.duration.items() if path != (NOT_SAMPLED,))
    return sum(max(ns - paths.cpu.get(path, 0) - paths.wait.get(path, 0), 0) for path, ns in durations)
