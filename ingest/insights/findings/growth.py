"""Decides whether the memory of one process grows steadily up to its last profile.

The check examines time windows of decreasing length, which all end at the last point of the series. Each window is
divided into two dozen *blocks*, and each block is reduced to one value, its *level*. This removes most of the sawtooth
of garbage collection. :mod:`ingest.insights.findings.shapes` then looks for a rise in the levels.

In isolation, the end of any curve looks like a straight line. A rise therefore counts only if the window also shows how
the rise began, or if the window is the whole series.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.shapes import Rise, ongoing_rise
from ingest.insights.findings.thresholds import (
    GROWTH_MINUTES,
    MAX_LOAD_CORRELATION,
    MAX_RISE_FRACTION,
    MEMORY_WARM_UP_FRACTION,
    MIN_CORES,
    MIN_FAST_GROWTH,
    MIN_FAST_GROWTH_BYTES,
    MIN_GROWN_BYTES,
    MIN_GROWTH,
    MIN_HOURLY_GROWTH,
    MIN_RISE_FRACTION,
    SLOW_GROWTH_HOURS,
)
from ingest.profiles.stacks.columns import I64
from ingest.profiles.step_series import StepSeries
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: Returns the cores that a process used at the given times, or None if its CPU usage is unknown.
Load = Callable[[I64], F64 | None]

_BLOCKS: Final = 24
_MIN_BLOCKS: Final = 6
#: Each window is this fraction of the previous window.
_WINDOW_RATIO: Final = 0.6
#: A series of this duration is long enough to reveal a daily cycle.
_CYCLE_MS: Final = 22 * MS_PER_HOUR


class Growth(NamedTuple):
    """A period of steady memory growth, given by its first and last point. Both values are measured, not fitted."""

    start_ms: int
    end_ms: int
    before: float
    after: float

    @property
    def added(self) -> float:
        """The number of bytes by which memory grew."""
        return self.after - self.before

    @property
    def length_ms(self) -> int:
        """The time between the points."""
        return self.end_ms - self.start_ms


@dataclass(frozen=True)
class _Window:
    """The most recent part of a series, divided into blocks of equal duration. Blocks without points are omitted."""

    series: StepSeries
    bounds: I64  #: index of each block's first point, followed by the number of points in the series

    @property
    def is_whole(self) -> bool:
        return not self.bounds[0]

    @cached_property
    def times_ms(self) -> F64:
        """The mean time of each block."""
        return self.series.first_ms + self.means(self.series.times_ms - self.series.first_ms)

    @cached_property
    def levels(self) -> F64:
        """One value per block: either each block's mean or each block's minimum, whichever gives the smoother curve.

        Means suppress a sawtooth, and minima ignore spikes.
        """
        kinds = self.means(self.series.values), np.minimum.reduceat(self.series.values, self.bounds[:-1])
        return min(kinds, key=lambda levels: float(np.square(np.diff(levels, 2)).sum()))

    def rise(self, cores: F64 | None, first: int = 0) -> Rise | None:
        """Return the ongoing rise in the blocks from index ``first`` onward.

        ``cores`` is the CPU usage at each point of the series.
        """
        load = None if cores is None else self.means(cores)[first:]
        return ongoing_rise(self.times_ms[first:], self.levels[first:], load)

    def growth(self, rise: Rise) -> Growth:
        """Return the measured growth between the first and the last block of ``rise``.

        Each block is represented by the point that is closest to the block's level.
        """
        times_ms, values = self.series.times_ms, self.series.values
        start, end = (
            self.bounds[at] + np.abs(values[self.bounds[at] : self.bounds[at + 1]] - self.levels[at]).argmin()
            for at in (rise.start, len(self.levels) - 1)
        )
        return Growth(int(times_ms[start]), int(times_ms[end]), float(values[start]), float(values[end]))

    def means(self, column: F64 | I64) -> F64:
        """Return the mean of ``column`` within each block. ``column`` has one value per point of the series."""
        means: F64 = np.add.reduceat(column, self.bounds[:-1]) / np.diff(self.bounds)
        return means


def steady_growth(series: StepSeries, load: Load) -> Growth | None:
    """Return the longest steady growth that lasts until the end of ``series``, or None if there is none.

    The callback ``load`` returns the process's CPU usage. It is called only if the memory has grown.
    """
    length_ms, shortest_ms = series.last_ms - series.first_ms, GROWTH_MINUTES * MS_PER_MINUTE
    while length_ms >= shortest_ms:
        found = _growth_in(series, length_ms, load)
        if found is not None and found.length_ms >= shortest_ms:
            return found
        length_ms = int(length_ms * _WINDOW_RATIO)
    return None


def lifelong_growth(series: StepSeries, load: Load) -> Growth | None:
    """Return the steady growth that spans much of ``series``, or None if there is none.

    Unlike :func:`steady_growth`, this function requires no minimum duration.
    """
    return _growth_in(series, series.last_ms - series.first_ms, load)


def high_level(values: F64) -> float:
    """Return the peak of ``values``, ignoring spikes of a single point."""
    return float(np.minimum(values[1:], values[:-1]).max() if len(values) > 1 else values[0])


def _growth_in(series: StepSeries, length_ms: int, load: Load) -> Growth | None:
    """Return the steady growth in the last ``length_ms`` of ``series``."""
    edges_ms = series.last_ms - length_ms + (length_ms + 1) * np.arange(_BLOCKS + 1) // _BLOCKS
    window = _Window(series, np.unique(series.times_ms.searchsorted(edges_ms)))
    if len(window.bounds) <= _MIN_BLOCKS:
        return None
    levels, times_ms = window.levels, window.times_ms
    if levels[-_BLOCKS // 8 :].max() - levels.min() < _least_growth(levels.min(), length_ms):
        return None
    if (cores := load(series.times_ms)) is not None:
        cores = np.maximum(cores, MIN_CORES)
    if (rise := window.rise(cores)) is None:
        return None
    part = (times_ms[-1] - times_ms[rise.start]) / (times_ms[-1] - times_ms[0])
    growth = window.growth(rise)
    least = _least_growth(levels[rise.start], growth.length_ms)
    if not MIN_RISE_FRACTION <= part <= (1 if window.is_whole else MAX_RISE_FRACTION):
        return None
    # The finding quotes the measured growth, which includes jumps and the effect of load.
    if rise.added < max(least, growth.added / 4) or growth.added < least / 2:
        return None
    if length_ms >= _CYCLE_MS and growth.length_ms >= _CYCLE_MS * 2 / 3:
        return growth
    # The series may begin with the start of the process, so the rise must also be visible without the warm-up.
    warm = round(len(levels) * MEMORY_WARM_UP_FRACTION)
    if rise.start < warm:
        later = window.rise(cores, warm)
        if later is None or later.added < (1 - MEMORY_WARM_UP_FRACTION) * _least_growth(levels[warm], growth.length_ms):
            return None
    return growth if _is_new_high(window, rise, min(rise.added, growth.added), cores) else None


def _least_growth(before: float, length_ms: int) -> float:
    if length_ms >= SLOW_GROWTH_HOURS * MS_PER_HOUR:
        return max(MIN_GROWTH * before, MIN_GROWN_BYTES)
    return max(MIN_FAST_GROWTH * before, MIN_FAST_GROWTH_BYTES)


def _is_new_high(window: _Window, rise: Rise, added: float, cores: F64 | None) -> bool:
    """Return whether a rise of ``added`` bytes takes memory to a new high.

    The rise must end clearly above the earlier peak, and must be larger than the load can explain. This excludes steady
    rises that are not leaks: one tooth of a slow sawtooth, a nightly job, or the rising half of a daily cycle.
    """
    series, before = window.series, window.levels[rise.start]
    split = window.bounds[rise.start + 1]
    peak, top = high_level(series.values[:split]), series.values[window.bounds[-3] :].max()
    if cores is None and series.last_ms - series.first_ms < _CYCLE_MS:
        hours = (series.last_ms - series.times_ms[split]) / MS_PER_HOUR
        peak += before * min(1, MIN_HOURLY_GROWTH * hours)
    elif cores is not None and rise.load_correlation > MAX_LOAD_CORRELATION:
        # Memory that follows the load grows at most in proportion to the load.
        earlier, later = (np.quantile(part, 0.9) for part in np.split(cores, [split]))
        if window.levels[-1] < before * later / earlier + added / 8:
            return False
    return bool(top - added / 2 >= peak)
