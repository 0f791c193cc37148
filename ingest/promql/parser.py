"""Parses PromQL and checks its types, in one pass over the text.

The package promql-parser holds the GIL while it compiles each pattern with a second regex engine, takes quadratic time
in the depth, and gives no error positions.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from ingest.profiles.labels.selector import MAX_MATCHERS, METRIC_NAME_LABEL, OPERATORS, Matcher, make_matcher
from ingest.profiles.reasons import Rejection
from ingest.promql.durations import Duration, DurationFormula, Seconds, as_duration, combined, whole_ms
from ingest.promql.nodes import (
    Aggregation,
    BinaryOperation,
    Call,
    Expression,
    FixedTime,
    Matching,
    MatrixSelector,
    Negation,
    NumberLiteral,
    Parentheses,
    Signature,
    StringLiteral,
    Subquery,
    ValueType,
    VectorSelector,
    type_of,
)
from ingest.promql.series import QuerySyntaxError
from ingest.promql.signatures import AGGREGATIONS, FUNCTIONS
from ingest.promql.syntax import bare
from ingest.promql.tokens import Token, number_of, tokenize
from ingest.scheduling.cancellation import check_wanted
from ingest.text.regex import RegexBudget

#: Large enough for several regular expressions of the maximum length.
MAX_CHARS: Final = 262_144
#: This and the next limit keep the parser and the evaluator, which are recursive, below Python's recursion limit.
MAX_OPERATORS: Final = 250
MAX_NESTED_CALLS: Final = 50
MAX_TOTAL_MATCHERS: Final = 250
#: Limit for the arguments of a call, and for a list of label names. Each can cost time per series.
MAX_LIST_ITEMS: Final = 1000

_SET_OPERATORS: Final = ("and", "or", "unless")
_COMPARISONS: Final = ("==", "!=", "<", "<=", ">", ">=")
_PRODUCTS: Final = ("*", "/", "%", "atan2", "bitand", "bitor", "bitxor")
_LEVELS: Final = (("or",), ("and", "unless"), (*_COMPARISONS, "</", ">/"), ("+", "-"), _PRODUCTS, ("^",))
_DURATION_OPERATORS: Final = ("+", "-", "*", "/", "%", "^")
_PRECEDENCE: Final = {operator: level for level, operators in enumerate(_LEVELS, 1) for operator in operators}
#: The keywords that cannot be metric names.
_RESERVED: Final = frozenset({"atan2", "bool", "group_left", "group_right", "ignoring", "on"})
_OPERAND_TYPES: Final = (ValueType.SCALAR, ValueType.VECTOR)


def parse(query: str, budget: RegexBudget | None = None) -> Expression:
    """Parse a query. The queries of one request share a ``budget``. Raises QuerySyntaxError and QueryCancelledError."""
    if len(query) > MAX_CHARS:
        raise QuerySyntaxError(f"the query has more than {MAX_CHARS} characters", query, MAX_CHARS, len(query))
    return _Parser(query, budget or RegexBudget()).query()


class _Parser:
    """A recursive-descent parser with precedence climbing."""

    def __init__(self, query: str, budget: RegexBudget) -> None:
        self._query, self._budget = query, budget
        self._tokens = tokenize(query)
        self._next = next(self._tokens)
        self._after_next: Token | None = None
        self._end = 0  #: of the last token that was consumed
        self._counts = Counter[str]()
        self._open_calls = 0

    def query(self) -> Expression:
        check_wanted()
        expression = self._expression()
        if self._next.kind != "end":
            raise self._unexpected("an operator")
        return expression

    # -------------------------------------------------------------------------------------------------- operators

    def _expression(self, min_precedence: int = 1) -> Expression:
        start = self._next.start
        left = self._suffixes(self._operand(), start)
        while (precedence := _PRECEDENCE.get(self._next.keyword, 0)) >= min_precedence:
            self._count_operator()
            operator = self._advance().keyword
            returns_bool = bool(self._accept("bool"))
            matching = self._matching()
            right = self._expression(precedence if operator == "^" else precedence + 1)  # ^ is right-associative
            types = {type_of(left), type_of(right)}
            value_type = ValueType.VECTOR if ValueType.VECTOR in types else ValueType.SCALAR
            left = BinaryOperation(operator, left, right, matching, returns_bool, value_type)
            if problem := _operation_problem(left, types):
                raise self._error(problem, start)
        return left

    def _operand(self) -> Expression:
        token = self._next
        if token.keyword in ("+", "-"):
            self._count_operator()
            self._advance()
            return self._signed(token, self._expression(_PRECEDENCE["^"]))
        if token.keyword == "(":
            self._count_operator()
            self._advance()
            operand = self._expression()
            self._expect(")")
            return Parentheses(operand)
        if token.kind == "string":
            return StringLiteral(self._advance().value)
        if token.kind == "number" or token.keyword in ("inf", "nan"):
            return NumberLiteral(self._number("a number or a duration"))
        if token.keyword == "{":
            return self._selector("", token.start)
        if token.kind != "name" or token.keyword in _RESERVED:
            raise self._unexpected("an expression")
        self._advance()
        if token.keyword in AGGREGATIONS and self._next.keyword in ("(", "by", "without"):
            return self._aggregation(token)
        return self._call(token) if self._next.keyword == "(" else self._selector(token.value, token.start)

    def _signed(self, sign: Token, operand: Expression) -> Expression:
        if (found := type_of(operand)) not in _OPERAND_TYPES:
            raise self._error(f"expected type scalar or vector after {sign.value}, got {found}", sign.start)
        if sign.value == "+":
            return operand
        return NumberLiteral(-operand.value) if isinstance(operand, NumberLiteral) else Negation(operand, found)

    def _matching(self) -> Matching:
        """Parse the modifiers of a binary operator that follow ``bool``."""
        matching = Matching()
        if keyword := self._accept("on", "ignoring"):
            matching = Matching(self._labels(), is_on=keyword == "on")
            if side := self._accept("group_left", "group_right"):
                included = self._labels() if self._next.keyword == "(" else ()
                matching = replace(matching, many=side.removeprefix("group_"), included=included)
        fills: dict[str, float] = {}
        allowed = {"fill", "fill_left", "fill_right"}
        while self._next.keyword in allowed and self._peek().keyword == "(":  # otherwise, it is a metric name
            keyword = self._advance().keyword
            allowed = set() if keyword == "fill" else allowed - {"fill", keyword}
            self._expect("(")
            fills[keyword] = self._sign() * self._number("a number")
            self._expect(")")
        both = fills.get("fill")
        return replace(matching, fill_left=fills.get("fill_left", both), fill_right=fills.get("fill_right", both))

    # ------------------------------------------------------------------------------------------------------ calls

    def _aggregation(self, name: Token) -> Aggregation:
        keyword = self._accept("by", "without")
        labels = self._labels() if keyword else ()
        *parameters, operand = self._arguments(name, AGGREGATIONS[name.keyword])
        if not keyword and (keyword := self._accept("by", "without")):
            labels = self._labels()
        return Aggregation(name.keyword, operand, next(iter(parameters), None), labels, keyword == "without")

    def _call(self, name: Token) -> Call:
        if (signature := FUNCTIONS.get(name.value)) is None:
            raise self._error(f'unknown function "{name.value[:40]}"', name.start)
        arguments = self._arguments(name, signature)
        if name.value == "label_replace" and isinstance(pattern := bare(arguments[-1]), StringLiteral):
            try:
                self._budget.charge(pattern.value)
            except ValueError as error:
                raise self._error(str(error), name.start) from None
        return Call(name.value, signature, arguments)

    def _arguments(self, name: Token, signature: Signature) -> tuple[Expression, ...]:
        self._count_operator()
        self._open_calls += 1
        if self._open_calls > MAX_NESTED_CALLS:
            raise self._error(f"functions and aggregations are nested more than {MAX_NESTED_CALLS} deep", name.start)
        arguments = []
        for _ in self._list("(", ")", allows_last_comma=False):
            arguments.append(self._expression())
        self._open_calls -= 1
        if problem := _arguments_problem(name.value, signature, arguments):
            raise self._error(problem, name.start)
        return tuple(arguments)

    # -------------------------------------------------------------------------------------------------- selectors

    def _selector(self, name: str, start: int) -> VectorSelector:
        alternatives: list[list[Matcher]] = [[]]
        if self._next.keyword == "{":
            for _ in self._list("{", "}"):
                alternatives[-1].append(self._matcher())
                while self._accept("or"):
                    alternatives.append([self._matcher()])
        matchers = [matcher for alternative in alternatives for matcher in alternative]
        if max(map(len, alternatives)) > MAX_MATCHERS:
            raise self._error(f"the selector has more than {MAX_MATCHERS} matchers", start)
        if name and any(matcher.name == METRIC_NAME_LABEL for matcher in matchers):
            raise self._error("the metric name is given twice", start)
        if not name and any(all(matcher.matches_empty for matcher in own) for own in alternatives):
            raise self._error("vector selector must contain at least one non-empty matcher", start)
        return VectorSelector(name, tuple(map(tuple, alternatives)))

    def _matcher(self) -> Matcher:
        self._count("matchers", MAX_TOTAL_MATCHERS)
        check_wanted()
        if self._next.kind != "string" and (self._next.kind != "name" or ":" in self._next.value):
            raise self._unexpected("a label name")
        is_quoted, name = self._next.kind == "string", self._advance().value
        if is_quoted and self._next.keyword in (",", "}", "or"):
            return Matcher(METRIC_NAME_LABEL, "=", name)
        operator = self._expect(*OPERATORS)
        if self._next.kind != "string":
            raise self._unexpected("a quoted label value")
        value = self._advance()
        matcher = make_matcher(name, operator, value.value, self._budget)
        if isinstance(matcher, Rejection):
            raise self._error(matcher.message, value.start)
        return matcher

    def _suffixes(self, node: Expression, start: int) -> Expression:
        """Parse the range, ``offset`` and ``@`` that follow the operand ``node``, which begins at ``start``."""
        seen: set[str] = set()
        while keyword := self._accept("[", "offset", "@", "anchored", "smoothed"):
            if keyword == "[":
                node = self._range(node, start, has_modifiers=not seen.isdisjoint(("offset", "@")))
                seen.clear()
                continue
            target = node.selector if isinstance(node, MatrixSelector) else node
            if not isinstance(target, VectorSelector | Subquery):
                raise self._error(f"{keyword} must follow a selector or a subquery", start)
            if keyword in seen and keyword in ("offset", "@"):
                raise self._error(f"{keyword} is given twice", start)
            seen.add(keyword)
            if keyword == "@":
                target = replace(target, at=self._fixed_time())
            elif keyword == "offset":
                target = replace(target, offset_ms=self._duration(is_offset=True))
            elif isinstance(target, VectorSelector) and target.boundaries in ("", keyword):
                target = replace(target, boundaries=keyword)
            else:
                raise self._error("only a selector can be anchored or smoothed, and not both", start)
            if isinstance(node, MatrixSelector) and isinstance(target, VectorSelector):
                node = replace(node, selector=target)
            else:
                node = target
        return node

    def _range(self, node: Expression, start: int, *, has_modifiers: bool) -> MatrixSelector | Subquery:
        """Parse what follows an opening square bracket."""
        range_ms = self._positive_duration()
        if self._expect("]", ":") == ":":
            step_ms = 0 if self._next.keyword == "]" else self._positive_duration()
            self._expect("]")
            if (found := type_of(node)) != ValueType.VECTOR:
                raise self._error(f"expected type vector in a subquery, got {found}", start)
            return Subquery(node, range_ms, step_ms)
        if not isinstance(node, VectorSelector):
            raise self._error("a range must follow a selector; for a subquery, add a colon as in [5m:]", start)
        if has_modifiers:
            raise self._error("the range must come before offset and @", start)
        return MatrixSelector(node, range_ms)

    def _fixed_time(self) -> FixedTime:
        if keyword := self._accept("start", "end"):
            self._expect("(")
            self._expect(")")
            return "start" if keyword == "start" else "end"
        with self._checking(self._next.start):
            return whole_ms(self._sign() * self._number("a timestamp, start() or end()"))

    # -------------------------------------------------------------------------------------------------- durations

    def _positive_duration(self) -> Duration:
        start = self._next.start
        if isinstance(duration := self._duration(), int) and duration <= 0:
            raise self._error("the duration must be greater than 0", start)
        return duration

    def _duration(self, *, is_offset: bool = False) -> Duration:
        """Parse a duration. Operators after an offset belong to the query, unless the offset has parentheses."""
        with self._checking(self._next.start):
            if not is_offset:
                return as_duration(self._seconds())
            sign = 1
            while self._next.keyword in ("+", "-"):
                self._count_operator()
                sign *= self._sign()
            return as_duration(self._negated(sign, self._duration_operand()))

    def _seconds(self, min_precedence: int = 1) -> Seconds:
        if self._next.keyword in ("+", "-"):
            self._count_operator()
            left = self._negated(self._sign(), self._seconds(_PRECEDENCE["^"]))
        else:
            left = self._duration_operand()
        while (operator := self._next.keyword) in _DURATION_OPERATORS and _PRECEDENCE[operator] >= min_precedence:
            self._count_operator()
            self._advance()
            left = combined(operator, left, self._seconds(_PRECEDENCE[operator] + (operator != "^")))
        return left

    def _duration_operand(self) -> Seconds:
        function = self._accept("step", "range", "min_of", "max_of")
        if not function and self._next.keyword != "(":
            if self._next.keyword in ("inf", "nan"):
                raise self._unexpected("a duration")
            return self._number("a duration")
        self._count_operator()
        self._expect("(")
        seconds = DurationFormula(function) if function in ("step", "range") else self._seconds()
        if function in ("min_of", "max_of"):
            self._expect(",")
            seconds = combined(function, seconds, self._seconds())
        self._expect(")")
        return seconds

    @staticmethod
    def _negated(sign: int, seconds: Seconds) -> Seconds:
        return seconds if sign > 0 else combined("-", 0.0, seconds)

    @contextmanager
    def _checking(self, start: int) -> Iterator[None]:
        """Turn a ValueError into an error about the text from ``start`` on."""
        try:
            yield
        except ValueError as error:
            raise self._error(str(error), start) from None

    # ------------------------------------------------------------------------------------------ lists and numbers

    def _list(self, opening: str, closing: str, *, allows_last_comma: bool = True) -> Iterator[None]:
        """Parse the punctuation of a list. Yields wherever the caller must parse an item."""
        self._expect(opening)
        items = 0
        while (items and not allows_last_comma) or not self._accept(closing):
            items += 1
            if items > MAX_LIST_ITEMS:
                raise self._error_at_next(f"the list has more than {MAX_LIST_ITEMS} items")
            yield
            if self._expect(",", closing) == closing:
                return

    def _labels(self) -> tuple[str, ...]:
        return tuple(self._label() for _ in self._list("(", ")"))

    def _label(self) -> str:
        token = self._next
        if token.kind not in ("string", "name") or not token.value or token.keyword in ("inf", "nan", "without"):
            raise self._unexpected("a label name")
        return self._advance().value

    def _sign(self) -> int:
        return -1 if self._accept("+", "-") == "-" else 1

    def _number(self, expected: str) -> float:
        if (number := number_of(self._next)) is None:
            raise self._unexpected(expected)
        self._advance()
        return number

    # ----------------------------------------------------------------------------------------------------- tokens

    def _advance(self) -> Token:
        token, self._next, self._after_next = self._next, self._peek(), None
        self._end = token.end
        return token

    def _peek(self) -> Token:
        self._after_next = self._after_next or next(self._tokens)
        return self._after_next

    def _accept(self, *keywords: str) -> str:
        """Consume and return the next token if it is one of ``keywords``. Otherwise return an empty string."""
        return self._advance().keyword if self._next.keyword in keywords else ""

    def _expect(self, *keywords: str) -> str:
        if keyword := self._accept(*keywords):
            return keyword
        raise self._unexpected(" or ".join(f'"{keyword}"' for keyword in keywords))

    def _count_operator(self) -> None:
        self._count("operators and brackets", MAX_OPERATORS)

    def _count(self, what: str, limit: int) -> None:
        self._counts[what] += 1
        if self._counts[what] > limit:
            raise self._error_at_next(f"the query has more than {limit} {what}")

    def _error(self, message: str, start: int) -> QuerySyntaxError:
        """Return an error about the text from ``start`` to the last token that was consumed."""
        return QuerySyntaxError(message, self._query, start, self._end)

    def _error_at_next(self, message: str) -> QuerySyntaxError:
        return QuerySyntaxError(message, self._query, self._next.start, self._next.end)

    def _unexpected(self, expected: str) -> QuerySyntaxError:
        kind, _, start, end = self._next
        text = self._query[start:end][:40]
        found = "end of query" if kind == "end" else f"string {text}" if kind == "string" else f'"{text}"'
        return self._error_at_next(f"unexpected {found}, expected {expected}")


def _operation_problem(node: BinaryOperation, types: set[ValueType]) -> str:
    """Return why an operation on operands of these types is invalid, or an empty string."""
    operator, matching = node.operator, node.matching
    if wrong := sorted(types.difference(_OPERAND_TYPES)):
        return f"expected type scalar or vector on both sides of {operator}, got {wrong[0]}"
    if node.returns_bool and operator not in _COMPARISONS:
        return "bool is only allowed after a comparison operator"
    if operator in _COMPARISONS and not node.returns_bool and node.value_type == ValueType.SCALAR:
        return f"a comparison of scalars needs bool after {operator}"
    if operator in _SET_OPERATORS and ValueType.SCALAR in types:
        return f"the set operator {operator} needs a vector on both sides"
    if operator in _SET_OPERATORS and matching.many:
        return f"group_{matching.many} is not allowed with the set operator {operator}"
    if matching.names and ValueType.SCALAR in types:
        return "on and ignoring need a vector on both sides"
    has_fill = (matching.fill_left, matching.fill_right) != (None, None)
    if has_fill and (operator in _SET_OPERATORS or ValueType.SCALAR in types):
        return "fill needs a vector on both sides, and is not allowed with a set operator"
    if matching.is_on and (shared := sorted(set(matching.names) & set(matching.included))):
        return f'the label "{shared[0][:40]}" is in both on and group_{matching.many}'
    return ""


def _arguments_problem(name: str, signature: Signature, arguments: Sequence[Expression]) -> str:
    """Return why the arguments do not fit the signature, or an empty string."""
    types, variadic = signature.argument_types, signature.variadic
    least = len(types) - bool(variadic)
    if len(arguments) < least:
        return f"expected {'at least ' if variadic else ''}{least} argument(s) in {name}(), got {len(arguments)}"
    if variadic >= 0 and len(arguments) > (most := least + variadic):
        return f"expected {'at most ' if variadic else ''}{most} argument(s) in {name}(), got {len(arguments)}"
    for index, argument in enumerate(arguments):
        if (found := type_of(argument)) != (expected := types[min(index, len(types) - 1)]):
            return f"expected type {expected} as argument {index + 1} of {name}(), got {found}"
    return ""
