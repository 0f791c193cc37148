"""Splits the measured duration of a call into CPU time, SQL time and other waiting, by line of application code.

Every table of lines is made from the result of :func:`split_duration`, which has these invariants:

1. A line gets only time that was observed on it. Time that no sample explains is ``NOT_SAMPLED``.
2. The costs add up to the duration.
3. No sum by line or by leaf is negative.

The totals of the duration, the SQL time and the CPU time are measured. The wall samples follow the call's critical
path, and what they have beyond a line's CPU time and SQL time is its waiting. Work in parallel does not prolong the
call. It is offset by a negative *overlap*, which has the line and the leaf of that work.

Wall samples only divide an endpoint's waiting time. Scaling all parts to the duration would distort the SQL time and
the CPU time, which are exact.

Samples are scaled to a duration only within their sampling error. Filling a larger gap would give the wait of an
unknown library to an innocent line. ``split_duration`` makes it *Not sampled*.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import dropwhile
from typing import Final

from phlareweb.common.line_costs.costs import (
    FULL_RATE_SAMPLE_NS,
    MAX_SAMPLE_NS,
    STATEMENT_FILE,
    CostKind,
    StackCost,
    WaitReason,
    with_sample_counts,
)
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

#: Time for which there is no stack. The profiler uses the same frame.
NOT_SAMPLED: Final = CallSite("[not sampled]", "", 0)
#: The CPU time of a run's child processes that has no samples. The run's own lines have the wait for it.
SUBPROCESSES: Final = CallSite("[subprocesses]", "", 0)
#: If the wall samples exceed the duration by this factor, they count some time twice.
_COUNTED_TWICE: Final = 1.2
#: The standard errors by which wall samples may differ from the duration by chance.
_SAMPLING_ERRORS: Final = 2.5
#: A smaller overlap is taken for a disagreement of the samplers, as a share of the duration.
_MIN_OVERLAP: Final = 0.1
#: The overlap that counts if other threads or processes are known to have worked. It exceeds two wall samples.
_MIN_WORKER_OVERLAP_NS: Final = 125_000_000
#: The function in which a child of ``multiprocessing`` begins. A forked child has its parent's frames below that one.
_CHILD_START: Final = "BaseProcess._bootstrap"
#: That, and the frames with which the profiler continues a stack in another thread or process.
_WORKER_FRAMES: Final = frozenset({"[worker thread]", "[worker process]", "[native threads]", _CHILD_START})
#: About ten wall samples at the default rate.
_ENOUGH_SAMPLED_NS: Final = 500_000_000
#: The mean time per call that can fall between samples. More is a wait without a stack, unlike the sampled time.
_MAX_MISSED_NS: Final = 150_000_000


def split_duration(
    duration: float, wall: Sequence[StackCost], cpu: Sequence[StackCost], sql: Sequence[StackCost]
) -> list[StackCost]:
    """Return costs that add up to ``duration``. All arguments are in nanoseconds."""
    if sql:  # the CPU time of a driver or an embedded database is part of the query's duration
        cpu = [cost for cost in cpu if not cost.is_in_query]
    subprocesses = [cost for cost in cpu if cost.leaf == SUBPROCESSES]
    busy = [cost for cost in (*cpu, *sql) if cost.leaf != SUBPROCESSES]
    samples = _LineSamples(_counted_once(duration, wall), busy)
    waiting, background = samples.waiting(has_sql=bool(sql)), samples.background_work()
    if not (background or samples.is_parallel(duration)):
        waiting = samples.without_noise(waiting, duration - _total(busy))
    overlap = samples.overlap(_total(busy) + _total(waiting) - duration, background)
    costs = [*busy, *waiting, *overlap, *subprocesses, *_offsets(subprocesses, _total(subprocesses))]
    return [*costs, StackCost(NO_SITE, NOT_SAMPLED, CostKind.OTHER, max(0.0, duration - _total(costs)))]


def _counted_once(duration: float, wall: Sequence[StackCost]) -> list[StackCost]:
    """Return the wall samples that have a stack, up to ``duration``. Those taken beside the call's own go first."""
    seen = [cost for cost in wall if (cost.line, cost.leaf) != (NO_SITE, NOT_SAMPLED)]
    if _total(wall) - duration > _MIN_WORKER_OVERLAP_NS:
        seen = _without_forks(seen) or seen
    if _total(seen) > _COUNTED_TWICE * duration:  # the framework awaited a thread or a task that was sampled too
        return _reduced(seen, duration, rank=lambda cost: cost.line != NO_SITE)
    return _at_most(seen, duration)


