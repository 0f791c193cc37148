"""Splits the measured duration of a call into CPU time, SQL time and other waiting, by line of application code.

The totals of the duration, the SQL time and the CPU time are measured. What they leave is the waiting time. The
wall samples only decide how that is divided among the lines, so the parts always add up to the duration.

Work that runs in parallel breaks that subtraction, because its CPU time and SQL time do not all prolong the call. The
wall samples, which follow the call's critical path, then give each line its duration. What a line has used beyond that
is offset by a negative *overlap* on the same line.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from ingest.insights.line_costs.costs import STATEMENT_FILE, CostKind, StackCost
from ingest.profiles.stacks.call_sites import NO_SITE, CallSite

#: Time for which there is no stack. The profiler uses the same frame.
NOT_SAMPLED: Final = CallSite("[not sampled]", "", 0)
#: A negative remainder: CPU time and SQL time together exceed the duration of the call, or that of a line.
OVERLAP: Final = CallSite("[overlap]", "", 0)
#: If the wall samples exceed the duration by this factor, they count some time twice.
_COUNTED_TWICE: Final = 1.2
#: The standard errors by which wall samples may differ from the duration by chance.
_SAMPLING_ERRORS: Final = 2.5
#: A smaller overlap is taken for a disagreement of the samplers, as a share of the duration.
_MIN_OVERLAP: Final = 0.1
#: The overlap that counts if other threads or processes are known to have worked. It exceeds two wall samples.
_MIN_WORKER_OVERLAP_NS: Final = 125_000_000
#: The frames with which the profiler continues a stack in another thread or process, and that in which a child of
#: ``multiprocessing`` begins. A forked child has its parent's frames below that one.
_WORKER_FRAMES: Final = frozenset({"[worker thread]", "[worker process]", "[native threads]", "BaseProcess._bootstrap"})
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
    busy = [*cpu, *sql]
    budget = duration - _total(busy)
    wall = [cost for cost in wall if (cost.line, cost.leaf) != (NO_SITE, NOT_SAMPLED)]
    if _is_parallel(duration, wall, busy):
        return _split_parallel(duration, _at_most(wall, duration), busy, bool(sql))
    if budget < 0:
        return [*busy, StackCost(NO_SITE, OVERLAP, CostKind.OTHER, budget)]
    busy_at = _by_line(busy)
    waits = {line: _waiting(costs, busy_at[line], bool(sql)) for line, costs in _by_line(wall).items()}
    outside = waits.pop(NO_SITE, [])
    own = [cost for costs in waits.values() for cost in costs]
    if _total(wall) > _COUNTED_TWICE * duration:
        # The framework awaited a thread or a task whose own stack was sampled too.
        outside = _at_most(outside, budget - _total(own))
    waiting = _at_most([*own, *outside], budget)
    return [*busy, *waiting, StackCost(NO_SITE, NOT_SAMPLED, CostKind.OTHER, max(0.0, budget - _total(waiting)))]


def _is_parallel(duration: float, wall: Sequence[StackCost], busy: Sequence[StackCost]) -> bool:
    """Return whether the busy time and the observed waits exceed the duration by more than sampling explains."""
    if not 0 < _total(wall) <= _COUNTED_TWICE * duration:
        return False
    sample, busy_at = max(cost.sample_value for cost in wall), _by_line(busy)

    def error(busy_time: float) -> float:
        return _SAMPLING_ERRORS * math.sqrt((busy_time + sample) * sample)

    observed = 0.0
    for line, costs in _by_line(_at_most(list(wall), duration)).items():
        busy_time = _total(busy_at[line])
        if (wait := _total(costs) - busy_time) > error(busy_time):
            observed += wait
    surplus = _total(busy) + observed - duration
    if surplus > max(_MIN_OVERLAP * duration, error(min(_total(busy), duration))):
        return True
    # That bound grows with the busy time, and would let a long computation erase a shorter wait.
    return surplus > _MIN_WORKER_OVERLAP_NS and _busy_in_workers(wall, busy) > _MIN_WORKER_OVERLAP_NS


def _busy_in_workers(wall: Sequence[StackCost], busy: Sequence[StackCost]) -> float:
    """Return the busy time of the lines that ran in another thread or process than the call itself.

    Their stacks have a worker's frame. If the profiler cannot follow the worker, they begin in another function, or
    in the ``<module>`` of another script.
    """
    own_roots = {(frame.function, frame.file) for cost in wall for frame in cost.stack()[-1:]}

    def is_in_worker(cost: StackCost) -> bool:
        stack = cost.stack()
        has_other_root = any(frame.file and (frame.function, frame.file) not in own_roots for frame in stack[-1:])
        return has_other_root or any(frame.function in _WORKER_FRAMES for frame in stack)

    lines = {cost.line for cost in (*wall, *busy) if is_in_worker(cost)}
    return _total(cost for cost in busy if cost.line in lines)


def _split_parallel(
    duration: float, wall: Sequence[StackCost], busy: Sequence[StackCost], has_sql: bool
) -> list[StackCost]:
    """Return costs in which no line loses waiting time to the work of another. ``wall`` is at most ``duration``."""
    wall_at, busy_at = _by_line(wall), _by_line(busy)
    waiting = [cost for line, costs in wall_at.items() for cost in _waiting(costs, busy_at[line], has_sql)]
    surplus = _total(busy) + _total(waiting) - duration
    excess = [
        StackCost(line, OVERLAP, CostKind.OTHER, value)
        for line, costs in busy_at.items()
        if (value := _total(costs) - _total(wall_at[line])) > 0
    ]
    overlap = [cost.times(-1) for cost in _at_most(excess, surplus)]
    return [*busy, *waiting, *overlap, StackCost(NO_SITE, NOT_SAMPLED, CostKind.OTHER, max(0.0, -surplus))]


def scaled_to(duration: float, wall: Sequence[StackCost], max_sample: float) -> list[StackCost]:
    """Scale wall samples to the measured duration, if sampling error explains the difference.

    ``max_sample`` is the most that one sample stands for. What the profiler has marked as unseen is not scaled.
    """
    sampled, unseen = (
        [cost for cost in wall if (cost.leaf == NOT_SAMPLED) is is_unseen] for is_unseen in (False, True)
    )
    seen, total = duration - _total(unseen), _total(sampled)
    if not total or (seen - total) ** 2 > _SAMPLING_ERRORS**2 * seen * max_sample:
        return list(wall)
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
    left: dict[CallSite, float] = defaultdict(float)
    for cost in busy:
        left[cost.leaf] += cost.value
    found = []
    for cost in wall:
        if not (has_sql and cost.is_in_query):
            used = min(cost.value, left[cost.leaf])
            left[cost.leaf] -= used
            found.append(cost._replace(value=cost.value - used))
    return _at_most(found, _total(wall) - _total(busy))


def _at_most(costs: list[StackCost], limit: float) -> list[StackCost]:
    """Scale costs down so that their sum does not exceed ``limit``."""
    if limit <= 0:
        return []
    total = _total(costs)
    return costs if total <= limit else [cost.times(limit / total) for cost in costs]


def _by_line(costs: Iterable[StackCost]) -> dict[CallSite, list[StackCost]]:
    found: dict[CallSite, list[StackCost]] = defaultdict(list)
    for cost in costs:
        found[cost.line].append(cost)
    return found


def _total(costs: Iterable[StackCost]) -> float:
    return sum(cost.value for cost in costs)
