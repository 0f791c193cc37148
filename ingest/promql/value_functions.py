"""Element-wise functions: arithmetic, rounding, trigonometry and date parts."""

from collections.abc import Callable, Mapping
from typing import Final

import numpy as np

from ingest.promql.series import F64, Scalar

_DAYS_A_WEEK: Final = 7
_THURSDAY: Final = 4  #: weekday of the Unix epoch


def _rounded(values: F64, nearest: Scalar) -> F64:
    inverse = 1.0 / nearest
    return np.floor(values * inverse + 0.5) / inverse


def _clamped(values: F64, low: Scalar, high: Scalar) -> F64:
    return np.maximum(low, np.minimum(high, values))


#: Functions that take a vector's values, and sometimes scalar arguments.
OF_VALUES: Final[Mapping[str, Callable[..., F64]]] = {
    "abs": np.abs,
    "acos": np.arccos,
    "acosh": np.arccosh,
    "asin": np.arcsin,
    "asinh": np.arcsinh,
    "atan": np.arctan,
    "atanh": np.arctanh,
    "ceil": np.ceil,
    "clamp": _clamped,
    "clamp_max": np.minimum,
    "clamp_min": np.maximum,
    "cos": np.cos,
    "cosh": np.cosh,
    "deg": np.degrees,
    "exp": np.exp,
    "floor": np.floor,
    "ln": np.log,
    "log10": np.log10,
    "log2": np.log2,
    "rad": np.radians,
    "round": _rounded,
    "sgn": np.sign,
    "sin": np.sin,
    "sinh": np.sinh,
    "sqrt": np.sqrt,
    "tan": np.tan,
    "tanh": np.tanh,
}


def _days(values: F64) -> F64:
    return np.floor(values / 86_400)


def _in(unit: str, since: str) -> Callable[[F64], F64]:
    """Build a function that extracts one field from timestamps, such as the hour of the day.

    The function counts how many whole ``unit`` periods have passed since the start of the enclosing ``since`` period.
    For the hour of the day, ``unit`` is an hour and ``since`` is a day.
    """

    def count(values: F64) -> F64:
        timestamps = values.astype("datetime64[s]")
        counts: F64 = (timestamps.astype(f"datetime64[{unit}]") - timestamps.astype(f"datetime64[{since}]")).astype(
            np.float64
        )
        return counts

    return count


def _days_in_month(values: F64) -> F64:
    month = values.astype("datetime64[s]").astype("datetime64[M]")
    days: F64 = ((month + np.timedelta64(1, "M")).astype("datetime64[D]") - month.astype("datetime64[D]")).astype(
        np.float64
    )
    return days


#: Functions of Unix seconds, in UTC.
OF_TIMES: Final[Mapping[str, Callable[[F64], F64]]] = {
    "day_of_month": lambda values: _in("D", "M")(values) + 1,
    "day_of_week": lambda values: (_days(values) + _THURSDAY) % _DAYS_A_WEEK,
    "day_of_year": lambda values: _in("D", "Y")(values) + 1,
    "days_in_month": _days_in_month,
    "hour": _in("h", "D"),
    "minute": _in("m", "h"),
    "month": lambda values: _in("M", "Y")(values) + 1,
    "year": lambda values: values.astype("datetime64[s]").astype("datetime64[Y]").astype(np.float64) + 1970,
}


def of_time(name: str, values: F64) -> F64:
    """Evaluate the date function ``name`` for each value. Values that are not valid timestamps give NaN."""
    is_time = np.isfinite(values) & (np.abs(values) < 2**40)
    return np.where(is_time, OF_TIMES[name](np.where(is_time, np.floor(values), 0)), np.nan)


def lesser(one: Scalar, other: Scalar) -> Scalar:
    """Return the element-wise minimum. NaN propagates, unless the other value is -Inf."""
    result: Scalar = np.where(np.isneginf(one) | np.isneginf(other), -np.inf, np.minimum(one, other))
    return result


def greater(one: Scalar, other: Scalar) -> Scalar:
    """Return the element-wise maximum. NaN propagates, unless the other value is +Inf."""
    result: Scalar = np.where(np.isposinf(one) | np.isposinf(other), np.inf, np.maximum(one, other))
    return result