def _without_forks(wall: list[StackCost]) -> list[StackCost]:
    """Drop the samples of the children that the call has forked. They inherit the call, whose own samples go on."""
    functions = {cost.line[:2] for cost in wall}

    def is_in_fork(cost: StackCost) -> bool:
        of_parent = dropwhile(lambda frame: frame.function != _CHILD_START, cost.stack())
        return any(frame.statement[:2] in functions for frame in of_parent)

    return [cost for cost in wall if not is_in_fork(cost)]


class _LineSamples:
    """Compares the wall samples of each line with its *busy* time, which is its CPU time and SQL time."""

    def __init__(self, wall: Sequence[StackCost], busy: Sequence[StackCost]) -> None:
        self._wall, self._busy = wall, busy
        self._wall_at, self._busy_at = _by_line(wall), _by_line(busy)
        self._sample = max((cost.sample_value for cost in wall), default=0.0)
        #: By how much each line's busy time exceeds its wall samples. It is negative for a line that waits.
        self._excess = {
            line: _total(self._busy_at[line]) - _total(self._wall_at[line]) for line in self._wall_at | self._busy_at
        }
        self._clear_waits = {
            line: -excess for line, excess in self._excess.items() if -excess > self._error(_total(self._busy_at[line]))
        }
        has_excess = sum(max(excess, 0.0) for excess in self._excess.values()) > _MIN_WORKER_OVERLAP_NS
        self._worker_lines = _worker_lines(wall, busy) if wall and has_excess else set()  # reading stacks is slow

    def waiting(self, has_sql: bool) -> list[StackCost]:
        """Return the part of each line's wall samples that is neither CPU time nor SQL time."""
        return [cost for line, wall in self._wall_at.items() for cost in _waiting(wall, self._busy_at[line], has_sql)]

    def without_noise(self, waiting: list[StackCost], limit: float) -> list[StackCost]:
        """Reduce the waiting of serial work to the measured ``limit``.

        About half of the busy lines have more wall samples than CPU time by chance. That must not shorten real waits.
        """

        def certainty(cost: StackCost) -> int:
            is_clear = cost.reason is WaitReason.UNKNOWN and cost.line in self._clear_waits
            return _blocked_rank(cost) + is_clear

        return _reduced(waiting, limit, certainty)

    def is_parallel(self, duration: float) -> bool:
        """Return whether the busy time and the observed waits exceed the duration by more than sampling explains."""
        busy_time = _total(self._busy)
        surplus = busy_time + sum(self._clear_waits.values()) - duration
        if surplus > max(_MIN_OVERLAP * duration, self._error(min(busy_time, duration))):
            return True
        # That bound grows with the busy time, and would let a long computation erase a shorter wait.
        return min(surplus, sum(_total(self._busy_at[line]) for line in self._worker_lines)) > _MIN_WORKER_OVERLAP_NS

    def background_work(self) -> dict[CallSite, float]:
        """Return by line the CPU time that other threads and processes have used off the call's critical path."""
        cpu = {
            line: _total(cost for cost in self._busy_at[line] if cost.kind is CostKind.CPU)
            for line in self._worker_lines
        }
        excess = {line: value - _total(self._wall_at[line]) for line, value in cpu.items()}

        def is_clear(excess_time: float, cpu_time: float) -> bool:
            return excess_time > max(_MIN_WORKER_OVERLAP_NS, self._error(cpu_time))

        are_all_clear = is_clear(sum(excess.values()), sum(cpu.values()))  # many small lines show it only together
        return {
            line: value for line, value in excess.items() if value > 0 and (are_all_clear or is_clear(value, cpu[line]))
        }

    def overlap(self, surplus: float, background: dict[CallSite, float]) -> list[StackCost]:
        """Return the costs that offset all ``background`` work, and at least ``surplus`` in all.

        A line is offset only as far as its busy time exceeds its wall samples.
        """
        others = {line: excess - background.get(line, 0.0) for line, excess in self._excess.items() if excess > 0}
        share = min(max(surplus - sum(background.values()), 0.0) / (sum(others.values()) or 1.0), 1.0)
        return [
            offset
            for line, excess in others.items()
            for offset in _offsets(self._busy_at[line], background.get(line, 0.0) + share * excess)
        ]

    def _error(self, busy_time: float) -> float:
        """Return by how much the wall samples of some busy time may differ from it by chance."""
        return _SAMPLING_ERRORS * math.sqrt((busy_time + self._sample) * self._sample)


