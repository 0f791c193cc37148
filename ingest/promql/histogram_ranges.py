"""Range functions, such as ``rate(x[5m])``, over series that contain native histograms."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

import numpy as np

from ingest.metrics.histograms import COUNT, GAUGE, HINT, offsets_of
from ingest.profiles.formats.message_fields import ranges
from ingest.promql import histogram_math as math
from ingest.promql.notes import IGNORED_IN_RANGE, MIXED_SCHEMAS, MIXED_TYPES, NOT_COUNTER, NOT_GAUGE, RECONCILED, Notes
from ingest.promql.range_functions import OF_ONE_RANGE, Windows
from ingest.promql.series import F64, I64, Flags, IndexedHistograms, Vector, check_buckets, some_of
from ingest.promql.window_kernels import EXTRAPOLATION
from phlareweb.common.time_units import MS_PER_SECOND

#: Functions that depend only on timestamps, not on values.
_OF_TIMES: Final = frozenset(
    {"count_over_time", "present_over_time", "ts_of_first_over_time", "ts_of_last_over_time"}
)  # fmt: skip


def of_range(name: str, windows: Windows, notes: Notes) -> Vector:
    """Evaluate a function from :data:`OF_ONE_RANGE`. Most of these functions ignore histograms."""
    if windows.histograms is None or name in _OF_TIMES:
        return OF_ONE_RANGE[name](windows)
    if name in _OF_BOTH:
        return _OF_BOTH[name](_Mixed(windows, windows.histograms, notes), OF_ONE_RANGE[name])
    return OF_ONE_RANGE[name](floats_of(windows, notes))


def floats_of(windows: Windows, notes: Notes) -> Windows:
    """Return the windows without their histograms."""
    if windows.histograms is None:
        return windows
    mixed = _Mixed(windows, windows.histograms, notes)
    notes.inform_of(IGNORED_IN_RANGE, windows.labels, mixed.has_both)
    return mixed.floats


_OfFloats = Callable[[Windows], Vector]


class _Mixed:
    """Windows that may contain both floats and histograms."""

    def __init__(self, windows: Windows, placed: IndexedHistograms, notes: Notes) -> None:
        self._all, self._placed, self._table, self._notes = windows, placed, placed.table, notes
        self._is_histogram = placed.flags
        before = offsets_of(self._is_histogram)
        self._low, self._high = before[windows.low], before[windows.high]  # rows of the table
        self._times_ms = windows.times_ms[self._is_histogram]
        self.floats = Windows(
            windows.labels,
            windows.times_ms[~self._is_histogram],
            windows.values[~self._is_histogram],
            windows.low - self._low,
            windows.high - self._high,
            windows.ends_ms,
            windows.length_ms,
            windows.steps_ms,
        )
        self.has_both = self.floats.filled & (self._high > self._low)

    def first(self, of_floats: _OfFloats) -> Vector:
        return self._apply_to_all(of_floats, self._all.low)

    def last(self, of_floats: _OfFloats) -> Vector:
        return self._apply_to_all(of_floats, self._all.high - 1)

    def _apply_to_all(self, of_floats: _OfFloats, places: I64) -> Vector:
        found = of_floats(self._all)
        return Vector(found.labels, found.values, found.present, self._placed.at(places, found.present))

    def total(self, of_floats: _OfFloats, *, is_mean: bool) -> Vector:
        cells = self._only_histograms(1)
        terms = np.arange(len(self._table))
        sums = math.totals(self._table, terms, self._low[cells], self._high[cells], are_means=is_mean)
        return self._result(of_floats(self.floats).where(~self.has_both), cells, sums, "aggregation")

    def increase(self, of_floats: _OfFloats, *, is_counter: bool, is_rate: bool) -> Vector:
        cells = self._only_histograms(2)
        first, last = self._low[cells], self._high[cells] - 1
        is_gauge = self._table.heads[:, HINT] == GAUGE
        if is_counter:
            gauges = offsets_of(is_gauge)
            self._warn(NOT_COUNTER, cells, gauges[last + 1] > gauges[first])
            sums = self._growth(first, last)
        else:
            self._warn(NOT_GAUGE, cells, ~(is_gauge[first] & is_gauge[last]))
            sums = math.pairwise_sums(self._table, last, first, -1.0)
        factors = self._extrapolation(cells, sums.histograms.heads[:, COUNT] if is_counter else np.zeros(len(first)))
        factors /= self._all.length_ms / MS_PER_SECOND if is_rate else 1
        sums = sums._replace(histograms=math.multiplied(sums.histograms, factors).with_hints(GAUGE))
        return self._result(of_floats(self.floats).where(~self.has_both), cells, sums, "subtraction")

    def _growth(self, first: I64, last: I64) -> math.HistogramSums:
        """Return each counter's increase: the last sample minus the first, plus the value before each reset.

        If a reset directly follows the first sample, the first sample would cancel out of this formula. That sample is
        then omitted altogether, because its bucket layout may be incompatible with the later samples.
        """
        is_reset = np.append(False, math.are_resets(self._table, np.arange(1, len(self._table))))
        resets, before = np.flatnonzero(is_reset), offsets_of(is_reset)
        starts, sizes = before[first + 2], before[last + 1] - before[first + 2]
        bounds = offsets_of(sizes + 2)
        check_buckets(int(bounds[-1]))
        low = bounds[:-1]
        terms, weights = np.empty(bounds[-1], np.int64), np.ones(bounds[-1])
        terms[low], weights[low], terms[low + 1] = first, -1.0, last
        terms[ranges(low + 2, sizes)] = resets[ranges(starts, sizes)] - 1
        return math.add_up(self._table, terms, weights, low + is_reset[first + 1], bounds[1:])

    def _extrapolation(self, cells: Flags, growth: F64) -> F64:
        """Return the factors that extrapolate each increase to the edges of its window, as is done for floats.

        Extrapolation towards the start of a window stops where the counter would have been zero.
        """
        first, last = self._low[cells], self._high[cells] - 1
        ends_ms = np.broadcast_to(self._all.ends_ms, cells.shape)[cells]
        covered = (self._times_ms[last] - self._times_ms[first]) / MS_PER_SECOND
        distance = covered / (last - first)
        gaps = np.array([self._times_ms[first] - (ends_ms - self._all.length_ms), ends_ms - self._times_ms[last]])
        before, after = np.where(gaps / MS_PER_SECOND >= EXTRAPOLATION * distance, distance / 2, gaps / MS_PER_SECOND)
        counts = self._table.heads[first, COUNT]
        before = np.where((growth > 0) & (counts >= 0), np.minimum(before, covered * (counts / growth)), before)
        factors: F64 = (covered + before + after) / covered
        return factors

    def last_step(self, of_floats: _OfFloats, *, is_rate: bool) -> Vector:
        found = of_floats(self._all)
        is_last, is_before = (self._placed.at(self._all.high - back, found.present).flags for back in (1, 2))
        self._notes.warn_of(MIXED_TYPES, found.labels, is_last != is_before)
        cells = is_last & is_before
        last = self._high[cells] - 1
        is_gauge = self._table.heads[:, HINT] == GAUGE
        if is_rate:
            self._warn(NOT_COUNTER, cells, is_gauge[last] | is_gauge[last - 1])
            sums = self._growth(last - 1, last)
            seconds = (self._times_ms[last] - self._times_ms[last - 1]) / MS_PER_SECOND
            sums = sums._replace(histograms=math.divided(sums.histograms, seconds))
        else:
            self._warn(NOT_GAUGE, cells, ~(is_gauge[last] & is_gauge[last - 1]))
            sums = math.pairwise_sums(self._table, last, last - 1, -1.0)
        sums = sums._replace(histograms=sums.histograms.with_hints(GAUGE))
        return self._result(found.where(~(is_last | is_before)), cells, sums, "subtraction")

    def steps(self, _: _OfFloats, *, only_resets: bool) -> Vector:
        """Evaluate ``changes`` or ``resets``. A switch between a float and a histogram counts as a change and as a
        reset.
        """
        windows, is_histogram = self._all, self._is_histogram
        before, after = windows.values[:-1], windows.values[1:]
        is_step = after < before if only_resets else (after != before) & ~(np.isnan(after) & np.isnan(before))
        is_step |= is_histogram[1:] != is_histogram[:-1]
        are_both = is_histogram[1:] & is_histogram[:-1]
        rows = self._placed.rows[1:][are_both]
        if only_resets:
            is_step[are_both] = math.are_resets(self._table, rows)
        else:
            is_step[are_both] = ~math.are_equal(self._table[rows], self._table[rows - 1])
        counted, filled, counts = offsets_of(is_step), windows.filled, np.zeros(windows.low.shape)
        counts[filled] = counted[windows.high[filled] - 1] - counted[windows.low[filled]]
        return windows.result(counts, filled)

    def _only_histograms(self, least: int) -> Flags:
        """Return a mask of the windows that contain only histograms. ``least`` is the minimum number of histograms.

        Adds a warning for windows that contain both histograms and floats.
        """
        self._notes.warn_of(MIXED_TYPES, self._all.labels, self.has_both)
        return (self._high - self._low >= least) & ~self.has_both

    def _warn(self, message: str, cells: Flags, is_meant: Flags) -> None:
        self._notes.warn_of(message, self._all.labels, some_of(cells, is_meant))

    def _result(self, floats: Vector, cells: Flags, sums: math.HistogramSums, operation: str) -> Vector:
        self._warn(MIXED_SCHEMAS, cells, ~sums.is_compatible)
        if sums.is_reconciled.any():
            self._notes.inform(f"{RECONCILED} {operation}")
        return floats.with_histograms(cells, sums.histograms, sums.is_compatible)


_OF_BOTH: Final[Mapping[str, Callable[[_Mixed, _OfFloats], Vector]]] = {
    "avg_over_time": partial(_Mixed.total, is_mean=True),
    "changes": partial(_Mixed.steps, only_resets=False),
    "delta": partial(_Mixed.increase, is_counter=False, is_rate=False),
    "first_over_time": _Mixed.first,
    "idelta": partial(_Mixed.last_step, is_rate=False),
    "increase": partial(_Mixed.increase, is_counter=True, is_rate=False),
    "irate": partial(_Mixed.last_step, is_rate=True),
    "last_over_time": _Mixed.last,
    "rate": partial(_Mixed.increase, is_counter=True, is_rate=True),
    "resets": partial(_Mixed.steps, only_resets=True),
    "sum_over_time": partial(_Mixed.total, is_mean=False),
}
