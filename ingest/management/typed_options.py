"""Options of commands whose refusals say what to write instead."""

from __future__ import annotations

from argparse import ArgumentTypeError

from ingest.text.units import no_count, no_duration, parse_count, parse_duration


def whole_number(text: str) -> int:
    """Return the number that an option has. Raises ArgumentTypeError."""
    count = parse_count(text)
    if count is None:
        raise ArgumentTypeError(no_count(text))
    return count


def hours(text: str) -> float:
    """Return the value of an option in hours. Raises ArgumentTypeError."""
    seconds = parse_duration(f"{text}h")
    if seconds is None:
        raise ArgumentTypeError(no_duration(f"{text}h"))
    return seconds / 3600
