"""Parses and formats sizes, durations, counts and times. Input is parsed exactly; output is rounded to three digits.

This is the single grammar for user input in the web UI, URLs, commands and settings. ``time_range.js`` implements the
same grammar for the web UI, and ``tests/js/written_times.json`` tests both implementations. Size suffixes are powers
of 1024. The output of :func:`format_bytes` and :func:`format_duration` parses back to the same number, while
:func:`quantity`, :func:`share` and the ``shown_*`` functions round.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, tzinfo
from decimal import Decimal

from phlareweb.common.text.number_parser import in_plain_digits, readings, trimmed
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_SECOND

_SIZE = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([kmgt]?)(i?)b?", re.IGNORECASE)
_SIZE_POWERS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}
#: Nanoseconds per time unit, for each spelling of the unit.
_UNIT_NS = {
    word: unit_ns
    for words, unit_ns in (
        ("ns nanosecond nanoseconds", 1),
        ("us µs μs microsecond microseconds", 1_000),
        ("ms msec millisecond milliseconds", 1_000_000),
        ("s sec secs second seconds", NS_PER_SECOND),
        ("m min mins minute minutes", 60 * NS_PER_SECOND),
        ("h hr hrs hour hours", 3600 * NS_PER_SECOND),
        ("d day days", NS_PER_DAY),
        ("w week weeks", 7 * NS_PER_DAY),
        ("mon month months", 30 * NS_PER_DAY),
        ("y year years", 365 * NS_PER_DAY),
    )
    for word in words.split()
}
_NUMBER = re.compile(r"[0-9]+(?:\.[0-9]+)?")
_WHOLE = re.compile(r"[+-]?[0-9]+")
_SPAN_PART = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([a-zµμ]+)\s*")
_SPAN = re.compile(rf"(?:{_SPAN_PART.pattern})+")
_FROM_NOW = re.compile(r"(?:now)?\s*([+-])\s*(.+)", re.IGNORECASE)
_AGO = re.compile(r"(.+?)(?:\s*ago)?", re.IGNORECASE)
#: In a timestamp, a capital M means months, as in Grafana and Pyroscope. In a duration it is ambiguous.
_MONTHS = re.compile(r"([0-9] ?)M(?![A-Za-z])")
#: Unix time, with or without separators between groups of three digits.
_EPOCH = re.compile(r"([0-9]+(?:[ _,][0-9]{3})*)(?:\.([0-9]+))?")
#: (maximum digits, exponent) pairs that infer the unit of a Unix time. Multiplying by 10 ** exponent gives nanoseconds.
#: The inference is valid for the years 1973 to 5138.
_EPOCH_DIGITS = ((11, 9), (14, 6), (17, 3), (19, 0))
#: Minimum digits of a Unix time. A shorter number would be a time before 1973, which a user who writes 30 does not
#: mean.
_MIN_DIGITS = 9
_DATE = re.compile(r"([0-9]{4})([0-9]{2})([0-9]{2})")
#: The + of a time zone arrives as a space if it was not escaped in the URL.
_ISO = re.compile(
    r"([0-9]{4})-([0-9]{2})-([0-9]{2})"
    r"(?:[T ]([0-9]{2}):([0-9]{2})(?::([0-9]{2})(?:[.,]([0-9]{1,9}))?)?"
    r"(?:\s*(Z|UTC|GMT)|\s*([+ -])([01][0-9]|2[0-3]):?([0-5][0-9])?)?)?",
    re.IGNORECASE,
)
#: Dates in a local format. They are not accepted, and are matched only to suggest the ISO form.
_OTHER_DATE = re.compile(r"([0-9]{1,4})([./-])([0-9]{1,2})\2([0-9]{1,4})((?:[T ].*)?)")
_MAX_NS = (1 << 63) - 1
_MIN_BARE_SECONDS = 60
#: Maximum length of a timestamp or duration.
_MAX_CHARS = 64
_EPOCH_START = datetime(1970, 1, 1, tzinfo=UTC)

#: How much of the invalid input an error message quotes.
_SHOWN_CHARS = 40

_DURATIONS = ((3600e9, "h"), (60e9, "min"), (1e9, "s"), (1e6, "ms"), (1e3, "µs"), (1, "ns"))
_BYTES = ((2**40, "TiB"), (2**30, "GiB"), (2**20, "MiB"), (2**10, "KiB"), (1, "B"))
_COUNTS = ((1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k"), (1, ""))
_SCALES = {"nanoseconds": _DURATIONS, "bytes": _BYTES}


def parse_count(text: str) -> int | None:
    """Parse an integer. Return None if ``text`` is invalid or ambiguous."""
    plain = _only_reading(text)
    return int(plain) if plain is not None and _WHOLE.fullmatch(plain) else None


def parse_percentage(text: str) -> float | None:
    """Parse a percentage, or return None if ``text`` is invalid.

    Values of 1000 or more are invalid, so the point in ``1.125`` is always a decimal point.
    """
    ways = readings(trimmed(text)) if len(text) <= _MAX_CHARS else ()
    numbers = (float(plain) for plain in ways if _NUMBER.fullmatch(plain))
    return next((points for points in numbers if points < 1000), None)


def parse_price(text: str) -> float | None:
    """Parse an amount of money without a currency symbol. Return None if ``text`` is invalid or ambiguous."""
    plain = _only_reading(text)
    return float(plain) if plain is not None and _NUMBER.fullmatch(plain) else None


def parse_bytes(text: str) -> int | None:
    """Parse a size in bytes. Return None if ``text`` is invalid or ambiguous."""
    match = _SIZE.fullmatch(_only_reading(text) or "")
    if match is None:
        return None
    number, prefix, binary = match.groups()
    if not prefix and (binary or "." in number):
        return None
    return math.floor(Decimal(number) * (1 << 10 * _SIZE_POWERS[prefix.lower()]))


def parse_duration(text: str, *, needs_unit: bool = False) -> float | None:
    """Parse a duration into seconds. Return None if ``text`` is invalid or ambiguous.

    A number without a unit means seconds. If ``needs_unit`` is set, as it is for limits, every number except 0 must
    have a unit.
    """
    plain = _only_reading(text)
    if plain is None or _MONTHS.search(plain):
        return None
    seconds = parse_stored_duration(plain)
    return None if needs_unit and seconds and _NUMBER.fullmatch(plain) else seconds


def parse_period(text: str) -> float | None:
    """Like :func:`parse_duration`, but for periods that are usually hours or days long.

    A number without a unit means seconds. If that number is below 60, it is rejected, because the user probably forgot
    the unit.
    """
    seconds = parse_duration(text)
    return seconds if seconds is not None and seconds >= _MIN_BARE_SECONDS else parse_duration(text, needs_unit=True)


def parse_stored_duration(text: str) -> float | None:
    """Parse a stored duration into seconds, or return None if it is invalid. The decimal mark is always a point."""
    text = text.strip().lower()
    if len(text) > _MAX_CHARS:
        return None
    if _NUMBER.fullmatch(text):
        return float(text)
    span_ns = _span_ns(text)
    return None if span_ns is None else span_ns / NS_PER_SECOND


def parse_time_ns(text: str, now_ns: int, zone: tzinfo = UTC) -> int | None:
    """Parse a time into Unix nanoseconds (from 0 to the largest int64), or return None if ``text`` is invalid.

    ``now``, ``now-1h30m``, ``2h ago`` and ``30 min`` are relative to ``now_ns``, and are clamped at 1970. A date
    without a time zone is in ``zone``. The unit of a Unix time (s, ms, µs or ns) is inferred from its magnitude.
    """
    text = trimmed(text)
    if len(text) > _MAX_CHARS:
        return None
    if text.lower() == "now":
        return now_ns
    timestamp_ns = _epoch_ns(text, zone)
    if timestamp_ns is None:
        timestamp_ns = _iso_ns(text, zone)
    if timestamp_ns is not None:
        return timestamp_ns if 0 <= timestamp_ns <= _MAX_NS else None
    text = _MONTHS.sub(r"\1mon", _only_reading(text) or "")
    offset = _FROM_NOW.fullmatch(text)
    back = _AGO.fullmatch(text)
    span_ns = _span_ns((offset[2] if offset else back[1] if back else "").lower())
    if span_ns is None:
        return None
    return min(max(now_ns + (span_ns if offset and offset[1] == "+" else -span_ns), 0), _MAX_NS)


def no_count(text: str) -> str:
    """Return the error message for input that :func:`parse_count` rejects, including what to write instead."""
    return _rejection(text, "whole number", "digits only, such as 1000", parse_count, readings)


def no_percentage(text: str) -> str:
    """Return the error message for input that :func:`parse_percentage` rejects."""
    return _rejection(text, "percentage", "a number such as 0.5", parse_percentage)


def no_price(text: str) -> str:
    """Return the error message for input that :func:`parse_price` rejects."""
    return _rejection(text, "price", "a number without a currency, such as 0.04", parse_price, readings)


def no_size(text: str) -> str:
    """Return the error message for input that :func:`parse_bytes` rejects."""
    return _rejection(text, "size", "65536, 64KiB or 2GiB", parse_bytes, readings)


def no_duration(text: str) -> str:
    """Return the error message for input that :func:`parse_duration` rejects."""
    plain = _only_reading(text) or ""
    if _NUMBER.fullmatch(plain):
        return f"{plain!r} has no unit: write {plain}s, {plain}m, {plain}h or {plain}d."
    return _rejection(text, "duration", "90s, 30 min or 1h30m", parse_duration, _spans, _months_or_minutes)


def no_time(text: str, zone: tzinfo = UTC) -> str:
    """Return the error message for input that :func:`parse_time_ns` rejects."""
    forms = f"now-1h30m, 2h ago, 2026-01-31 08:00 ({zone} unless it has a zone) or Unix time"
    return _rejection(text, "time", forms, lambda candidate: parse_time_ns(candidate, 0), readings, _days)


def _rejection(
    text: str, what: str, forms: str, parse: Callable[[str], object], *ways: Callable[[str], tuple[str, ...]]
) -> str:
    """Return an error message that says why ``text`` was rejected and what to write instead.

    Each function in ``ways`` proposes corrections of the text. The message suggests the corrections that ``parse``
    accepts. If no correction is accepted, the message lists the valid formats, which are given in ``forms``.
    """
    text = trimmed(text)
    shown = repr(text[:_SHOWN_CHARS])
    for way in (*ways, in_plain_digits) if len(text) <= _MAX_CHARS else ():
        meant = [reading for reading in way(text) if parse(reading) is not None]
        if len(meant) > 1:
            return f"{shown} is ambiguous: write {' or '.join(meant)}."
        if meant:
            return f"{shown} is not a {what}: write {meant[0]}."
    return f"{shown} is not a {what}: write {forms}."


def _only_reading(text: str) -> str | None:
    """Return the text with its numbers normalized, or None if any number is invalid or ambiguous."""
    found = readings(trimmed(text)) if len(text) <= _MAX_CHARS else ()
    return found[0] if len(found) == 1 else None


def _spans(text: str) -> tuple[str, ...]:
    """Return each possible interpretation of a duration. A number without a unit gets the unit ``s``."""
    return tuple(f"{reading}s" if _NUMBER.fullmatch(reading) else reading for reading in readings(text))


def _months_or_minutes(text: str) -> tuple[str, ...]:
    """Return both interpretations of a duration with the unit ``M``: months and minutes."""
    return (_MONTHS.sub(r"\1mon", text), _MONTHS.sub(r"\1m", text)) if _MONTHS.search(text) else ()


def _days(text: str) -> tuple[str, ...]:
    """Convert a date such as 01/02/2027 or 31.1.27 to ISO format. Return one result per possible interpretation."""
    match = _OTHER_DATE.fullmatch(text)
    if match is None:
        return ()
    first, second, third, rest = match[1], match[3], match[4], match[5]
    orders = ((first, second, third),) if len(first) == 4 else ((third, second, first), (third, first, second))
    return tuple(
        dict.fromkeys(
            f"{year if len(year) == 4 else f'20{year}'}-{month:0>2}-{day:0>2}{rest}" for year, month, day in orders
        )
    )


def _span_ns(text: str) -> int | None:
    """Parse a lower-case sequence of numbers with units, such as ``1h30m``, as nanoseconds."""
    if not _SPAN.fullmatch(text):
        return None
    parts = _SPAN_PART.findall(text)
    if any(unit not in _UNIT_NS for _, unit in parts):
        return None
    return int(sum((Decimal(number) * _UNIT_NS[unit] for number, unit in parts), Decimal(0)))


def _epoch_ns(text: str, zone: tzinfo) -> int | None:
    """Parse a Unix time in any unit, or a YYYYMMDD date, as nanoseconds."""
    match = _EPOCH.fullmatch(text)
    if match is None:
        return None
    digits, fraction = re.sub("[ _,]", "", match[1]), match[2] or ""
    date = _DATE.fullmatch(digits)
    if date is not None and not fraction:
        timestamp_ns = _calendar(zone, date[1], date[2], date[3])
        if timestamp_ns is not None:
            return timestamp_ns
    digits = digits.lstrip("0")
    if not digits:
        return 0
    if len(digits) < _MIN_DIGITS:
        return None
    for most, power in _EPOCH_DIGITS:
        if len(digits) <= most:
            return int(digits + fraction[:power].ljust(power, "0"))
    return None


def _iso_ns(text: str, zone: tzinfo) -> int | None:
    match = _ISO.fullmatch(text)
    if match is None:
        return None
    year, month, day, hour, minute, second, fraction, utc, sign, zone_hours, zone_minutes = match.groups(default="")
    timestamp_ns = _calendar(UTC if utc or sign else zone, year, month, day, hour, minute, second)
    if timestamp_ns is None:
        return None
    zone_ns = (int(zone_hours or 0) * 60 + int(zone_minutes or 0)) * _UNIT_NS["m"]
    return timestamp_ns + int(fraction.ljust(9, "0")) + (zone_ns if sign == "-" else -zone_ns)


def _calendar(zone: tzinfo, *parts: str) -> int | None:
    """Convert year, month, day and so on in ``zone`` to Unix nanoseconds. Return None for an invalid date."""
    try:
        timestamp = datetime(*(int(part or 0) for part in parts), tzinfo=zone)  # type: ignore[arg-type, misc]
    except ValueError:
        return None
    return (timestamp - _EPOCH_START) // timedelta(seconds=1) * NS_PER_SECOND


def format_bytes(size: int) -> str:
    """Format ``size`` with the largest unit that divides it evenly. :func:`parse_bytes` accepts the result."""
    for suffix, power in (("TiB", 4), ("GiB", 3), ("MiB", 2), ("KiB", 1)):
        if size and size % 1024**power == 0:
            return f"{size // 1024**power}{suffix}"
    return str(size)


def format_duration(seconds: float) -> str:
    """Format a duration with the largest unit that divides it evenly. :func:`parse_duration` accepts the result."""
    for unit in ("d", "h", "m"):
        size_seconds = _UNIT_NS[unit] // NS_PER_SECOND
        if seconds and seconds % size_seconds == 0:
            return f"{seconds / size_seconds:.12g}{unit}"
    for per_second, unit in ((1, "s"), (1_000, "ms"), (1_000_000, "us")):
        text = f"{seconds * per_second:.12g}{unit}"
        # 1.125s would be ambiguous, so it is written as 1125ms.
        if (seconds == 0 or seconds * per_second >= 1) and parse_duration(text) is not None:
            return text
    return f"{seconds * NS_PER_SECOND:.0f}ns"


def quantity(value: float, unit: str) -> str:
    """Format a value in a pprof ``unit``, as in ``1.25 s`` or ``3.4 MiB``. Unknown units are formatted as counts."""
    scale = _SCALES.get(unit, _COUNTS)
    size, name = next((step for step in scale if abs(value) >= step[0]), scale[-1])
    number = value / size
    # Show all four integer digits, as in "1023 KiB".
    text = f"{number:.0f}" if abs(number) >= 999.5 else f"{number:.3g}"
    return f"{text} {name}".rstrip()


def share(part: float, whole: float) -> str:
    """Format ``part / whole`` as a percentage. The result is 0 % if ``whole`` is 0."""
    fraction = part / whole if whole else 0.0
    return f"{100 * fraction:.3f} %" if 0 < abs(fraction) < 0.001 else f"{100 * fraction:.1f} %"


def counted(count: int, noun: str) -> str:
    """Format a count with its noun, which gets a plural s unless the count is 1."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def elapsed(seconds: int) -> str:
    """Format an age, rounded down, as in ``73 s``, ``12 min`` or ``3 h 5 min``."""
    hours, minutes = divmod(seconds // 60, 60)
    return f"{seconds} s" if seconds < 180 else f"{hours} h {minutes} min" if hours else f"{minutes} min"


def shown_ns(time_ns: int, zone: tzinfo = UTC) -> str:
    """Format Unix nanoseconds as ``YYYY-MM-DD HH:MM:SS`` in ``zone``."""
    return datetime.fromtimestamp(time_ns // 1_000_000_000, zone).strftime("%Y-%m-%d %H:%M:%S")


def format_timestamp(timestamp: datetime, zone: tzinfo = UTC) -> str:
    """Format a datetime as ``YYYY-MM-DD HH:MM:SS`` in ``zone``."""
    return timestamp.astimezone(zone).strftime("%Y-%m-%d %H:%M:%S")
