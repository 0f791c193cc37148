"""Parses numbers in local notations, alone or within a string, and detects ambiguous numbers.

``1'000``, ``1 000``, ``1,5`` and ``1.234,5`` each have one meaning. ``1.000`` can mean one or a thousand, so the user
must clarify it. ``written_numbers.js`` implements the same rules for the web UI.
"""

from __future__ import annotations

import re
from decimal import Decimal
from unicodedata import decimal

#: Thousands separators that cannot be decimal marks, including thin and non-breaking spaces.
_GROUP_MARKS = " _'’\u00a0\u2009\u202f"
_NUMBER = re.compile(rf"[0-9](?:[0-9.,{_GROUP_MARKS}]*[0-9])?")
_EXPONENT = re.compile(r"(?<![0-9])[0-9]{1,9}(?:\.[0-9]{1,9})?e[+-]?[0-9]{1,2}(?![0-9])", re.IGNORECASE)
#: Invisible characters that editors and web pages leave around copied text, and that ``str.strip`` does not remove.
_UNSEEN = "\ufeff\u200b\u200e\u200f\u2060"


def _written_with(decimal_mark: str, group_mark: str) -> re.Pattern[str]:
    """Return a regular expression for numbers that use ``decimal_mark`` and the thousands separator ``group_mark``."""
    groups = rf"[1-9][0-9]{{0,2}}(?:(?P<mark>[{group_mark}{_GROUP_MARKS}])[0-9]{{3}}(?:(?P=mark)[0-9]{{3}})*)"
    return re.compile(rf"(?P<whole>[0-9]+|{groups})(?:{re.escape(decimal_mark)}(?P<fraction>[0-9]+))?")


_CONVENTIONS = (_written_with(".", ","), _written_with(",", "."))


def trimmed(text: str) -> str:
    """Strip surrounding white space and invisible characters, such as a byte-order mark."""
    return text.strip().strip(_UNSEEN).strip()


def readings(text: str) -> tuple[str, ...]:
    """Return each possible interpretation of the text, with numbers in normalized form (``64 MiB``, ``1.5h``,
    ``1000``).
    """
    candidates = dict.fromkeys(_read(text, convention) for convention in _CONVENTIONS)
    return tuple(candidate for candidate in candidates if candidate is not None)


def in_plain_digits(text: str) -> tuple[str, ...]:
    """Convert non-ASCII digits to ASCII, and expand exponent notation. The parsers accept neither form."""
    digits = "".join(str(decimal(character)) if character.isdecimal() else character for character in text)
    return (_EXPONENT.sub(lambda found: f"{Decimal(found[0]):f}", digits),)


def _read(text: str, convention: re.Pattern[str]) -> str | None:
    parts, end = [], 0
    for found in _NUMBER.finditer(text):
        number = convention.fullmatch(found[0])
        if number is None:
            return None
        parts += [text[end : found.start()], _plain(number["whole"], number["fraction"] or "")]
        end = found.end()
    return "".join((*parts, text[end:]))


def _plain(whole: str, fraction: str) -> str:
    """Format a number unambiguously.

    A number with exactly three decimals, such as 1.250, could be read as a thousands group, so it gets a fourth
    decimal.
    """
    digits, fraction = re.sub("[^0-9]", "", whole), fraction.rstrip("0")
    if len(fraction) == 3 and len(digits) <= 3 and digits[0] != "0":
        fraction += "0"
    return f"{digits}.{fraction}" if fraction else digits
