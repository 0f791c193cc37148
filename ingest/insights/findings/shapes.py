"""Distinguishes a continuing rise in memory from a rise that has ended.

Several models are fitted by least squares to a few dozen memory values, called *levels*. Each model is ``constant +
size * shape + per_core * load``, where ``shape`` is a curve over time, and ``size`` and ``per_core`` are at least 0.

The shape of a leak is flat at first, and then rises in proportion to the time or to the work done. The other shapes are
*bounded*: a step, a ramp that ends in a plateau, and an exponential approach to a limit.
"""

from typing import Final, NamedTuple

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.thresholds import (
    BOUNDED_SHAPE_PENALTY,
    DRIFT_FRACTION,
    JUMP_JITTER_FACTOR,
    MAX_JUMPS,
    MIN_NOISE_FRACTION,
    PLATEAU_FRACTION,
    TIMES_ERROR,
)

#: Durations of the exponential shapes, in time constants. After two time constants, 86 % of the rise is complete.
_TIME_CONSTANTS: Final = (2.0, 3.0, 5.0, 8.0)
#: Parameters of a leak: the constant, the start, the size and the memory per core.
_PARAMETERS: Final = 4


class Rise(NamedTuple):
    """A steady rise in memory that continues to the end of the data."""

    start: int  #: index of the level at which the rise begins
    added: float  #: the size of the rise, excluding jumps and the effect of load
    load_correlation: float  #: 0 if the load is constant or unknown


def ongoing_rise(times: F64, levels: F64, cores: F64 | None) -> Rise | None:
    """Return the continuing rise that best fits the memory values in ``levels``.

    Returns None if the rise is insignificant, or if a bounded shape fits better. ``cores`` is the CPU usage at the same
    times and must be positive. It is None if the load is unknown.
    """
    values = _without_jumps(times, levels)
    load = np.zeros(len(times)) if cores is None else cores - cores.mean()
    leaks = by_time = _rises(times)
    if cores is not None:
        work = np.cumsum(np.append(0, np.diff(times) * (cores[1:] + cores[:-1])))
        leaks = np.concatenate((by_time, _rises(work)))
    errors, sizes = _fit(leaks, values, load)
    best = int(errors.argmin())
    variance = errors[best] / (len(times) - _PARAMETERS) + (MIN_NOISE_FRACTION * levels.mean()) ** 2
    error_without_rise = _fit(np.zeros((1, len(times))), values, load)[0][0]
    if error_without_rise - errors[best] < TIMES_ERROR**2 * variance:
        return None
    margin = BOUNDED_SHAPE_PENALTY * variance + len(times) * (DRIFT_FRACTION * levels.mean()) ** 2
    if _fit(_bounded_shapes(by_time), values, load)[0].min() + margin < errors[best]:
        return None
    correlation = float(np.corrcoef(leaks[best], load)[0, 1]) if np.ptp(load) else 0.0
    return Rise(best % len(by_time), float(sizes[best]), correlation)


def _rises(clock: F64) -> F64:
    """Return one leak shape for each point at which a leak could start.

    A shape is 0 until its start, and then rises to 1 in proportion to ``clock``, which must be ascending.
    """
    shapes: F64 = np.maximum(clock - clock[:-1, None], 0) / (clock[-1] - clock[:-1, None])
    return shapes


def _bounded_shapes(leaks: F64) -> F64:
    """Return the bounded shapes that begin at the same times as the shapes in ``leaks``."""
    starts, ends = np.nonzero((leaks > 0) & (leaks <= 1 - PLATEAU_FRACTION))
    ramps = np.minimum(leaks[starts] / leaks[starts, ends, None], 1)
    return np.concatenate((ramps, *(1 - np.exp(-count * leaks) for count in _TIME_CONSTANTS)))


def _fit(shapes: F64, values: F64, load: F64) -> tuple[F64, F64]:
    """Fit each shape to ``values``. Return the squared error and the ``size`` coefficient of each fit.

    ``load`` must have a mean of 0.
    """
    shapes, values = shapes - shapes.mean(axis=1, keepdims=True), values - values.mean()
    errors, sizes = _fit_alone(shapes, values)
    if not np.ptp(load):
        return errors, sizes
    # A joint regression on shape and load equals a regression on the residuals that remain after the effect of load is
    # removed from the shapes and from the values.
    of_shapes, of_values = shapes @ load / (load @ load), values @ load / (load @ load)
    joint_errors, joint_sizes = _fit_alone(shapes - of_shapes[:, None] * load, values - of_values * load)
    is_valid = of_values >= joint_sizes * of_shapes
    return np.where(is_valid, joint_errors, errors), np.where(is_valid, joint_sizes, sizes)


def _fit_alone(shapes: F64, values: F64) -> tuple[F64, F64]:
    sizes = np.maximum(shapes @ values, 0) / np.maximum(np.square(shapes).sum(axis=1), 1e-12)
    return np.square(values - sizes[:, None] * shapes).sum(axis=1), sizes


def _without_jumps(times: F64, levels: F64) -> F64:
    """Return ``levels`` without its largest upward jumps.

    Each such jump is replaced by the local trend (a Hampel filter on the slopes).
    """
    lengths, changes = np.diff(times), np.diff(levels)
    trend = np.median(sliding_window_view(np.pad(changes / lengths, 3, "reflect"), 7), axis=1)
    excess = changes - trend * lengths
    least = JUMP_JITTER_FACTOR * np.median(np.abs(np.diff(changes)))
    for _ in range(MAX_JUMPS):
        at = int(excess.argmax())
        # The level that contains a jump lies between the old and the new level. A spike has no net effect.
        around = slice(max(at - 1, 0), at + 2)
        if excess[around].sum() > least:
            changes[around] -= excess[around]
        excess[around] = 0
    return np.cumsum(np.append(levels[0], changes))