def _worker_lines(wall: Sequence[StackCost], busy: Sequence[StackCost]) -> set[CallSite]:
    """Return the lines that ran in another thread or process than the call itself.

    Their stacks have a worker's frame. If the profiler cannot follow the worker, they begin in another function, or
    in the ``<module>`` of another script.
    """
    own_roots = {(frame.function, frame.file) for cost in wall for frame in cost.stack()[-1:]}

    def is_in_worker(cost: StackCost) -> bool:
        stack = cost.stack()
        has_other_root = any(frame.file and (frame.function, frame.file) not in own_roots for frame in stack[-1:])
        return has_other_root or any(frame.function in _WORKER_FRAMES for frame in stack)

    return {cost.line for cost in (*wall, *busy) if is_in_worker(cost)}


def _offsets(busy: list[StackCost], value: float) -> list[StackCost]:
    """Return the overlap that cancels ``value`` of some work. It follows that work into whichever row shows it."""
    return [StackCost(cost.line, cost.leaf, CostKind.OVERLAP, -cost.value) for cost in _at_most(busy, value)]


def weighted_wall(
    duration: float, wall: Sequence[StackCost], counts: Sequence[StackCost] | None, calls: int
) -> list[StackCost]:
    """Return the wall samples of calls with their ``sample_value``, and without the sampling error of their total.

    Samples hit short calls by chance, so their weights add up to the measured ``duration`` only on average. A larger
    difference than chance explains is left as it is, and so is what the profiler has marked as unseen. ``counts`` has
    the numbers of samples, or is None if there are plenty. All times are per call.
    """
    if counts is None:
        wall, sample = list(wall), MAX_SAMPLE_NS[CostKind.WAIT] / calls
    else:
        wall = with_sample_counts(wall, counts, CostKind.WAIT, calls)
        weights = (cost.sample_value for cost in wall if cost.leaf != NOT_SAMPLED)
        sample = max([FULL_RATE_SAMPLE_NS[CostKind.WAIT] / calls, *weights])
    sampled, unseen = (
        [cost for cost in wall if (cost.leaf == NOT_SAMPLED) is is_unseen] for is_unseen in (False, True)
    )
    seen, total = duration - _total(unseen), _total(sampled)
    # Samples are evenly spaced, so a long call is off by about one sample, however many it has.
    variance = min(seen, calls * sample) * sample
    is_run = counts is not None and not counts  # what it lacks is not chance, but the start of its interpreter
    if is_run or not total or (seen - total) ** 2 > _SAMPLING_ERRORS**2 * variance:
        return wall
    return [*(cost.times(seen / total) for cost in sampled), *unseen]


