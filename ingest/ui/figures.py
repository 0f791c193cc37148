"""Formats the figures of server-rendered pages. An unknown figure is a dash."""

from datetime import UTC, datetime
from typing import Final

from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind
from phlareweb.common.calls.rows import UNKNOWN
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.text.units import counted, quantity
from phlareweb.common.time_units import MS_PER_MINUTE

#: The smallest number of cores that is displayed.
_MIN_CORES: Final = 0.001
_MINUS: Final = "\N{MINUS SIGN}"
#: The number of minutes from which a unit is used, its length in minutes, and its name.
_AGE_UNITS: Final = ((48 * 60, 24 * 60, "day"), (120, 60, "hour"), (0, 1, "minute"))


def shown_cores(cores: float | None) -> str:
    """Format a number of cores with about three digits, so that columns line up."""
    if cores is None:
        return UNKNOWN
    if cores < _MIN_CORES / 2:
        return f"< {_MIN_CORES}" if cores else "0"
    return f"{cores:.{3 if cores < 0.9995 else 2 if cores < 9.995 else 1 if cores < 99.95 else 0}f}"


def shown_share(part: float | None, whole: float = 1.0) -> str:
    """Format a share as a percentage."""
    if part is None:
        return UNKNOWN
    percent = 100 * part / (whole or 1)
    return "< 0.1 %" if 0 < percent < 0.05 else f"{percent:.1f} %"


def shown_duration(time_ns: float | None) -> str:
    """Format nanoseconds with three digits."""
    return _quantity(time_ns, "nanoseconds")


def shown_bytes(size: float | None) -> str:
    """Format a size with three digits."""
    return _quantity(size, "bytes")


def shown_number(value: float | None) -> str:
    """Format a count or a mean with at least three digits and without an exponent."""
    if value is None:
        return UNKNOWN
    return "< 0.001" if 0 < value < 0.001 else f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def shown_rate(per_second: float | None) -> str:
    """Format a rate in the shortest unit of time in which something happens at least once."""
    if not per_second:
        return shown_number(per_second)
    unit, seconds = ("s", 1) if per_second >= 1 else ("min", 60) if 60 * per_second >= 1 else ("h", 3600)
    return f"{shown_number(per_second * seconds)}/{unit}"


def sign_of(change: float) -> str:
    """Return the sign to put before the size of a change."""
    return _MINUS if change < 0 else "+"


def as_datetime(time_ms: int) -> datetime:
    """Convert Unix milliseconds for the ``date`` filter, which applies the user's time zone."""
    return datetime.fromtimestamp(time_ms / 1000, UTC)


def shown_measure(measure: Measure, value: float | None) -> str:
    """Format the mean of a measure, or a difference of means."""
    match MEASURE_TABLE[measure].kind:
        case MeasureKind.OUTCOME:
            return "0 %" if value == 0 else shown_share(value and min(1.0, value))
        case MeasureKind.COUNT:
            return shown_number(value)
    return shown_duration(value)


def call_figures(summary: CallSummary) -> dict[str, str]:
    """Format the figures of some calls. Every page takes them from here."""
    return {
        "calls": shown_number(summary.calls),
        **{
            info.figure: shown_measure(measure, summary.mean_or_none(measure))
            for measure, info in MEASURE_TABLE.items()
        },
        **{f"p{percent}": shown_duration(summary.histogram.quantile(percent / 100)) for percent in (50, 95, 99)},
    }


def _quantity(value: float | None, unit: str) -> str:
    return UNKNOWN if value is None else quantity(round(value), unit).replace("-", _MINUS) if round(value) else "0"


def shown_age(age_ms: int) -> str:
    """Format an age in whole minutes, hours or days."""
    minutes = max(1, age_ms // MS_PER_MINUTE)
    size, noun = next((size, noun) for least, size, noun in _AGE_UNITS if minutes >= least)
    return counted(minutes // size, noun)
