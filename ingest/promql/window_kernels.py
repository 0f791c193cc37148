"""Kernels over windows of samples. A window is an index range in the sample columns.

The same kernels reduce a series' samples over time and a group's members at one step.
"""

from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.jit.decorators import inlined_kernel, kernel
from ingest.profiles.stacks.columns import I64
from phlareweb.common.time_units import MS_PER_SECOND

F64 = NDArray[np.float64]
Flags = NDArray[np.bool_]

SUM: Final = 0
AVG: Final = 1
MIN: Final = 2
MAX: Final = 3
STDVAR: Final = 4
CHANGES: Final = 5
RESETS: Final = 6
MAD: Final = 7
#: The index of the minimum or maximum within the window.
ARGMIN: Final = 8
ARGMAX: Final = 9

#: A series is extrapolated to a window edge if the gap is below this many average sample intervals.
EXTRAPOLATION: Final = 1.1


@kernel
def find_windows(offsets: I64, times: I64, ends: I64, length: int, low: I64, high: I64) -> None:
    """Find each series' samples in ``(end - length, end]`` for each step. ``ends`` must be non-decreasing."""
    for series in range(offsets.shape[0] - 1):
        first = last = offsets[series]
        stop = offsets[series + 1]
        for step in range(ends.shape[0]):
            while last < stop and times[last] <= ends[step]:
                last += 1
            while first < last and times[first] <= ends[step] - length:
                first += 1
            low[series, step], high[series, step] = first, last


@inlined_kernel
def added(value: float, total: float, lost: float) -> tuple[float, float]:
    """One step of Kahan-Neumaier summation. Return the new total and the new compensation term ``lost``."""
    result = total + value
    if np.isinf(result):
        lost = 0.0
    elif abs(total) >= abs(value):
        lost += (total - result) + value
    else:
        lost += (value - result) + total
    return result, lost


@kernel
def _sum(window: F64) -> float:
    total, lost = 0.0, 0.0
    for value in window:
        total, lost = added(value, total, lost)
    return total if np.isinf(total) else total + lost


@kernel
def _mean(window: F64) -> float:
    """Return the sum divided by the count, switching to an incremental mean if the sum would overflow."""
    total, lost, mean = window[0], 0.0, 0.0
    is_carried = False
    for index in range(1, window.shape[0]):
        value, count = window[index], float(index + 1)
        if not is_carried:
            new_total, new_lost = added(value, total, lost)
            if not np.isinf(new_total):
                total, lost = new_total, new_lost
                continue
            is_carried = True
            mean, lost = total / (count - 1.0), lost / (count - 1.0)
        part = (count - 1.0) / count
        mean, lost = added(value / count, part * mean, part * lost)
    if is_carried:
        return mean + lost
    result: float = total / window.shape[0] + lost / window.shape[0]
    return result


@kernel
def _variance(window: F64) -> float:
    count, mean, lost_mean, total, lost = 0.0, 0.0, 0.0, 0.0, 0.0
    for value in window:
        count += 1.0
        change = value - (mean + lost_mean)
        mean, lost_mean = added(change / count, mean, lost_mean)
        total, lost = added(change * (value - (mean + lost_mean)), total, lost)
    return (total + lost) / count


@kernel
def _extreme(window: F64, sign: float) -> int:
    """Return the index that maximizes ``sign * value``. NaN is chosen only if all values are NaN."""
    best = 0
    for index in range(1, window.shape[0]):
        if sign * window[index] > sign * window[best] or np.isnan(window[best]):
            best = index
    return best


@kernel
def _quantile(ordered: F64, part: float) -> float:
    """Return a quantile of sorted values, with linear interpolation."""
    if ordered.shape[0] == 0 or np.isnan(part):
        return np.nan
    if part < 0.0:
        return -np.inf
    if part > 1.0:
        return np.inf
    rank = part * (ordered.shape[0] - 1)
    lower = int(np.floor(rank))
    upper = min(ordered.shape[0] - 1, lower + 1)
    weight = rank - np.floor(rank)
    found: float = ordered[lower] * (1.0 - weight) + ordered[upper] * weight
    return found


