"""Splits PromQL into tokens."""

import math
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from ingest.profiles.labels.string_literal import TextSyntaxError, read_string
from ingest.promql.series import QuerySyntaxError
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_SECOND

_TOKEN: Final = re.compile(
    r"""(?P<space> [ \t\r\n]+ | \#[^\r\n]* )
      | (?P<string> ["'`] )
      | (?P<number> \.?[0-9] (?: (?<=[0-9.])[eE][-+][0-9] | [\w.] )* )
      | (?P<name> (?u: [^\W\d] | : ) (?: (?u: [^\W\d] ) | [0-9:.] )* )
      | (?P<symbol> [=!]~ | [=!<>]= | [<>]/ | . )""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_DIGITS: Final = "[0-9](?:_?[0-9])*"
_DECIMAL: Final = re.compile(rf"(?:{_DIGITS}(?:\.(?:{_DIGITS})?)?|\.{_DIGITS})(?:[eE][-+]?{_DIGITS})?")
_OCTAL: Final = re.compile(r"0(?:_?[0-7])+")
_HEXADECIMAL: Final = re.compile(r"0[xX](?:_?[0-9a-fA-F])+")
_UNITS_MS: Final = {
    "y": 365 * MS_PER_DAY,
    "w": 7 * MS_PER_DAY,
    "d": MS_PER_DAY,
    "h": 3600 * MS_PER_SECOND,
    "m": 60 * MS_PER_SECOND,
    "s": MS_PER_SECOND,
    "ms": 1,
}
_DURATION: Final = re.compile("".join(f"(?:([0-9]{{1,18}}){unit})?" for unit in _UNITS_MS))


class Token(NamedTuple):
    kind: str  #: ``name``, ``number``, ``string``, ``symbol`` or ``end``
    value: str  #: the text, or the value of a string
    start: int
    end: int  #: exclusive

    @property
    def keyword(self) -> str:
        """The text in lower case, because keywords are case-insensitive. Empty unless it can be a keyword."""
        return "" if self.kind == "string" or not self.value.isascii() else self.value.lower()


def tokenize(query: str) -> Iterator[Token]:
    """Yield the tokens of a query without its comments, then ``end`` tokens without limit. Raises QuerySyntaxError."""
    at, last_end, is_in_range = 0, 0, False
    while found := _TOKEN.match(query, at):
        kind, value, end = str(found.lastgroup), found[0], found.end()
        if kind == "string":
            try:
                value, end = read_string(query, at, allows_newline=True)
            except TextSyntaxError as error:
                end = len(query) if error.at == at else error.at + 2
                raise QuerySyntaxError(str(error), query, error.at, min(end, len(query))) from None
        elif kind == "name" and is_in_range and value.startswith(":"):  # elsewhere, a metric name can begin like this
            kind, value, end = "symbol", ":", at + 1
        elif kind == "symbol":
            is_in_range = value == "[" or (is_in_range and value != "]")
        if kind != "space":
            yield Token(kind, value, at, end)
            last_end = end
        at = end
    while True:
        yield Token("end", "", last_end, last_end)


def number_of(token: Token) -> float | None:
    """Return the value of a number, or the seconds of a duration. Return None if the token is neither."""
    if token.kind != "number":
        return float(token.keyword) if token.keyword in ("inf", "nan") else None
    with suppress(OverflowError):
        if _OCTAL.fullmatch(token.value):
            return float(int(token.value, 8))
        if _HEXADECIMAL.fullmatch(token.value):
            return float(int(token.value, 16))
    if _DECIMAL.fullmatch(token.value):
        return number if math.isfinite(number := float(token.value)) else None
    if duration := _DURATION.fullmatch(token.value):
        counts = map(int, duration.groups("0"))
        return sum(count * unit_ms for count, unit_ms in zip(counts, _UNITS_MS.values(), strict=True)) / MS_PER_SECOND
    return None
