"""Series selectors, in the syntax of a PromQL vector selector without range and offset.

``process_cpu{service_name="web", region!="eu", pod=~"web-.*", "k8s.node"!~"a|b"}``

* A metric name before the braces, or quoted on its own inside them, matches ``__name__``. ``{}`` selects everything.
* Label names are identifiers or quoted strings. Strings use double quotes, single quotes or (raw) backticks.
* Regular expressions are RE2 and fully anchored, and a dot also matches a newline.
* A missing label counts as empty, so ``x=""`` selects the series without ``x``.

Selectors are untrusted input, so their length, the number of matchers and the cost of regular expressions are
limited, and RE2 matches in linear time. Errors are returned as rejections that give the 1-based position and what was
expected.
"""

import json
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from ingest.profiles.labels.relabel import Labels
from ingest.profiles.labels.string_literal import QUOTES, TextSyntaxError, read_string
from ingest.profiles.reasons import Reason, Rejection
from ingest.scheduling.bounded_cache import bounded_cache
from ingest.text.regex import RegexBudget, compile_regex

MAX_SELECTOR_CHARS = 131_072
MAX_MATCHERS = 64
#: Enough for a Grafana variable with about two thousand pods.
MAX_REGEX_CHARS = 65_536

METRIC_NAME_LABEL = "__name__"

#: Ordered so that no operator comes after its own prefix.
OPERATORS = ("=~", "!~", "!=", "=")

_IDENTIFIER = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
#: A bare word that is not a valid selector is most likely a service name.
_WORD = re.compile(r"[\w./-]+")
_METRIC_NAME = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
_SPACE = re.compile(r"[ \t\r\n]*")
_REGEX_SPECIAL = re.compile(r"[\\.+*?()\[\]{}^$]")


@dataclass(frozen=True, slots=True)
class Matcher:
    """A condition on one label. ``op`` is one of ``=``, ``!=``, ``=~`` and ``!~``.

    Raises ``ValueError`` for an invalid operator or regular expression; :func:`make_matcher` returns a rejection
    instead.
    """

    name: str
    op: str
    value: str
    _test: Callable[[str], bool] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_test", _compile(self.op, self.value))

    def matches(self, value: str) -> bool:
        """Return whether a label value matches. A missing label is passed as an empty string."""
        return self._test(value)

    @property
    def matches_empty(self) -> bool:
        """Return whether this matcher selects series that do not have the label."""
        return self._test("")


def make_matcher(name: str, op: str, value: str, budget: RegexBudget | None = None) -> Matcher | Rejection:
    """Return the matcher, or ``Rejection(bad_selector)`` when its operator or its regular expression is not valid.

    A regular expression that a user wrote needs a ``budget``.
    """
    try:
        if budget:
            charge_matcher(budget, op, value)
        return Matcher(name, op, value)
    except ValueError as error:
        return Rejection(Reason.BAD_SELECTOR, str(error))


def charge_matcher(budget: RegexBudget, op: str, value: str) -> None:
    """Charge the regular expression that a matcher would compile, if any. Raises ``ValueError``."""
    if op in ("=~", "!~") and len(value) <= MAX_REGEX_CHARS and _REGEX_SPECIAL.search(value):
        budget.charge(value)


def none_of(name: str, values: Iterable[str]) -> list[Matcher]:
    """Return matchers that exclude some values of a label: as few as possible, because their number is limited."""
    patterns: list[str] = []
    for value in map(re.escape, sorted(values)):
        if patterns and len(patterns[-1]) + len(value) < MAX_REGEX_CHARS:
            patterns[-1] += f"|{value}"
        else:
            patterns.append(value)
    return [Matcher(name, "!~", pattern) for pattern in patterns]


def select_labels(matchers: Iterable[Matcher], labels: Labels) -> bool:
    """Return whether a series with these labels meets all matchers."""
    values = dict(labels)
    return all(matcher.matches(values.get(matcher.name, "")) for matcher in matchers)


