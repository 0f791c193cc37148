"""Finds the processes of one service that leak memory, and follows a leak across restarts.

A *run* is the part of a process's series between two restarts. A restart is certain if it changes a label, such as the
pod or the session ID. Otherwise the only sign of a restart is a drop in memory, which a garbage collection could also
cause.

Such a drop counts as a restart if profiles are missing at that time, or if it follows more growth than a collector
would allow. Without CPU profiles, slow growth is reported only after 22 hours, to rule out a daily cycle.
"""

import statistics
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.growth import Growth, high_level, lifelong_growth, steady_growth
from ingest.insights.findings.thresholds import (
    BUILD_UP_BYTES,
    BUILD_UP_MS,
    DOWNTIME_INTERVALS,
    DROP_JITTER_FACTOR,
    GROWTH_MINUTES,
    MAX_PROCESS_GAP_MS,
    MIN_BUILD_UP_MS,
    MIN_GROWN_BYTES,
    MIN_GROWTH,
    MIN_LOOP_RUN_MS,
    SLOW_GROWTH_HOURS,
    TREND_ERRORS,
    WARM_UP_BYTES,
)
from ingest.profiles.processes import host_of
from ingest.profiles.stacks.columns import I64, Labels
from ingest.profiles.step_series import StepSeries
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: Like :data:`~ingest.insights.findings.growth.Load`, for the process with the given labels.
ProcessLoad = Callable[[Labels, I64], F64 | None]


@dataclass(frozen=True, slots=True)
class Leak:
    """Steady growth in a running process, or in the runs that preceded it."""

    labels: Labels  #: identifies the process in which ``growth`` was measured
    growth: Growth
    running: StepSeries  #: the whole series of the running process
    earlier: tuple[StepSeries, ...] = ()  #: the runs that leaked until they were restarted, newest first


@dataclass(frozen=True, eq=False)
class _Run:
    series: StepSeries
    follows_drop: bool = False  #: if so, an earlier run has the same labels
    ends_in_drop: bool = False  #: if so, a later run has the same labels
    has_downtime: bool = False  #: whether profiles are missing at the drop that ends the run

    @cached_property
    def gap_ms(self) -> int:
        """The longest gap between points that still counts as normal, within this run or before its successor."""
        return max(MAX_PROCESS_GAP_MS, 2 * min(np.diff(self.series.times_ms[-3:]).tolist(), default=0))

    @cached_property
    def growth(self) -> Growth | None:
        """The growth up to the restart that ended the run, assuming constant load."""
        is_doubtful = self.ends_in_drop and not self.has_downtime
        if self.series.last_ms - self.series.first_ms < (MIN_BUILD_UP_MS if is_doubtful else MIN_LOOP_RUN_MS):
            return None
        found = lifelong_growth(self.series, lambda times_ms: np.ones(len(times_ms)))
        if found is None or not is_doubtful or found.added >= max(found.before, BUILD_UP_BYTES):
            return found
        return found if found.added * found.length_ms >= BUILD_UP_MS * found.before else None


def find_leaks(processes: Sequence[StepSeries], load: ProcessLoad, now_ms: int) -> Iterator[Leak]:
    """Yield a :class:`Leak` for each running process that leaks memory.

    ``processes`` has the memory series, in bytes, of each process of one service.
    """
    runs = [_runs(process) for process in processes]
    by_end = sorted((run for own in runs for run in own), key=lambda run: run.series.last_ms)
    restarts = _Restarts(by_end, np.array([run.series.last_ms for run in by_end]))
    for process, own in zip(processes, runs, strict=True):
        if now_ms - process.last_ms <= own[-1].gap_ms:
            leak = _across_restarts(process, own[-1], restarts, load) or _within(process, processes, load)
            if leak is not None:
                yield leak


@dataclass(frozen=True, slots=True)
class _Restarts:
    """Finds the predecessor of a run: the run that it replaced in a restart."""

    runs: Sequence[_Run]  #: ordered by their end
    ends_ms: I64

    def leaking_predecessors(self, run: _Run) -> list[_Run]:
        """Return the uninterrupted sequence of leaking runs that leads up to ``run``, newest first."""
        found: list[_Run] = []
        while (before := self._predecessor(found[-1] if found else run)) is not None and before.growth is not None:
            found.append(before)
        return found

    def _predecessor(self, run: _Run) -> _Run | None:
        """Return the run that ended closest to the start of ``run``.

        Runs of the same process are preferred, then runs on the same host.
        """
        own = run.series
        # In a rolling restart, the old process ends after the new one has started.
        first, end = self.ends_ms.searchsorted((own.first_ms - run.gap_ms, own.first_ms + MAX_PROCESS_GAP_MS + 1))
        near = [
            earlier_run
            for earlier_run in self.runs[first:end]
            if earlier_run.series.first_ms < own.first_ms
            and earlier_run.series.last_ms
            < own.last_ms - (0 if earlier_run.series.last_ms < own.first_ms else earlier_run.gap_ms)
            and (earlier_run.series.labels == own.labels or not (earlier_run.ends_in_drop or run.follows_drop))
        ]
        host = host_of(own.labels)
        return min(
            near,
            key=lambda candidate: (
                host_of(candidate.series.labels) != host,
                abs(candidate.series.last_ms - own.first_ms),
            ),
            default=None,
        )


