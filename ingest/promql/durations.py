"""Arithmetic on durations, as in ``x[5m * 2]`` and ``x offset max_of(step(), 1m)``."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np

from phlareweb.common.time_units import MS_PER_DAY, MS_PER_SECOND

#: Limit for durations and timestamps. Sums of them must fit 64 bits.
_MAX_YEARS: Final = 10_000
#: Prometheus has durations as 64-bit nanoseconds.
_MAX_DURATION_SECONDS: Final = 2**63 / 1e9
_OPERATIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "+": np.add,
    "-": np.subtract,
    "*": np.multiply,
    "/": np.divide,
    "%": np.fmod,
    "^": np.power,
    "min_of": np.fmin,
    "max_of": np.fmax,
}


@dataclass(frozen=True, slots=True)
class DurationFormula:
    """A duration that depends on the query's step or range."""

    operator: str  #: an arithmetic one, ``min_of`` or ``max_of``; or ``step`` or ``range``, without operands
    operands: tuple[Seconds, ...] = ()


type Seconds = float | DurationFormula
#: Whole milliseconds, unless they are known only when the query is evaluated.
type Duration = int | DurationFormula


def combined(operator: str, left: Seconds, right: Seconds) -> Seconds:
    """Apply an operator at once, if both operands are known. Raises ValueError."""
    if operator in ("/", "%") and right == 0:
        raise ValueError("division by zero in a duration")
    if isinstance(left, DurationFormula) or isinstance(right, DurationFormula):
        return DurationFormula(operator, (left, right))
    with np.errstate(all="ignore"):
        return float(_OPERATIONS[operator](left, right))


def as_duration(seconds: Seconds) -> Duration:
    """Round to whole milliseconds. Raises ValueError."""
    if isinstance(seconds, DurationFormula):
        return seconds
    if abs(seconds) > _MAX_DURATION_SECONDS:
        raise ValueError("the duration is out of range: the limit is 292 years")
    return whole_ms(seconds)


def whole_ms(seconds: float) -> int:
    """Round to whole milliseconds. Raises ValueError."""
    milliseconds = abs(seconds) * MS_PER_SECOND
    if math.isnan(milliseconds) or milliseconds > _MAX_YEARS * 365 * MS_PER_DAY:
        raise ValueError(f"the time is out of range: the limit is {_MAX_YEARS} years")
    return int(math.copysign(math.floor(milliseconds + 0.5), seconds))


def resolved_ms(duration: Duration, step_ms: int, range_ms: int) -> int:
    """Return a duration in a query with this step and range. Raises ValueError."""

    def value_of(seconds: Seconds) -> float:
        if not isinstance(seconds, DurationFormula):
            return seconds
        if not seconds.operands:
            return (step_ms if seconds.operator == "step" else range_ms) / MS_PER_SECOND
        return value_of(combined(seconds.operator, *map(value_of, seconds.operands)))

    return duration if isinstance(duration, int) else whole_ms(value_of(duration))