def names_metrics(matchers: Iterable[Matcher]) -> bool:
    """Return whether the matchers select by metric name.

    Deletions and retention rules apply to metrics only if their selector has a metric name. A selector meant for a
    service's profiles therefore does not affect the service's metrics.
    """
    return any(matcher.name == METRIC_NAME_LABEL and matcher.op in ("=", "=~") for matcher in matchers)


def parse_selector(text: str, budget: RegexBudget | None = None) -> tuple[Matcher, ...] | Rejection:
    """Parse a selector into its matchers, in source order, or return ``Rejection(bad_selector)``.

    An empty string is invalid. ``{}`` is valid and has no matchers. The selectors of one request share a ``budget``.
    """
    return _parse(text, budget or RegexBudget())


def parse_trusted_selector(text: str) -> tuple[Matcher, ...] | Rejection:
    """Like :func:`parse_selector`, for a stored selector or an operator's setting, which no budget may invalidate."""
    return _parse(text, None)


def _parse(text: str, budget: RegexBudget | None) -> tuple[Matcher, ...] | Rejection:
    if len(text) > MAX_SELECTOR_CHARS:
        return Rejection(
            Reason.BAD_SELECTOR, f"selector has {len(text)} characters, at most {MAX_SELECTOR_CHARS} are allowed"
        )
    try:
        return _Parser(text, budget).selector()
    except TextSyntaxError as error:
        help_text = f'; for a service write {{service_name="{text.strip()}"}}' if _WORD.fullmatch(text.strip()) else ""
        return Rejection(Reason.BAD_SELECTOR, f"selector, character {error.at + 1}: {error}{help_text}")


def selector_text(matchers: Iterable[Matcher]) -> str:
    """Format matchers as a selector in canonical form, independent of their order."""
    return "{" + ", ".join(sorted(set(map(matcher_text, matchers)))) + "}"


def matcher_text(matcher: Matcher) -> str:
    return f"{quoted_name(matcher.name)}{matcher.op}{json.dumps(matcher.value, ensure_ascii=False)}"


def quoted_name(name: str) -> str:
    """Return a label name as a selector has it: in quotes unless it is an identifier."""
    return name if _IDENTIFIER.fullmatch(name) else json.dumps(name, ensure_ascii=False)


def matchers_to_json(matchers: Sequence[Matcher]) -> str:
    """Serialise matchers as JSON, ``[[name, op, value], ...]``, for messages between processes."""
    return json.dumps([[matcher.name, matcher.op, matcher.value] for matcher in matchers])


@bounded_cache(4 << 20)  # a query decodes its matchers once per block
def matchers_from_json(text: str) -> tuple[Matcher, ...]:
    """Decode the result of :func:`matchers_to_json`. Raises ``ValueError`` for invalid input."""
    rows = json.loads(text)
    if not isinstance(rows, list) or len(rows) > MAX_MATCHERS + 1:
        raise ValueError(f"matchers must be a list of at most {MAX_MATCHERS + 1} entries")
    found: list[Matcher] = []
    for row in rows:
        if not (isinstance(row, list) and len(row) == 3 and all(isinstance(part, str) for part in row)):
            raise ValueError("a matcher must be [name, op, value]")
        found.append(Matcher(*row))
    return tuple(found)


def _compile(op: str, value: str) -> Callable[[str], bool]:
    """Return the predicate for an operator and its operand. Raises ``ValueError`` if either is invalid."""
    if op == "=":
        return value.__eq__
    if op == "!=":
        return value.__ne__
    if op not in OPERATORS:
        raise ValueError(f"operator {op!r} is not one of = != =~ !~")
    matches = _compile_regex(value)
    return matches if op == "=~" else lambda candidate: not matches(candidate)


def _compile_regex(pattern: str) -> Callable[[str], bool]:
    """Return a predicate that matches a whole value. Raises ``ValueError`` if the expression is invalid."""
    if len(pattern) > MAX_REGEX_CHARS:
        raise ValueError(f"regular expression has {len(pattern)} characters, at most {MAX_REGEX_CHARS} are allowed")
    if _REGEX_SPECIAL.search(pattern) is None:
        # Queries built by forms are mostly plain alternatives, for which a set is exact and much faster.
        return frozenset(pattern.split("|")).__contains__
    fullmatch = compile_regex(pattern, dot_matches_newline=True).fullmatch
    return lambda candidate: fullmatch(candidate) is not None