def _runs(process: StepSeries) -> list[_Run]:
    """Split a process's memory series into runs, wherever memory drops and stays low."""
    values, times_ms = process.values, process.times_ms
    if len(values) < 4:
        return [_Run(process)]
    # Compare two points on each side, so that a spike does not count as a drop. The point in between may be an average
    # of both runs.
    padded = np.concatenate((values, values[-1:], values[-1:]))
    before, after = np.minimum(padded[:-4], padded[1:-3]), np.maximum(padded[3:-1], padded[4:])
    least = max(MIN_GROWN_BYTES, DROP_JITTER_FACTOR * float(np.median(np.abs(np.diff(values)))))
    is_drop = before - after >= np.maximum(least, MIN_GROWTH * after)
    found, start = [], 0
    # Adjacent positions detect the same drop. A run ends at its last high point, and the next starts at a low one.
    for first, end in np.flatnonzero(np.diff(is_drop, prepend=False, append=False)).reshape(-1, 2).tolist():
        around = values[first + 1 : end + 3]
        fall = int(np.diff(around).argmin())
        margin = (around[fall] - around[fall + 1]) / 8
        high = first + 1 + fall - int(fall > 0 and around[fall - 1] - around[fall] > margin)
        low = first + 2 + fall + int(fall + 2 < len(around) and around[fall + 1] - around[fall + 2] > margin)
        if high > start:
            intervals_ms = np.diff(times_ms[high - 1 : low + 1])
            has_downtime = bool(intervals_ms[1:].max() >= DOWNTIME_INTERVALS * intervals_ms[0])
            found.append(_Run(process.part(start, high + 1), bool(start), True, has_downtime))
            start = low
    return [*found, _Run(process.part(start), bool(start))]


def _across_restarts(process: StepSeries, run: _Run, restarts: _Restarts, load: ProcessLoad) -> Leak | None:
    """Return the leak of the runs before ``run``, unless ``run`` shows that the leak is gone.

    If only one earlier run leaked, the leak is reported only if memory grows again in ``run``. If several consecutive
    runs leaked, the leak is reported until memory stops growing in ``run``.
    """
    earlier = restarts.leaking_predecessors(run)
    if not earlier or (growth := earlier[0].growth) is None:
        return None
    last = earlier[0].series
    # A single run that did not even double may have grown with the load.
    if len(earlier) == 1 and growth.added < growth.before and not lifelong_growth(last, partial(load, last.labels)):
        return None
    slope, error = _recent_trend(run.series)
    half_rate = growth.added / growth.length_ms / 2
    has_stopped = slope + TREND_ERRORS * error < half_rate
    grows_again = slope > max(half_rate + error, TREND_ERRORS * error)
    is_warm = run.series.last_ms - run.series.first_ms >= max(GROWTH_MINUTES * MS_PER_MINUTE, growth.length_ms / 10)
    if has_stopped or not (len(earlier) > 1 or (grows_again and is_warm)):
        return None
    return Leak(last.labels, growth, process, tuple(candidate.series for candidate in earlier))


def _recent_trend(series: StepSeries) -> tuple[float, float]:
    """Return the slope of a series and the slope's standard error, both in bytes per millisecond.

    The first third of the series is ignored.
    """
    warm = series.part(int(series.times_ms.searchsorted((2 * series.first_ms + series.last_ms) // 3)))
    if len(warm.values) < 4:
        return 0.0, np.inf
    times = warm.times_ms - warm.times_ms.mean()
    slope = times @ warm.values / (times @ times)
    residuals = warm.values - warm.values.mean() - slope * times
    return float(slope), float(np.sqrt(residuals @ residuals / (len(times) - 2) / (times @ times)))


def _within(process: StepSeries, processes: Sequence[StepSeries], load: ProcessLoad) -> Leak | None:
    """Return the leak that is visible within the series of ``process``.

    Returns None if there is no steady growth, or if the growth may be a warm-up.
    """
    growth = steady_growth(process, partial(load, process.labels))
    if growth is None:
        return None
    is_from_start = growth.start_ms - process.first_ms < growth.length_ms
    if is_from_start and growth.length_ms < SLOW_GROWTH_HOURS * MS_PER_HOUR and growth.added < WARM_UP_BYTES:
        return None
    # Growing to the level that older processes had is a warm-up too.
    older = [other for other in processes if other.first_ms < process.first_ms - MAX_PROCESS_GAP_MS]
    levels = [high_level(series.values[: series.times_ms.searchsorted(process.first_ms)]) for series in older]
    if is_from_start and levels and growth.after - growth.added / 3 < statistics.median(levels):
        return None
    return Leak(process.labels, growth, process)
