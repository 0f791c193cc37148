"""Parses PromQL, and converts the parser's nodes to this package's types."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import promql_parser as ast

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.promql.binary import Matching
from ingest.promql.series import Labels, QueryError, QuerySyntaxError

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MS: Final = timedelta(milliseconds=1)
#: The parser is recursive, and overflows the stack and crashes the process at about 500 levels.
_MAX_NESTING: Final = 250
#: Large enough for several regular expressions of the maximum length.
_MAX_CHARS: Final = 262_144
_NESTING: Final = re.compile(r"[-+*/%^(]|[=!<>]+|\b(?:and|or|unless|atan2)\b", re.IGNORECASE)
#: Matches string literals. Escapes outside strings (never valid PromQL) are consumed too, so that an unterminated
#: string is not rescanned from each escaped quote.
_QUOTED: Final = re.compile(r""" "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*' | `[^`]*` | \\. """, re.VERBOSE)
#: Name prefix of the metrics that are derived from profiles.
_OF_PROFILES: Final = "profile_"
_EQUAL: Final = ast.MatchOp.Equal
#: Functions whose value at a step depends on the query range. ``histogram_quantiles`` puts the quantile of the first
#: step in a label.
_OF_THE_RANGE: Final = frozenset({"start", "end", "range", "histogram_quantiles"})
AGGREGATIONS: Final = frozenset(
    {
        "sum",
        "min",
        "max",
        "avg",
        "count",
        "count_values",
        "group",
        "stddev",
        "stdvar",
        "quantile",
        "topk",
        "bottomk",
        "limitk",
        "limit_ratio",
    }
)
#: Pairs rather than a dict, because the parser's enums are not hashable.
OPERATORS: Final = (
    (ast.MatchOp.Equal, "="),
    (ast.MatchOp.NotEqual, "!="),
    (ast.MatchOp.Re, "=~"),
    (ast.MatchOp.NotRe, "!~"),
)

# The name of double_exponential_smoothing() before Prometheus 3.
ast.register_extra_functions(
    [
        ast.Function(
            "holt_winters", [ast.ValueType.Matrix, ast.ValueType.Scalar, ast.ValueType.Scalar], ast.ValueType.Vector
        )
    ]
)


def parse(text: str) -> ast.Expr:
    """Parse a query. Raises QuerySyntaxError."""
    if len(text) > _MAX_CHARS or len(_NESTING.findall(_QUOTED.sub("", text))) > _MAX_NESTING:
        raise QuerySyntaxError(
            f"the query has more than {_MAX_CHARS} characters or {_MAX_NESTING} operators and brackets"
        )
    try:
        return ast.parse(text)
    except ValueError as error:
        raise QuerySyntaxError(f"invalid query: {error}") from error


def bare(node: Any) -> Any:
    """Return the node without any enclosing parentheses."""
    while isinstance(node, ast.ParenExpr):
        node = node.expr
    return node


def is_range(node: Any) -> bool:
    """Return whether an expression is a range vector."""
    return isinstance(bare(node), ast.MatrixSelector | ast.SubqueryExpr)


def is_ordered(expression: ast.Expr) -> bool:
    """Return whether an expression determines the order of its results, as ``sort`` does."""

    def goes_on(node: Any) -> bool:
        is_sorted = isinstance(node, ast.Call) and node.func.name.startswith("sort")
        return not (is_sorted or (isinstance(node, ast.AggregateExpr) and str(node.op) in ("topk", "bottomk")))

    return not ast.walk(expression, goes_on)


def selectors(node: Any) -> Iterator[ast.VectorSelector]:
    """Yield all selectors of an expression."""
    if isinstance(node, ast.VectorSelector):
        yield node
    elif isinstance(node, ast.MatrixSelector):
        yield node.vector_selector
    for child in _inner(node):
        yield from selectors(child)


def reach_ms(node: Any, lookback_ms: int) -> int | None:
    """Return how many milliseconds an expression looks back from each evaluation time.

    Returns None if the value at a step depends on later samples, or on the start or end of the query.
    """
    own_ms = 0
    if isinstance(node, ast.MatrixSelector):
        return reach_ms(node.vector_selector, milliseconds(node.range))
    if isinstance(node, ast.VectorSelector | ast.SubqueryExpr):
        if node.at is not None or (offset_ms := milliseconds(node.offset)) < 0:
            return None
        if isinstance(node, ast.VectorSelector):
            return offset_ms + lookback_ms
        own_ms = offset_ms + milliseconds(node.range)
    elif isinstance(node, ast.Call) and node.func.name in _OF_THE_RANGE:
        return None
    inner = [reach_ms(child, lookback_ms) for child in _inner(node)]
    return None if None in inner else own_ms + max(filter(None, inner), default=0)