def with_compiled_queries(
    cpu: Sequence[StackCost], sql: Iterable[StackCost], wall: Iterable[StackCost]
) -> list[StackCost]:
    """Mark the CPU time inside the queries of a driver that has no Python frames, such as ``sqlite3``.

    It is sampled in the frame that calls the driver, and is at most the measured duration of that frame's queries.
    The frame may also work outside them, as in ``execute(...).fetchall()``, so they get their share of its wall time.
    """
    measured: dict[CallSite, float] = defaultdict(float)
    for cost in sql:
        callers = cost.stack()[1:2] if cost.leaf.file == STATEMENT_FILE else [cost.leaf]
        if callers and not cost.is_in_query:
            measured[callers[0]] += cost.value
    elapsed: dict[CallSite, float] = defaultdict(float)
    for cost in wall:
        elapsed[cost.leaf] += cost.value
    shares = {site: value / max(value, elapsed[site]) for site, value in measured.items() if value}
    marked = []
    for cost in cpu:
        if not cost.is_in_query and (inside := min(cost.value * shares.get(cost.leaf, 0), measured[cost.leaf])) > 0:
            measured[cost.leaf] -= inside
            marked.append(cost._replace(value=inside, is_in_query=True))
            cost = cost._replace(value=cost.value - inside)
        marked.append(cost)
    return marked


def extrapolated(wall: Sequence[StackCost], calls: int) -> list[StackCost]:
    """Let the calls that have samples stand for those that ended between two samples, if there are enough samples.

    ``wall`` is in nanoseconds per call.
    """
    sampled = [cost for cost in wall if cost.leaf != NOT_SAMPLED]
    if _total(sampled) * calls < _ENOUGH_SAMPLED_NS or _total(wall) - _total(sampled) > _MAX_MISSED_NS:
        return list(wall)
    factor = _total(wall) / _total(sampled)
    return [cost.times(factor) for cost in sampled]


def sampled_sql(wall: Iterable[StackCost]) -> list[StackCost]:
    """Estimate SQL time from wall samples, for calls whose queries were not recorded separately."""
    return [cost._replace(kind=CostKind.SQL) for cost in wall if cost.is_in_query]


def _waiting(wall: Sequence[StackCost], busy: Sequence[StackCost], has_sql: bool) -> list[StackCost]:
    """Return the part of one line's wall time that is neither CPU time nor SQL time, by leaf."""
    busy_in: dict[CallSite, float] = defaultdict(float)
    for cost in busy:
        busy_in[cost.leaf] += cost.value
    wall_in: dict[CallSite, list[StackCost]] = defaultdict(list)
    for cost in wall:
        if not (has_sql and cost.is_in_query):
            wall_in[cost.leaf].append(cost)
    found = [
        cost
        for leaf, costs in wall_in.items()
        for cost in _reduced(costs, _total(costs) - busy_in[leaf], _blocked_rank)
    ]
    return _reduced(found, _total(wall) - _total(busy), rank=_blocked_rank)


def _blocked_rank(cost: StackCost) -> int:
    """Return 0 for the samples of a runnable thread, 2 if the thread is known to have used no CPU time, or else 1."""
    return 0 if cost.reason is WaitReason.CORE else 1 if cost.reason is WaitReason.UNKNOWN else 2


def _reduced(costs: list[StackCost], limit: float, rank: Callable[[StackCost], int]) -> list[StackCost]:
    """Reduce costs to a sum of at most ``limit``. A rank loses time only once all lower ones have none."""
    if _total(costs) <= limit:
        return costs
    by_rank: dict[int, list[StackCost]] = defaultdict(list)
    for cost in costs:
        by_rank[rank(cost)].append(cost)
    kept: list[StackCost] = []
    for key in sorted(by_rank, reverse=True):
        kept += _at_most(by_rank[key], limit)
        limit -= _total(by_rank[key])
    return kept


def _at_most(costs: list[StackCost], limit: float) -> list[StackCost]:
    """Scale costs down so that their sum does not exceed ``limit``. Their samples have the same weight as before."""
    if limit <= 0:
        return []
    total = _total(costs)
    return costs if total <= limit else [cost._replace(value=cost.value * limit / total) for cost in costs]


def _by_line(costs: Iterable[StackCost]) -> dict[CallSite, list[StackCost]]:
    found: dict[CallSite, list[StackCost]] = defaultdict(list)
    for cost in costs:
        found[cost.line].append(cost)
    return found


def _total(costs: Iterable[StackCost]) -> float:
    return sum(cost.value for cost in costs)
