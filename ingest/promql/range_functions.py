"""Range functions such as ``rate(x[5m])``, which give one result per series and window."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from ingest.promql import window_kernels as kernels
from ingest.promql.batches import cancellable_batches
from ingest.promql.series import F64, I64, Flags, IndexedHistograms, Labels, QueryError, Scalar, Series, Vector
from phlareweb.common.time_units import MS_PER_SECOND

#: A kernel visits about this many samples between two checks for cancellation, which takes a fraction of a second.
_SAMPLES_PER_BATCH: Final = 5_000_000


@dataclass(frozen=True, slots=True)
class Windows:
    """The samples of each series, with the index range of the window at each step."""

    labels: Sequence[Labels]
    times_ms: I64
    values: F64
    low: I64  #: first sample of the window, by series and step
    high: I64  #: end of the window, exclusive
    ends_ms: I64  #: by step
    length_ms: int
    steps_ms: I64  #: evaluation timestamps; ``offset`` or ``@`` makes ``ends_ms`` differ from them
    histograms: IndexedHistograms | None = None  #: the functions in this module require None

    @property
    def filled(self) -> Flags:
        """Return which windows have samples."""
        return self.high > self.low

    def batches(self) -> Iterator[tuple[slice, slice]]:
        """Yield ranges of series and steps for a kernel that visits every sample of every window.

        A batch is either whole series or some steps of one series, so it is contiguous. Raises QueryCancelledError.
        """
        everything = slice(None)
        if len(self.values) * len(self.ends_ms) <= _SAMPLES_PER_BATCH:
            yield everything, everything
            return
        for rows in cancellable_batches(self.high.sum(axis=1) - self.low.sum(axis=1), _SAMPLES_PER_BATCH):
            if rows.stop - rows.start > 1:
                yield rows, everything
            else:
                sizes = self.high[rows.start] - self.low[rows.start]
                yield from ((rows, steps) for steps in cancellable_batches(sizes, _SAMPLES_PER_BATCH))

    def result(self, values: F64, present: Flags) -> Vector:
        """Wrap per-window values in a vector, with the metric names intact."""
        return Vector(self.labels, values, present)


def windows_of(series: Series, ends_ms: I64, length_ms: int, steps_ms: I64) -> Windows:
    """Find the samples of each window. ``ends_ms`` must be non-decreasing."""
    low, high = (np.empty((len(series.labels), len(ends_ms)), np.int64) for _ in range(2))
    kernels.find_windows(series.offsets, series.times_ms, ends_ms, length_ms, low, high)
    return Windows(
        series.labels, series.times_ms, series.values, low, high, ends_ms, length_ms, steps_ms, series.histograms
    )


def reduced(windows: Windows, operation: int) -> F64:
    """Apply a kernel reduction to each window. Empty windows give 0."""
    result = np.zeros(windows.low.shape)
    for rows, steps in windows.batches():
        kernels.reduce_windows(
            operation, windows.values, windows.low[rows, steps], windows.high[rows, steps], result[rows, steps]
        )
    return result


def _reducing(operation: int, then: Callable[[F64], F64] = lambda found: found) -> Callable[[Windows], Vector]:
    return lambda windows: windows.result(then(reduced(windows, operation)), windows.filled)


def _taking(place: Callable[[Windows], I64], *, times: bool = False) -> Callable[[Windows], Vector]:
    """Build a range function that returns the value of one sample from each window.

    If ``times`` is true, the function returns the sample's timestamp in seconds instead.
    """

    def take(windows: Windows) -> Vector:
        filled = windows.filled
        column = windows.times_ms / MS_PER_SECOND if times else windows.values
        values = np.zeros(filled.shape)
        values[filled] = column[place(windows)[filled]]
        return windows.result(values, filled)

    return take


def _increase(*, is_counter: bool, is_rate: bool) -> Callable[[Windows], Vector]:
    def increase(windows: Windows) -> Vector:
        values, present = np.zeros(windows.low.shape), np.zeros(windows.low.shape, np.bool_)
        for rows, steps in windows.batches():
            low, high, ends_ms = windows.low[rows, steps], windows.high[rows, steps], windows.ends_ms[steps]
            kernels.increases(
                windows.times_ms, windows.values, low, high, ends_ms, windows.length_ms, is_counter,
                values[rows, steps], present[rows, steps],
            )  # fmt: skip
        return windows.result(values / (windows.length_ms / MS_PER_SECOND) if is_rate else values, present)

    return increase


def _last_step(*, is_rate: bool) -> Callable[[Windows], Vector]:
    """Build ``irate`` or ``idelta``, which use the last two samples of each window."""

    def step(windows: Windows) -> Vector:
        present = windows.high - windows.low >= 2
        last = windows.high[present] - 1
        growth = windows.values[last] - windows.values[last - 1]
        if is_rate:
            has_fallen = windows.values[last] < windows.values[last - 1]  # counter reset
            growth = np.where(has_fallen, windows.values[last], growth)
            growth = growth / ((windows.times_ms[last] - windows.times_ms[last - 1]) / MS_PER_SECOND)
        values = np.zeros(present.shape)
        values[present] = growth
        return windows.result(values, present)

    return step


def _regression(windows: Windows, origins_ms: I64) -> tuple[F64, F64, Flags]:
    slopes, intercepts = np.zeros(windows.low.shape), np.zeros(windows.low.shape)
    present = np.zeros(windows.low.shape, np.bool_)
    for rows, steps in windows.batches():
        low, high = windows.low[rows, steps], windows.high[rows, steps]
        results = slopes[rows, steps], intercepts[rows, steps], present[rows, steps]
        kernels.regressions(windows.times_ms, windows.values, low, high, origins_ms[rows, steps], *results)
    return slopes, intercepts, present


def _deriv(windows: Windows) -> Vector:
    firsts = np.zeros(windows.low.shape, np.int64)
    firsts[windows.filled] = windows.times_ms[windows.low[windows.filled]]
    slopes, _, present = _regression(windows, firsts)
    return windows.result(slopes, present)


#: Functions that return original samples, and so preserve the metric name.
NAME_PRESERVING: Final = frozenset({"first_over_time", "last_over_time"})
#: Functions whose only argument is a range vector.
OF_ONE_RANGE: Final[Mapping[str, Callable[[Windows], Vector]]] = {
    "avg_over_time": _reducing(kernels.AVG),
    "changes": _reducing(kernels.CHANGES),
    "count_over_time": lambda windows: windows.result((windows.high - windows.low).astype(np.float64), windows.filled),
    "delta": _increase(is_counter=False, is_rate=False),
    "deriv": _deriv,
    "first_over_time": _taking(lambda windows: windows.low),
    "idelta": _last_step(is_rate=False),
    "increase": _increase(is_counter=True, is_rate=False),
    "irate": _last_step(is_rate=True),
    "last_over_time": _taking(lambda windows: windows.high - 1),
    "mad_over_time": _reducing(kernels.MAD),
    "max_over_time": _reducing(kernels.MAX),
    "min_over_time": _reducing(kernels.MIN),
    "present_over_time": lambda windows: windows.result(np.ones(windows.low.shape), windows.filled),
    "rate": _increase(is_counter=True, is_rate=True),
    "resets": _reducing(kernels.RESETS),
    "stddev_over_time": _reducing(kernels.STDVAR, np.sqrt),
    "stdvar_over_time": _reducing(kernels.STDVAR),
    "sum_over_time": _reducing(kernels.SUM),
    "ts_of_first_over_time": _taking(lambda windows: windows.low, times=True),
    "ts_of_last_over_time": _taking(lambda windows: windows.high - 1, times=True),
    "ts_of_max_over_time": _taking(
        lambda windows: windows.low + reduced(windows, kernels.ARGMAX).astype(np.int64), times=True
    ),
    "ts_of_min_over_time": _taking(
        lambda windows: windows.low + reduced(windows, kernels.ARGMIN).astype(np.int64), times=True
    ),
}  # fmt: skip


def quantile_over_time(part: Scalar, windows: Windows) -> Vector:
    """Return the quantile of each window."""
    values = np.zeros(windows.low.shape)
    for rows, steps in windows.batches():
        kernels.quantiles(
            windows.values, windows.low[rows, steps], windows.high[rows, steps], part[steps], values[rows, steps]
        )
    return windows.result(values, windows.filled)


def predict_linear(windows: Windows, seconds: Scalar) -> Vector:
    """Extrapolate each window's linear regression into the future.

    ``seconds`` is the offset from the evaluation time.
    """
    origins = np.broadcast_to(windows.steps_ms, windows.low.shape).astype(np.int64, order="C")
    slopes, intercepts, present = _regression(windows, origins)
    return windows.result(slopes * seconds + intercepts, present)


def double_exponential_smoothing(windows: Windows, factor: Scalar, trend: Scalar) -> Vector:
    """Return the smoothed last value of each window. Raises QueryError unless both factors are between 0 and 1."""
    for name, given in (("smoothing", factor), ("trend", trend)):
        if not ((given >= 0) & (given <= 1)).all():
            raise QueryError(f"invalid {name} factor: it has to be between 0 and 1")
    values, present = np.zeros(windows.low.shape), np.zeros(windows.low.shape, np.bool_)
    for rows, steps in windows.batches():
        low, high = windows.low[rows, steps], windows.high[rows, steps]
        kernels.smoothed(
            windows.values, low, high, factor[steps], trend[steps], values[rows, steps], present[rows, steps]
        )
    return windows.result(values, present)