@kernel
def _sorted(window: F64) -> F64:
    """Return the values sorted, with NaN first."""
    ordered = np.sort(window)
    missing = 0
    for value in window:
        missing += np.isnan(value)
    return np.roll(ordered, missing)


@kernel
def _median_deviation(window: F64) -> float:
    for value in window:
        if np.isnan(value):
            return np.nan
    middle = _quantile(np.sort(window), 0.5)
    deviation: float = _quantile(np.sort(np.abs(window - middle)), 0.5)
    return deviation


@kernel
def _count_steps(window: F64, only_falls: bool) -> float:
    found = 0.0
    for index in range(1, window.shape[0]):
        before, value = window[index - 1], window[index]
        if value < before or (not only_falls and value != before and not (np.isnan(value) and np.isnan(before))):
            found += 1.0
    return found


@kernel
def reduce_windows(operation: int, values: F64, low: I64, high: I64, result: F64) -> None:
    """Apply ``operation`` to each non-empty window, writing to ``result``."""
    for row in range(low.shape[0]):
        for step in range(low.shape[1]):
            if low[row, step] == high[row, step]:
                continue
            window = values[low[row, step] : high[row, step]]
            if operation == SUM:
                found = _sum(window)
            elif operation == AVG:
                found = _mean(window)
            elif operation == MIN:
                found = window[_extreme(window, -1.0)]
            elif operation == MAX:
                found = window[_extreme(window, 1.0)]
            elif operation == STDVAR:
                found = _variance(window)
            elif operation in (CHANGES, RESETS):
                found = _count_steps(window, operation == RESETS)
            elif operation == MAD:
                found = _median_deviation(window)
            else:
                found = float(_extreme(window, -1.0 if operation == ARGMIN else 1.0))
            result[row, step] = found


@kernel
def sum_rows(values: F64, present: Flags, groups: I64, sums: F64, lost: F64, has_any: Flags) -> None:
    """Add each row of ``values`` to its group's row in ``sums``, skipping the steps where ``present`` is false.

    The output arrays must initially be zero.
    """
    for row in range(values.shape[0]):
        group = groups[row]
        for step in range(values.shape[1]):
            if present[row, step]:
                sums[group, step], lost[group, step] = added(values[row, step], sums[group, step], lost[group, step])
                has_any[group, step] = True
    for group in range(sums.shape[0]):
        for step in range(sums.shape[1]):
            if not np.isinf(sums[group, step]):
                sums[group, step] += lost[group, step]


@kernel
def quantiles(values: F64, low: I64, high: I64, parts: F64, result: F64) -> None:
    """Compute the quantile of each window. ``parts`` has the requested quantile for each step."""
    for row in range(low.shape[0]):
        for step in range(low.shape[1]):
            if low[row, step] < high[row, step]:
                result[row, step] = _quantile(_sorted(values[low[row, step] : high[row, step]]), parts[step])


@kernel
def increases(
    times: I64, values: F64, low: I64, high: I64, ends: I64, length: int, is_counter: bool, result: F64, present: Flags
) -> None:
    """Compute the increase in each window, extrapolated to its edges as in Prometheus.

    ``low`` and ``high`` must be non-decreasing within each series.
    """
    for row in range(low.shape[0]):
        fall, stop = low[row, 0], high[row, -1]  # ``fall`` tracks the next counter reset
        for step in range(low.shape[1]):
            first, last = low[row, step], high[row, step] - 1
            if last <= first:
                continue
            growth = values[last] - values[first]
            if is_counter:
                fall = max(fall, first + 1)
                while fall < stop and not values[fall] < values[fall - 1]:
                    fall += 1
                for index in range(fall, last + 1):
                    if values[index] < values[index - 1]:
                        growth += values[index - 1]
            covered = (times[last] - times[first]) / MS_PER_SECOND
            distance = covered / (last - first)
            before = (times[first] - (ends[step] - length)) / MS_PER_SECOND
            after = (ends[step] - times[last]) / MS_PER_SECOND
            if before >= EXTRAPOLATION * distance:
                before = distance / 2.0
            if is_counter and growth > 0.0 and values[first] >= 0.0:
                before = min(before, covered * (values[first] / growth))  # do not extrapolate below zero
            if after >= EXTRAPOLATION * distance:
                after = distance / 2.0
            result[row, step] = growth * ((covered + before + after) / covered)
            present[row, step] = True