def _inner(node: Any) -> list[Any]:
    """Return the node's direct subexpressions."""
    named = [getattr(node, name, None) for name in ("expr", "param", "lhs", "rhs")]
    return [child for child in (*named, *getattr(node, "args", ())) if child is not None]


def milliseconds(duration: timedelta | None) -> int:
    """Convert a duration to milliseconds. None gives 0."""
    return duration // _MS if duration else 0


def fixed_time_ms(at: ast.AtModifier, start_ms: int, end_ms: int) -> int:
    """Return the timestamp of an ``@`` modifier, in Unix milliseconds."""
    if at.type == ast.AtModifierType.Start:
        return start_ms
    if at.type == ast.AtModifierType.End:
        return end_ms
    try:
        timestamp = at.at
    except (ValueError, OverflowError) as error:
        raise QueryError("the time after @ is out of range") from error
    assert timestamp is not None
    return ((timestamp if timestamp.tzinfo else timestamp.replace(tzinfo=UTC)) - _EPOCH) // _MS


def conditions(selector: ast.VectorSelector) -> list[list[Matcher]]:
    """Return a selector's matcher lists, one per ``or`` alternative. A series must satisfy all matchers of at least one
    list.
    """
    named = [Matcher(METRIC_NAME_LABEL, "=", selector.name)] if selector.name else []
    groups = [list(group) for group in selector.matchers.or_matchers] or [list(selector.matchers.matchers)]
    try:
        return [[*named, *map(_matcher, group)] for group in groups]
    except ValueError as error:
        raise QueryError(str(error)) from error


def are_of_profiles(matchers: Iterable[Matcher]) -> bool:
    """Return whether the matchers explicitly name a metric that is derived from profiles.

    Other selectors, such as ``{__name__=~".*_total"}``, match only stored metrics, because matching profile metrics too
    would require reading all profiles.
    """
    name_matchers = (matcher for matcher in matchers if matcher.name == METRIC_NAME_LABEL and matcher.op in ("=", "=~"))
    return any(matcher.value.startswith(_OF_PROFILES) for matcher in name_matchers)


def reads_profiles(node: Any) -> bool:
    """Return whether an expression selects any profile metrics. Raises QueryError."""
    return any(are_of_profiles(matchers) for selector in selectors(node) for matchers in conditions(selector))


def metric_name(selector: ast.VectorSelector) -> str:
    """Return the exact metric name that a selector requires, or an empty string if there is none."""
    named = [
        matcher.value
        for matcher in selector.matchers.matchers
        if matcher.name == METRIC_NAME_LABEL and matcher.op == _EQUAL
    ]
    return selector.name or next(iter(named), "")


def _matcher(parsed: ast.Matcher) -> Matcher:
    return Matcher(parsed.name, next(text for operator, text in OPERATORS if operator == parsed.op), parsed.value)


def matching(modifier: ast.BinModifier | None) -> Matching:
    """Return the vector matching rule that a binary operator's modifier specifies."""
    if modifier is None:
        return Matching()
    labels, many = modifier.matching, ""
    if modifier.card == ast.VectorMatchCardinality.ManyToOne:
        many = "left"
    elif modifier.card == ast.VectorMatchCardinality.OneToMany:
        many = "right"
    return Matching(
        names=tuple(labels.labels) if labels else (),
        is_on=bool(labels and labels.type == ast.LabelModifierType.Include),
        many=many,
        included=tuple(modifier.group_labels or ()),
        fill_left=modifier.fill_values.lhs,
        fill_right=modifier.fill_values.rhs,
    )


def fixed_labels(node: Any) -> Labels:
    """Return the labels that a selector restricts to a single value. ``absent()`` puts these labels on its result."""
    node = bare(node)
    selector = node.vector_selector if isinstance(node, ast.MatrixSelector) else node
    if not isinstance(selector, ast.VectorSelector):
        return ()
    matchers = [matcher for matcher in selector.matchers.matchers if matcher.name != METRIC_NAME_LABEL]
    names = [matcher.name for matcher in matchers]
    fixed = {
        matcher.name: matcher.value
        for matcher in matchers
        if matcher.op == ast.MatchOp.Equal and names.count(matcher.name) == 1
    }
    return tuple(sorted((name, value) for name, value in fixed.items() if value))
