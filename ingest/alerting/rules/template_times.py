"""Go-compatible formatting and methods for times and durations in templates."""

import re
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Any, Final

#: Maps the elements of Go's reference time to Python formats, longer ones first. All times are in UTC.
_LAYOUT: Final = {
    "January": "{0:%B}", "Jan": "{0:%b}", "Monday": "{0:%A}", "Mon": "{0:%a}", "MST": "UTC", "2006": "{0:%Y}",
    "Z07:00": "Z", "Z0700": "Z", "Z07": "Z", "-07:00": "+00:00", "-0700": "+0000", "-07": "+00",
    "002": "{0:%j}", "01": "{0:%m}", "02": "{0:%d}", "_2": "{0.day:2}", "03": "{0:%I}", "04": "{0:%M}", "05": "{0:%S}",
    "06": "{0:%y}", "15": "{0:%H}", "PM": "{0:%p}", "1": "{0.month}", "2": "{0.day}", "3": "{0:%-I}",
    "4": "{0.minute}", "5": "{0.second}",
}  # fmt: skip
_PART: Final = re.compile("|".join([r"\.(?:0+|9+)(?!\d)", *_LAYOUT]))


def time_text(time: datetime, layout: str = "2006-01-02 15:04:05.999999 -0700 MST") -> str:
    """Format a time with a Go layout string."""

    def put(found: re.Match[str]) -> str:
        if found[0] in _LAYOUT:
            return _LAYOUT[found[0]].format(time)
        fraction = f".{time:%f}000"[: len(found[0])]
        return fraction.rstrip("0").rstrip(".") if found[0].endswith("9") else fraction

    return _PART.sub(put, layout)


def duration_text(duration: timedelta) -> str:
    """Format a duration as Go does, such as ``1h0m2.5s``."""
    sign, micros = "-" * (duration < timedelta()), abs(duration) // timedelta(microseconds=1)
    if 0 < micros < 10**6:
        return f"{sign}{micros}µs" if micros < 1000 else f"{sign}{micros / 1000:g}ms"
    minutes, micros = divmod(micros, 60 * 10**6)
    hours, minutes = divmod(minutes, 60)
    return sign + (f"{hours}h{minutes}m" if hours else f"{minutes}m" if minutes else "") + f"{micros / 1e6:.8g}s"


METHODS: Final[Mapping[tuple[type, str], Callable[..., Any]]] = {
    (datetime, "Add"): lambda time, duration: time + duration,
    (datetime, "Format"): time_text,
    (datetime, "String"): time_text,
    (datetime, "Sub"): lambda time, other: time - other,
    (datetime, "UTC"): lambda time: time,
    (datetime, "Unix"): lambda time: int(time.timestamp()),
    (datetime, "UnixMilli"): lambda time: round(time.timestamp() * 1000),
    (timedelta, "Hours"): lambda duration: duration / timedelta(hours=1),
    (timedelta, "Minutes"): lambda duration: duration / timedelta(minutes=1),
    (timedelta, "Seconds"): timedelta.total_seconds,
    (timedelta, "String"): duration_text,
}