@kernel
def regressions(
    times: I64, values: F64, low: I64, high: I64, origins: I64, slopes: F64, intercepts: F64, present: Flags
) -> None:
    """Fit a least-squares line to each window.

    The intercept is the line's value at the window's time in ``origins``.
    """
    for row in range(low.shape[0]):
        for step in range(low.shape[1]):
            first, stop = low[row, step], high[row, step]
            if stop - first < 2:
                continue
            count = float(stop - first)
            sum_x = lost_x = sum_y = lost_y = sum_xy = lost_xy = sum_xx = lost_xx = 0.0
            is_constant = True
            for index in range(first, stop):
                x, y = (times[index] - origins[row, step]) / MS_PER_SECOND, values[index]
                is_constant &= y == values[first]
                sum_x, lost_x = added(x, sum_x, lost_x)
                sum_y, lost_y = added(y, sum_y, lost_y)
                sum_xy, lost_xy = added(x * y, sum_xy, lost_xy)
                sum_xx, lost_xx = added(x * x, sum_xx, lost_xx)
            present[row, step] = True
            if is_constant:
                is_infinite = np.isinf(values[first])
                slopes[row, step] = np.nan if is_infinite else 0.0
                intercepts[row, step] = np.nan if is_infinite else values[first]
                continue
            sum_x, sum_y, sum_xy, sum_xx = sum_x + lost_x, sum_y + lost_y, sum_xy + lost_xy, sum_xx + lost_xx
            slope = (sum_xy - sum_x * sum_y / count) / (sum_xx - sum_x * sum_x / count)
            slopes[row, step] = slope
            intercepts[row, step] = sum_y / count - slope * sum_x / count


@kernel
def smoothed(values: F64, low: I64, high: I64, factors: F64, trends: F64, result: F64, present: Flags) -> None:
    """Compute the last value of each window after double exponential (Holt-Winters) smoothing."""
    for row in range(low.shape[0]):
        for step in range(low.shape[1]):
            window = values[low[row, step] : high[row, step]]
            if window.shape[0] < 2:
                continue
            before, now, trend = 0.0, window[0], window[1] - window[0]
            for index in range(1, window.shape[0]):
                if index > 1:
                    trend = trends[step] * (now - before) + (1.0 - trends[step]) * trend
                before, now = now, factors[step] * window[index] + (1.0 - factors[step]) * (now + trend)
            result[row, step] = now
            present[row, step] = True


@kernel
def mark_smallest(keys: F64, low: I64, high: I64, counts: I64, selected: Flags) -> None:
    """Mark the ``counts[step]`` members with the smallest keys in each window. NaN sorts last."""
    for row in range(low.shape[0]):
        for step in range(low.shape[1]):
            first, stop = low[row, step], high[row, step]
            order = np.argsort(keys[first:stop], kind="mergesort")
            for place in range(min(counts[step], stop - first)):
                selected[first + order[place]] = True


def warm_up() -> None:
    """Compile every kernel of this file over one window with two samples."""
    offsets, times, ends = np.array([0, 2]), np.array([1, 2]), np.array([3])
    values, scalar = np.array([1.0, 2.0]), np.array([0.5])
    low, high, result, flags = (
        np.zeros((1, 1), np.int64),
        np.full((1, 1), 2),
        np.zeros((1, 1)),
        np.zeros((1, 1), np.bool_),
    )
    find_windows(offsets, times, ends, 9, low.copy(), high.copy())
    reduce_windows(SUM, values, low, high, result)
    sum_rows(result.copy(), flags.copy(), np.zeros(1, np.int64), result, result.copy(), flags)
    quantiles(values, low, high, scalar, result)
    increases(times, values, low, high, ends, 9, True, result, flags)
    regressions(times, values, low, high, low, result, result.copy(), flags)
    smoothed(values, low, high, scalar, scalar, result, flags)
    mark_smallest(values, low, high, np.array([1]), np.zeros(2, np.bool_))
