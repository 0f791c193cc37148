"""Sizes, durations, counts and times: what people write is read exactly, what people read has three digits.

This is the one grammar for all that people write, on pages, in addresses, commands and settings; ``time_range.js`` has
the same for the pages, and ``tests/page/written_times.json`` holds both to it. Suffixes of written sizes count in
powers of 1024. :func:`format_bytes` and :func:`format_duration` are read back to the same number; :func:`quantity`,
:func:`share` and the ``shown_*`` functions round.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from ingest.text.number_parser import in_plain_digits, readings, trimmed
from ingest.time_units import NS_PER_DAY, NS_PER_SECOND

_SIZE = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([kmgt]?)(i?)b?", re.IGNORECASE)
_SIZE_POWERS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}
#: Nanoseconds of each word for a unit of time.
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
#: A capital M is a month where Grafana and Pyroscope write moments. Of a duration nobody can say.
_MONTHS = re.compile(r"([0-9] ?)M(?![A-Za-z])")
#: Unix time, with or without separators between groups of three digits.
_EPOCH = re.compile(r"([0-9]+(?:[ _,][0-9]{3})*)(?:\.([0-9]+))?")
#: Digits of Unix time in each unit, by the most digits before the point that it has from 1973 to 5138.
_EPOCH_DIGITS = ((11, 9), (14, 6), (17, 3), (19, 0))
#: Shorter numbers are before 1973: whoever writes 30 means no day of 1970.
_LEAST_DIGITS = 9
_DATE = re.compile(r"([0-9]{4})([0-9]{2})([0-9]{2})")
#: The plus of a zone reaches a server as a blank where an address did not escape it.
_ISO = re.compile(
    r"([0-9]{4})-([0-9]{2})-([0-9]{2})"
    r"(?:[T ]([0-9]{2}):([0-9]{2})(?::([0-9]{2})(?:[.,]([0-9]{1,9}))?)?"
    r"(?:\s*(?:Z|UTC|GMT)|\s*([+ -])([01][0-9]|2[0-3]):?([0-5][0-9])?)?)?",
    re.IGNORECASE,
)
#: Dates in the order of some country, which no time is read from.
_OTHER_DATE = re.compile(r"([0-9]{1,4})([./-])([0-9]{1,2})\2([0-9]{1,4})((?:[T ].*)?)")
_MAX_NS = (1 << 63) - 1
_LEAST_BARE_SECONDS = 60
#: No moment and no duration is longer.
_MAX_CHARS = 64
_EPOCH_START = datetime(1970, 1, 1, tzinfo=UTC)

#: Characters of what is no time that its refusal repeats.
_SHOWN_CHARS = 40

_DURATIONS = ((3600e9, "h"), (60e9, "min"), (1e9, "s"), (1e6, "ms"), (1e3, "µs"), (1, "ns"))
_BYTES = ((2**40, "TiB"), (2**30, "GiB"), (2**20, "MiB"), (2**10, "KiB"), (1, "B"))
_COUNTS = ((1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k"), (1, ""))
_SCALES = {"nanoseconds": _DURATIONS, "bytes": _BYTES}


def parse_count(text: str) -> int | None:
    """Return the whole number, or None when ``text`` is not one."""
    plain = _only_reading(text)
    return int(plain) if plain is not None and _WHOLE.fullmatch(plain) else None


def parse_percentage(text: str) -> float | None:
    """Return a percentage, or None when ``text`` is not one. A thousand percent are none, so 1.125 has one reading."""
    ways = readings(trimmed(text)) if len(text) <= _MAX_CHARS else ()
    found = (float(plain) for plain in ways if _NUMBER.fullmatch(plain))
    return next((points for points in found if points < 1000), None)


def parse_price(text: str) -> float | None:
    """Return an amount of money without its currency, or None when ``text`` is not one."""
    plain = _only_reading(text)
    return float(plain) if plain is not None and _NUMBER.fullmatch(plain) else None


def parse_bytes(text: str) -> int | None:
    """Return the size in bytes, or None when ``text`` is not one."""
    match = _SIZE.fullmatch(_only_reading(text) or "")
    if match is None:
        return None
    number, prefix, binary = match.groups()
    if not prefix and (binary or "." in number):
        return None
    return math.floor(Decimal(number) * (1 << 10 * _SIZE_POWERS[prefix.lower()]))


def parse_duration(text: str, *, needs_unit: bool = False) -> float | None:
    """Return the duration in seconds, or None when ``text`` is not one. A bare number is seconds, unless it
    ``needs_unit``, as wherever people write the limit of something; 0 needs none.
    """
    plain = _only_reading(text)
    if plain is None or _MONTHS.search(plain):
        return None
    seconds = kept_duration(plain)
    return None if needs_unit and seconds and _NUMBER.fullmatch(plain) else seconds


def parse_period(text: str) -> float | None:
    """Return the same for what people count in hours or days. Programs write seconds without a unit, but less than a
    minute of them is a unit that somebody forgot.
    """
    seconds = parse_duration(text)
    return seconds if seconds is not None and seconds >= _LEAST_BARE_SECONDS else parse_duration(text, needs_unit=True)


def kept_duration(text: str) -> float | None:
    """Return the same for a text that is stored already, whose numbers have a point before the fraction."""
    text = text.strip().lower()
    if len(text) > _MAX_CHARS:
        return None
    if _NUMBER.fullmatch(text):
        return float(text)
    span_ns = _span_ns(text)
    return None if span_ns is None else span_ns / NS_PER_SECOND


def parse_time_ns(text: str, now_ns: int) -> int | None:
    """Return a moment in Unix nanoseconds, from 0 to the largest int64, or None when ``text`` is not one.

    ``now``, ``now-1h30m``, ``2h ago`` and ``30 min`` count from ``now_ns``, a span further back than 1970 being 1970. A
    date without a zone is UTC. The unit of Unix time is told by its size: seconds, ms, µs or ns.
    """
    text = trimmed(text)
    if len(text) > _MAX_CHARS:
        return None
    if text.lower() == "now":
        return now_ns
    timestamp_ns = _epoch_ns(text)
    if timestamp_ns is None:
        timestamp_ns = _iso_ns(text)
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
    """Return the refusal of what :func:`parse_count` does not know, with what to write instead."""
    return _refusal(text, "whole number", "digits only, such as 1000", parse_count, readings)


def no_percentage(text: str) -> str:
    """Return the refusal of what :func:`parse_percentage` does not know."""
    return _refusal(text, "percentage", "a number such as 0.5", parse_percentage)


def no_price(text: str) -> str:
    """Return the refusal of what :func:`parse_price` does not know."""
    return _refusal(text, "price", "a number without a currency, such as 0.04", parse_price, readings)


def no_size(text: str) -> str:
    """Return the refusal of what :func:`parse_bytes` does not know."""
    return _refusal(text, "size", "65536, 64KiB or 2GiB", parse_bytes, readings)


def no_duration(text: str) -> str:
    """Return the refusal of what :func:`parse_duration` does not know."""
    plain = _only_reading(text) or ""
    if _NUMBER.fullmatch(plain):
        return f"{plain!r} has no unit: write {plain}s, {plain}m, {plain}h or {plain}d."
    return _refusal(text, "duration", "90s, 30 min or 1h30m", parse_duration, _spans, _months_or_minutes)


def no_time(text: str) -> str:
    """Return the refusal of what :func:`parse_time_ns` does not know."""
    forms = "now-1h30m, 2h ago, 2026-01-31 08:00 (UTC unless it has a zone) or Unix time"
    return _refusal(text, "time", forms, lambda one: parse_time_ns(one, 0), readings, _days)


def _refusal(
    text: str, what: str, forms: str, parse: Callable[[str], object], *ways: Callable[[str], tuple[str, ...]]
) -> str:
    """Return why a text is refused, and what to write: what it can mean in one of these ways, or which forms there are.

    Only what ``parse`` reads is proposed.
    """
    text = trimmed(text)
    shown = repr(text[:_SHOWN_CHARS])
    for way in (*ways, in_plain_digits) if len(text) <= _MAX_CHARS else ():
        meant = [one for one in way(text) if parse(one) is not None]
        if len(meant) > 1:
            return f"{shown} has two readings: write {' or '.join(meant)}."
        if meant:
            return f"{shown} is not a {what}: write {meant[0]}."
    return f"{shown} is not a {what}: write {forms}."


def _only_reading(text: str) -> str | None:
    """Return a text with its numbers in plain digits, or None where one of them is none or has two readings."""
    found = readings(trimmed(text)) if len(text) <= _MAX_CHARS else ()
    return found[0] if len(found) == 1 else None


def _spans(text: str) -> tuple[str, ...]:
    """Return a duration in each of its readings, with a unit."""
    return tuple(f"{one}s" if _NUMBER.fullmatch(one) else one for one in readings(text))


def _months_or_minutes(text: str) -> tuple[str, ...]:
    """Return a duration in months and in minutes where a capital M leaves it open."""
    return (_MONTHS.sub(r"\1mon", text), _MONTHS.sub(r"\1m", text)) if _MONTHS.search(text) else ()


def _days(text: str) -> tuple[str, ...]:
    """Return a time whose date is written as 01/02/2027 or 31.1.27 in ISO's order, once for each day it can be."""
    found = _OTHER_DATE.fullmatch(text)
    if found is None:
        return ()
    first, second, third, rest = found[1], found[3], found[4], found[5]
    orders = ((first, second, third),) if len(first) == 4 else ((third, second, first), (third, first, second))
    return tuple(
        dict.fromkeys(
            f"{year if len(year) == 4 else f'20{year}'}-{month:0>2}-{day:0>2}{rest}" for year, month, day in orders
        )
    )


