"""Properties of a parsed expression that do not depend on any data."""

from collections.abc import Iterable, Iterator
from typing import Final

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.promql.nodes import (
    Aggregation,
    Call,
    Expression,
    MatrixSelector,
    Parentheses,
    Subquery,
    VectorSelector,
    children,
)
from ingest.promql.series import Labels

#: Name prefix of the metrics that are derived from profiles.
_OF_PROFILES: Final = "profile_"
#: Functions whose value at a step depends on the query range. ``histogram_quantiles`` puts the quantile of the first
#: step in a label.
_OF_THE_RANGE: Final = frozenset({"start", "end", "range", "histogram_quantiles"})


def bare(node: Expression) -> Expression:
    """Return the node without any enclosing parentheses."""
    while isinstance(node, Parentheses):
        node = node.operand
    return node


def is_range(node: Expression) -> bool:
    """Return whether an expression is a range vector."""
    return isinstance(bare(node), MatrixSelector | Subquery)


def is_ordered(expression: Expression) -> bool:
    """Return whether an expression determines the order of its results, as ``sort`` does."""
    return any(
        (isinstance(node, Call) and node.name.startswith("sort"))
        or (isinstance(node, Aggregation) and node.operator in ("topk", "bottomk"))
        for node in _walk(expression)
    )


def selectors(expression: Expression) -> Iterator[VectorSelector]:
    """Yield all selectors of an expression."""
    return (node for node in _walk(expression) if isinstance(node, VectorSelector))


def _walk(expression: Expression) -> Iterator[Expression]:
    pending = [expression]  # not recursive, because nested generators would take quadratic time
    while pending:
        yield (node := pending.pop())
        pending += reversed(children(node))


def reach_ms(node: Expression, lookback_ms: int) -> int | None:
    """Return how many milliseconds an expression looks back from each evaluation time.

    Returns None if the value at a step depends on later samples, or on the start or end of the query.
    """
    own_ms = 0
    if isinstance(node, MatrixSelector):
        return reach_ms(node.selector, node.range_ms) if isinstance(node.range_ms, int) else None
    if isinstance(node, VectorSelector | Subquery):
        if node.at is not None or not isinstance(node.offset_ms, int) or node.offset_ms < 0:
            return None
        if isinstance(node, VectorSelector):
            return None if node.boundaries else node.offset_ms + lookback_ms
        if not (isinstance(node.range_ms, int) and isinstance(node.step_ms, int)):
            return None
        own_ms = node.offset_ms + node.range_ms
    elif isinstance(node, Call) and node.name in _OF_THE_RANGE:
        return None
    inner = [reach_ms(child, lookback_ms) for child in children(node)]
    return None if None in inner else own_ms + max(filter(None, inner), default=0)


def conditions(selector: VectorSelector) -> list[list[Matcher]]:
    """Return a selector's matcher lists, one per ``or`` alternative. A series must satisfy all matchers of at least one
    list.
    """
    named = [Matcher(METRIC_NAME_LABEL, "=", selector.name)] if selector.name else []
    return [[*named, *alternative] for alternative in selector.alternatives]


def are_of_profiles(matchers: Iterable[Matcher]) -> bool:
    """Return whether the matchers explicitly name a metric that is derived from profiles.

    Other selectors, such as ``{__name__=~".*_total"}``, match only stored metrics, because matching profile metrics too
    would require reading all profiles.
    """
    name_matchers = (matcher for matcher in matchers if matcher.name == METRIC_NAME_LABEL and matcher.op in ("=", "=~"))
    return any(matcher.value.startswith(_OF_PROFILES) for matcher in name_matchers)


def reads_profiles(node: Expression) -> bool:
    """Return whether an expression selects any profile metrics."""
    return any(are_of_profiles(matchers) for selector in selectors(node) for matchers in conditions(selector))


def required_matchers(selector: VectorSelector) -> tuple[Matcher, ...]:
    """Return the matchers in a selector's braces, or none if it has several alternatives."""
    return selector.alternatives[0] if len(selector.alternatives) == 1 else ()


def metric_name(selector: VectorSelector) -> str:
    """Return the exact metric name that a selector requires, or an empty string if there is none."""
    matchers = required_matchers(selector)
    named = (matcher.value for matcher in matchers if matcher.name == METRIC_NAME_LABEL and matcher.op == "=")
    return selector.name or next(named, "")


def fixed_labels(node: Expression) -> Labels:
    """Return the labels that a selector restricts to a single value. ``absent()`` puts these labels on its result."""
    node = bare(node)
    selector = node.selector if isinstance(node, MatrixSelector) else node
    if not isinstance(selector, VectorSelector):
        return ()
    matchers = [matcher for matcher in required_matchers(selector) if matcher.name != METRIC_NAME_LABEL]
    names = [matcher.name for matcher in matchers]
    fixed = {
        matcher.name: matcher.value for matcher in matchers if matcher.op == "=" and names.count(matcher.name) == 1
    }
    return tuple(sorted((name, value) for name, value in fixed.items() if value))
