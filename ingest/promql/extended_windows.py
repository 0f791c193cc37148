"""The modifiers ``anchored`` and ``smoothed``, which find a series' values at the edges of a window.

An anchored edge has the value of the last sample up to it. A smoothed edge is interpolated between the samples on both
sides. An edge without such a sample within the lookback has the value of the nearest sample in the window.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.promql import window_kernels as kernels
from ingest.promql.range_functions import OF_ONE_RANGE, reduced, windows_of
from ingest.promql.series import F64, I64, Flags, QueryError, Series, Vector
from phlareweb.common.time_units import MS_PER_SECOND

ANCHORED, SMOOTHED = "anchored", "smoothed"
#: The functions that accept a range with each modifier.
FUNCTIONS: Final[Mapping[str, tuple[str, ...]]] = {
    ANCHORED: ("changes", "delta", "increase", "rate", "resets"),
    SMOOTHED: ("delta", "increase", "rate"),
}


def look_ahead_ms(modifier: str, lookback_ms: int) -> int:
    """Return how far after the end of a window its samples can be."""
    return lookback_ms if modifier == SMOOTHED else 0


class ExtendedWindows:
    """The windows of float series, each with the samples beside it."""

    def __init__(self, series: Series, modifier: str, ends_ms: I64, length_ms: int, lookback_ms: int) -> None:
        """``series`` has no staleness markers. Raises QueryError if it has native histograms."""
        if series.histograms is not None:
            raise QueryError(f"the modifier {modifier} is not supported for native histograms")
        ahead_ms = look_ahead_ms(modifier, lookback_ms)
        self._windows = windows = windows_of(series, ends_ms, length_ms, ends_ms)
        extended = windows_of(series, ends_ms + ahead_ms, lookback_ms + length_ms + ahead_ms, ends_ms)
        self._is_smoothed = modifier == SMOOTHED
        self._has_earlier: Flags = extended.low < windows.low
        self._has_later: Flags = extended.high > windows.high

    def of_function(self, name: str) -> Vector:
        """Evaluate one of :data:`FUNCTIONS`."""
        windows = self._windows
        if name in ("changes", "resets"):
            return OF_ONE_RANGE[name](replace(windows, low=windows.low - (self._has_earlier & windows.filled)))
        is_counter, present = name != "delta", windows.filled | (self._has_earlier & self._has_later)
        left, right = self._left(present, is_counter), self._right(present, is_counter)
        growth = right - left + (self._lost_in_resets(left, right) if is_counter else 0)
        return windows.result(growth / (windows.length_ms / MS_PER_SECOND) if name == "rate" else growth, present)

    def at_ends(self) -> Vector:
        """Return the values at the ends of windows that have no length, as an instant selector does."""
        return self._windows.result(self._right(self._has_earlier, False), self._has_earlier)

    def samples(self) -> Series:
        """Return the samples of the first step's windows, between a sample at each edge."""
        windows, present = self._windows, self._windows.filled | self._has_later
        left, right, end_ms = self._left(present, False), self._right(present, False), int(windows.ends_ms[0])
        rows = np.flatnonzero(present[:, 0]).tolist()
        times_ms, values = [np.zeros(0, np.int64)], [np.zeros(0)]
        for row in rows:
            inner = np.arange(windows.low[row, 0], windows.high[row, 0])
            inner = inner[windows.times_ms[inner] < end_ms]
            times_ms.append(np.concatenate(([end_ms - windows.length_ms], windows.times_ms[inner], [end_ms])))
            values.append(np.concatenate((left[row, :1], windows.values[inner], right[row, :1])))
        offsets = np.cumsum(list(map(len, values)))
        return Series([windows.labels[row] for row in rows], offsets, np.concatenate(times_ms), np.concatenate(values))

    def _left(self, present: Flags, is_counter: bool) -> F64:
        windows = self._windows
        starts_ms = windows.ends_ms - windows.length_ms
        return self._edge(present, starts_ms, windows.low - self._has_earlier, windows.low, is_counter)

    def _right(self, present: Flags, is_counter: bool) -> F64:
        windows = self._windows
        earlier = windows.high - (windows.filled | self._has_earlier)
        return self._edge(
            present, windows.ends_ms, earlier, np.where(self._has_later, windows.high, earlier), is_counter
        )

    def _edge(self, present: Flags, edges_ms: I64, earlier: I64, later: I64, is_counter: bool) -> F64:
        """Return the value at an edge. ``earlier`` and ``later`` index the samples beside it, or both the only one."""
        times_ms, values = self._windows.times_ms, self._windows.values
        found = np.zeros(present.shape)
        found[present] = values[earlier[present]]
        if not self._is_smoothed:
            return found
        is_between = present & (earlier < later)
        edges_ms = np.broadcast_to(edges_ms, present.shape)
        is_between[is_between] = times_ms[earlier[is_between]] < edges_ms[is_between]
        first, second = earlier[is_between], later[is_between]
        share = (edges_ms[is_between] - times_ms[first]) / (times_ms[second] - times_ms[first])
        with np.errstate(all="ignore"):
            start = np.where(is_counter & (values[second] < values[first]), 0, values[first])  # a reset starts at 0
            found[is_between] = start + (values[second] - start) * share
        return found

    def _lost_in_resets(self, left: F64, right: F64) -> F64:
        """Return the sum of the values from which a counter has fallen, from the left edge to the right one."""
        windows, values, filled = self._windows, self._windows.values, self._windows.filled
        first, last = right.copy(), right.copy()
        first[filled], last[filled] = values[windows.low[filled]], values[windows.high[filled] - 1]
        previous = np.roll(values, 1)
        inner = replace(windows, values=np.where(values < previous, previous, 0.0), low=windows.low + filled)
        lost: F64 = np.where(first < left, left, 0) + reduced(inner, kernels.SUM) + np.where(right < last, last, 0)
        return lost