def _span_ns(text: str) -> int | None:
    """Return the nanoseconds of numbers with units, in lower case."""
    if not _SPAN.fullmatch(text):
        return None
    parts = _SPAN_PART.findall(text)
    if any(unit not in _UNIT_NS for _, unit in parts):
        return None
    return int(sum((Decimal(number) * _UNIT_NS[unit] for number, unit in parts), Decimal(0)))


def _epoch_ns(text: str) -> int | None:
    """Return the nanoseconds of Unix time in any unit, or of a date as eight digits."""
    match = _EPOCH.fullmatch(text)
    if match is None:
        return None
    digits, fraction = re.sub("[ _,]", "", match[1]), match[2] or ""
    date = _DATE.fullmatch(digits)
    if date is not None and not fraction:
        moment = _calendar(date[1], date[2], date[3])
        if moment is not None:
            return moment
    digits = digits.lstrip("0")
    if not digits:
        return 0
    if len(digits) < _LEAST_DIGITS:
        return None
    for most, power in _EPOCH_DIGITS:
        if len(digits) <= most:
            return int(digits + fraction[:power].ljust(power, "0"))
    return None


def _iso_ns(text: str) -> int | None:
    match = _ISO.fullmatch(text)
    if match is None:
        return None
    year, month, day, hour, minute, second, fraction, sign, zone_hours, zone_minutes = match.groups(default="")
    timestamp_ns = _calendar(year, month, day, hour, minute, second)
    if timestamp_ns is None:
        return None
    zone_ns = (int(zone_hours or 0) * 60 + int(zone_minutes or 0)) * _UNIT_NS["m"]
    return timestamp_ns + int(fraction.ljust(9, "0")) + (zone_ns if sign == "-" else -zone_ns)


