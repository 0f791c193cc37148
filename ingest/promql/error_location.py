"""Finds where an invalid query goes wrong, because the parser's errors have no position.

The locator follows the grammar token by token, and passes each complete subexpression to the real parser. The error is
at the first token that does not fit, or in the first subexpression that the parser rejects. The locator never decides
whether a query is valid.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from ingest.promql.series import QuerySyntaxError
from ingest.promql.syntax import AGGREGATIONS, parse

#: Each subexpression is parsed again, so the cost is the length times the depth.
_MAX_CHARS: Final = 10_000
_MAX_DEPTH: Final = 50
_TOKEN: Final = re.compile(
    r"""(?P<space> \s+ | \#[^\n]* )
      | (?P<string> "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*' | `[^`]*` )
      | (?P<unterminated> ["'`].* )
      | (?P<range> \[ [^\[\]]* \] )
      | (?P<number> \.?[0-9] (?:[eE][-+][0-9]|[\w.])* )
      | (?P<name> [a-zA-Z_:][\w:]* )
      | (?P<symbol> [=!]~ | [=!<>]= | . )""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_PRECEDENCE: Final = {
    operator: level
    for level, operators in enumerate(("or", "and unless", "== != < <= > >=", "+ -", "* / % atan2", "^"), 1)
    for operator in operators.split()
}


class ErrorLocation(NamedTuple):
    """An error, and the characters of the query that cause it. The span is empty at the end of the query."""

    start: int
    end: int  #: exclusive
    message: str


class _Token(NamedTuple):
    kind: str
    text: str  #: in lower case, because keywords are case-insensitive
    start: int
    end: int


class _StopError(Exception):
    """Ends the search. ``location`` is None if the query is nested too deeply."""

    def __init__(self, location: ErrorLocation | None) -> None:
        self.location = location


def locate_error(query: str) -> ErrorLocation | None:
    """Return the first error in a query. Return None if there is none, or if the query is too large to search."""
    if len(query) > _MAX_CHARS:
        return None
    try:
        _Locator(query).search()
    except _StopError as stop:
        return stop.location
    return None


class _Locator:
    """A recursive-descent parser that finds the first error in a query."""

    def __init__(self, query: str) -> None:
        self._query, self._index = query, 0
        found = (match for match in _TOKEN.finditer(query) if match.lastgroup != "space")
        self._tokens = [_Token(str(match.lastgroup), match[0].lower(), *match.span()) for match in found]
        end = self._tokens[-1].end if self._tokens else 0
        self._tokens.append(_Token("end", "", end, end))

    def search(self) -> None:
        self._expression(0)
        self._expect_kind("an operator", "end")

    def _expression(self, depth: int, min_precedence: int = 1) -> None:
        if depth > _MAX_DEPTH:
            raise _StopError(None)
        start = self._next.start
        self._operand(depth)
        self._check(start)
        while (precedence := _PRECEDENCE.get(self._next.text, 0)) >= min_precedence:
            self._index += 1
            self._operator_modifiers()
            self._expression(depth + 1, precedence + 1)
            self._check(start)

    def _operand(self, depth: int) -> None:
        while self._accept("+", "-"):
            pass
        if self._accept("("):
            self._expression(depth + 1)
            self._expect(")")
        elif self._next.text == "{":
            self._list("{", self._matcher, "}", "or")
        else:
            token = self._expect_kind("an expression", "name", "number", "string")
            if token.kind == "name":
                self._call_or_selector(token.text in AGGREGATIONS, depth)
        self._selector_modifiers()

    def _call_or_selector(self, is_aggregation: bool, depth: int) -> None:
        is_grouped = is_aggregation and self._labels_after("by", "without")
        if is_grouped or self._next.text == "(":
            self._list("(", lambda: self._expression(depth + 1), ")")
            if is_aggregation and not is_grouped:
                self._labels_after("by", "without")
        elif self._next.text == "{":
            self._list("{", self._matcher, "}", "or")

    def _selector_modifiers(self) -> None:
        while True:
            if self._next.kind == "range":
                self._index += 1
            elif self._next.text == "[":
                raise _StopError(ErrorLocation(self._next.start, self._next.end, 'this "[" has no matching "]"'))
            elif self._accept("@", "offset"):
                self._accept("+", "-")
                if self._accept("start", "end"):
                    self._expect("(")
                    self._expect(")")
                else:
                    self._expect_kind("a duration or timestamp", "number")
            else:
                return

    def _operator_modifiers(self) -> None:
        self._accept("bool")
        self._labels_after("on", "ignoring")
        if self._accept("group_left", "group_right") and self._next.text == "(":
            self._list("(", self._label, ")")
        while self._next.text in ("fill", "fill_left", "fill_right") and self._tokens[self._index + 1].text == "(":
            self._index += 2
            self._accept("+", "-")
            self._expect_kind("a number", "number", "name")
            self._expect(")")

    def _labels_after(self, *keywords: str) -> bool:
        """Consume one of ``keywords`` and the label list that follows. Return whether a keyword was found."""
        found = self._accept(*keywords)
        if found:
            self._list("(", self._label, ")")
        return found

    def _label(self) -> _Token:
        return self._expect_kind("a label name", "name", "string")

    def _matcher(self) -> None:
        if self._label().kind == "string" and self._next.text in (",", "}"):  # a quoted metric name
            return
        self._expect("=", "!=", "=~", "!~")
        self._expect_kind("a quoted label value", "string")

    def _list(self, opening: str, item: Callable[[], object], closing: str, *other_separators: str) -> None:
        self._expect(opening)
        while not self._accept(closing):
            item()
            if self._next.text != closing and not self._accept(",", *other_separators):
                raise self._unexpected(f'"," or "{closing}"')

    def _check(self, start: int) -> None:
        """End the search with an error if the real parser rejects the text from ``start`` to the last
        consumed token.
        """
        end = self._tokens[self._index - 1].end
        try:
            parse(self._query[start:end])
        except QuerySyntaxError as error:
            raise _StopError(ErrorLocation(start, end, str(error.__cause__ or error))) from error

    @property
    def _next(self) -> _Token:
        return self._tokens[self._index]

    def _accept(self, *texts: str) -> bool:
        found = self._next.text in texts
        self._index += found
        return found

    def _expect(self, *texts: str) -> None:
        if not self._accept(*texts):
            raise self._unexpected(" or ".join(f'"{text}"' for text in texts))

    def _expect_kind(self, expected: str, *kinds: str) -> _Token:
        token = self._next
        if token.kind not in kinds:
            raise self._unexpected(expected)
        self._index += 1
        return token

    def _unexpected(self, expected: str) -> _StopError:
        kind, _, start, end = self._next
        if kind == "unterminated":
            return _StopError(ErrorLocation(start, end, "the string has no closing quote"))
        text = self._query[start:end][:40]
        found = "end of query" if kind == "end" else f"string {text}" if kind == "string" else f'"{text}"'
        return _StopError(ErrorLocation(start, end, f"unexpected {found}, expected {expected}"))
