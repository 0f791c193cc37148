"""Numbers as people write them, alone or inside another text. What has one meaning is read, what has two is not.

``1'000``, ``1 000``, ``1,5`` and ``1.234,5`` are one number each. ``1.000`` is a thousand to some and one to others, so
its writer has to say. ``written_numbers.js`` has the same for the pages.
"""

from __future__ import annotations

import re
from decimal import Decimal
from unicodedata import decimal

#: What stands between groups of three digits and is no decimal mark; thin blanks and those that do not break, too.
_GROUP_MARKS = " _'’\u00a0\u2009\u202f"
_NUMBER = re.compile(rf"[0-9](?:[0-9.,{_GROUP_MARKS}]*[0-9])?")
_EXPONENT = re.compile(r"(?<![0-9])[0-9]{1,9}(?:\.[0-9]{1,9})?e[+-]?[0-9]{1,2}(?![0-9])", re.IGNORECASE)
#: What editors and web pages leave around a copied text: marks that nobody sees, which are no white space.
_UNSEEN = "\ufeff\u200b\u200e\u200f\u2060"


def _written_with(decimal_mark: str, group_mark: str) -> re.Pattern[str]:
    """Return the form of a number whose fraction begins with one mark, so that the other one can only divide groups."""
    groups = rf"[1-9][0-9]{{0,2}}(?:(?P<mark>[{group_mark}{_GROUP_MARKS}])[0-9]{{3}}(?:(?P=mark)[0-9]{{3}})*)"
    return re.compile(rf"(?P<whole>[0-9]+|{groups})(?:{re.escape(decimal_mark)}(?P<fraction>[0-9]+))?")


_CONVENTIONS = (_written_with(".", ","), _written_with(",", "."))


def trimmed(text: str) -> str:
    """Return a text without what nobody sees around it: blanks, line ends, a byte-order mark."""
    return text.strip().strip(_UNSEEN).strip()


def readings(text: str) -> tuple[str, ...]:
    """Return the text with its numbers in plain digits, once for each way to read them: 64 MiB, 1.5h, 1000."""
    ways = dict.fromkeys(_read(text, convention) for convention in _CONVENTIONS)
    return tuple(way for way in ways if way is not None)


def in_plain_digits(text: str) -> tuple[str, ...]:
    """Return the text with digits from 0 to 9 for those of other scripts and for exponents, which are not read."""
    digits = "".join(str(decimal(one)) if one.isdecimal() else one for one in text)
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
    """Return a number that has one reading itself: a fourth digit tells a fraction from a group."""
    digits, fraction = re.sub("[^0-9]", "", whole), fraction.rstrip("0")
    if len(fraction) == 3 and len(digits) <= 3 and digits[0] != "0":
        fraction += "0"
    return f"{digits}.{fraction}" if fraction else digits