def _calendar(*parts: str) -> int | None:
    """Return the nanoseconds of year, month, day and so on in UTC; None for a day that no calendar has."""
    try:
        moment = datetime(*(int(part or 0) for part in parts), tzinfo=UTC)  # type: ignore[arg-type, misc]
    except ValueError:
        return None
    return (moment - _EPOCH_START) // timedelta(seconds=1) * NS_PER_SECOND


def format_bytes(size: int) -> str:
    """Return ``size`` with the largest suffix that divides it, which :func:`parse_bytes` reads back."""
    for suffix, power in (("TiB", 4), ("GiB", 3), ("MiB", 2), ("KiB", 1)):
        if size and size % 1024**power == 0:
            return f"{size // 1024**power}{suffix}"
    return str(size)


def format_duration(seconds: float) -> str:
    """Return ``seconds`` with the largest unit that divides it, which :func:`parse_duration` reads back."""
    for unit in ("d", "h", "m"):
        size_seconds = _UNIT_NS[unit] // NS_PER_SECOND
        if seconds and seconds % size_seconds == 0:
            return f"{seconds / size_seconds:.12g}{unit}"
    for per_second, unit in ((1, "s"), (1_000, "ms"), (1_000_000, "us")):
        text = f"{seconds * per_second:.12g}{unit}"
        # 1.125 s are 1125ms, since a group of three digits has two readings.
        if (seconds == 0 or seconds * per_second >= 1) and parse_duration(text) is not None:
            return text
    return f"{seconds * NS_PER_SECOND:.0f}ns"


def quantity(value: int, unit: str) -> str:
    """Return ``value`` of a pprof ``unit``, such as ``1.25 s`` or ``3.4 MiB``; units without a scale are counts."""
    scale = _SCALES.get(unit, _COUNTS)
    size, name = next((step for step in scale if abs(value) >= step[0]), scale[-1])
    number = value / size
    # Four digits before the point stay, as in "1023 KiB".
    text = f"{number:.0f}" if abs(number) >= 999.5 else f"{number:.3g}"
    return f"{text} {name}".rstrip()


def share(part: int, whole: int) -> str:
    """Return ``part`` of ``whole`` in percent; nothing of nothing is 0 %."""
    fraction = part / whole if whole else 0.0
    return f"{100 * fraction:.3f} %" if 0 < abs(fraction) < 0.001 else f"{100 * fraction:.1f} %"


def counted(count: int, noun: str) -> str:
    """Return a count with its noun, in the singular for one."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def shown_ns(time_ns: int) -> str:
    """Return a time in Unix nanoseconds as people read it, in UTC and to the second."""
    return datetime.fromtimestamp(time_ns // 1_000_000_000, UTC).strftime("%Y-%m-%d %H:%M:%S")


def format_timestamp(moment: datetime) -> str:
    """Return a moment as people read it, in UTC and to the second."""
    return moment.astimezone(UTC).strftime("%Y-%m-%d %H:%M:%S")