class _Parser:
    """A recursive-descent selector parser. ``at`` is the position of the next character."""

    def __init__(self, text: str, budget: RegexBudget | None) -> None:
        self.text = text
        self.budget = budget
        self.at = 0
        self.matchers: list[Matcher] = []
        self.has_metric_name = False  # set by a bare metric name, after which no matcher may use __name__

    def selector(self) -> tuple[Matcher, ...]:
        """Parse ``[metric name] [{ matcher, ... }]`` up to the end of the text."""
        self._skip_space()
        name = _METRIC_NAME.match(self.text, self.at)
        if name is not None:
            self.at = name.end()
            self.has_metric_name = True
            self.matchers.append(Matcher(METRIC_NAME_LABEL, "=", name.group()))
            self._skip_space()
        if self._peek() == "{":
            self.at += 1
            self._braces()
            self._skip_space()
            expected = "the end"
        else:
            expected = "a metric name or {" if name is None else "{ or the end"
        if self.at < len(self.text) or not (self.matchers or expected == "the end"):
            raise self._expected(expected)
        return tuple(self.matchers)

    def _braces(self) -> None:
        """Parse the matchers that follow an opening brace, up to and including the closing brace."""
        while True:
            self._skip_space()
            if self._peek() == "}":
                self.at += 1
                return
            if len(self.matchers) >= MAX_MATCHERS:
                raise TextSyntaxError(self.at, f"at most {MAX_MATCHERS} matchers are allowed")
            self.matchers.append(self._matcher())
            self._skip_space()
            if self._peek() == ",":
                self.at += 1
            elif self._peek() != "}":
                raise self._expected(", or }")

    def _matcher(self) -> Matcher:
        """Parse ``name op "value"``, or a quoted metric name alone."""
        start = self.at
        quoted = self._peek() in QUOTES
        name = self._string() if quoted else self._label_name()
        if not name:
            raise TextSyntaxError(start, "a label name must not be empty")
        self._skip_space()
        is_metric_name = quoted and self._peek() in (",", "}")
        if self.has_metric_name and (is_metric_name or name == METRIC_NAME_LABEL):
            raise TextSyntaxError(start, "the metric name is given twice")
        if is_metric_name:
            self.has_metric_name = True
            return Matcher(METRIC_NAME_LABEL, "=", name)
        op = next((op for op in OPERATORS if self.text.startswith(op, self.at)), None)
        if op is None:
            raise self._expected("one of = != =~ !~")
        self.at += len(op)
        self._skip_space()
        start = self.at
        if self._peek() not in QUOTES:
            raise self._expected("a quoted string")
        matcher = make_matcher(name, op, self._string(), self.budget)
        if isinstance(matcher, Rejection):
            raise TextSyntaxError(start, matcher.message)
        return matcher

    def _label_name(self) -> str:
        """Parse an identifier."""
        found = _IDENTIFIER.match(self.text, self.at)
        if found is None:
            raise self._expected("a label name or }")
        self.at = found.end()
        return found.group()

    def _string(self) -> str:
        """Parse a string in any of the three quoting styles. The parser must be positioned on the opening quote."""
        value, self.at = read_string(self.text, self.at)
        return value

    def _peek(self) -> str:
        """Return the next character, or an empty string at the end."""
        return self.text[self.at : self.at + 1]

    def _skip_space(self) -> None:
        found = _SPACE.match(self.text, self.at)
        self.at = found.end() if found is not None else self.at

    def _expected(self, what: str) -> TextSyntaxError:
        """Return an "expected ..., found ..." error for the current position."""
        char = self._peek()
        return TextSyntaxError(
            self.at, f"expected {what}, found {char!r}" if char else f"expected {what}, found the end"
        )
