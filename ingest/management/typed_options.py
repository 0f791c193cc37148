"""Argparse option types whose error messages show the expected format."""

from argparse import ArgumentTypeError

from phlareweb.common.text.units import no_count, no_duration, parse_count, parse_duration


def whole_number(text: str) -> int:
    """Parse a count. Raises ``ArgumentTypeError`` if it is invalid."""
    count = parse_count(text)
    if count is None:
        raise ArgumentTypeError(no_count(text))
    return count


def hours(text: str) -> float:
    """Parse a number of hours. Raises ``ArgumentTypeError`` if it is invalid."""
    seconds = parse_duration(f"{text}h")
    if seconds is None:
        raise ArgumentTypeError(no_duration(f"{text}h"))
    return seconds / 3600
