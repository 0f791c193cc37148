"""Converts an expression to the syntax tree of Prometheus' ``parse_query`` endpoint, which query editors display."""

from typing import Any

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql import nodes
from ingest.promql.aggregate import number_text
from ingest.promql.binary import SETS
from ingest.promql.durations import Duration
from ingest.promql.syntax import required_matchers

_CARDINALITIES = {"": "one-to-one", "left": "many-to-one", "right": "one-to-many"}


def tree(node: nodes.Expression) -> dict[str, Any]:
    """Return an expression as nested dicts."""
    match node:
        case nodes.NumberLiteral():
            return {"type": "numberLiteral", "val": number_text(node.value)}
        case nodes.StringLiteral():
            return {"type": "stringLiteral", "val": node.value}
        case nodes.Parentheses():
            return {"type": "parenExpr", "expr": tree(node.operand)}
        case nodes.Negation():
            return {"type": "unaryExpr", "op": "-", "expr": tree(node.operand)}
        case nodes.VectorSelector():
            return {"type": "vectorSelector", **_selector(node)}
        case nodes.MatrixSelector():
            return {"type": "matrixSelector", "range": _known_ms(node.range_ms), **_selector(node.selector)}
        case nodes.Subquery():
            inner = {"expr": tree(node.operand), "range": _known_ms(node.range_ms), "step": _known_ms(node.step_ms)}
            return {"type": "subquery", **inner, **_modifier_fields(node)}
        case nodes.Aggregation():
            return _aggregation(node)
        case nodes.BinaryOperation():
            return _binary(node)
    return {"type": "call", "func": _function(node), "args": [tree(argument) for argument in node.arguments]}


def _aggregation(node: nodes.Aggregation) -> dict[str, Any]:
    return {
        "type": "aggregation",
        "op": node.operator,
        "expr": tree(node.operand),
        "param": node.parameter and tree(node.parameter),
        "grouping": list(node.labels),
        "without": node.is_without,
    }


def _binary(node: nodes.BinaryOperation) -> dict[str, Any]:
    are_vectors = nodes.type_of(node.left) == nodes.type_of(node.right) == nodes.ValueType.VECTOR
    return {
        "type": "binaryExpr",
        "op": node.operator,
        "lhs": tree(node.left),
        "rhs": tree(node.right),
        "matching": _matching(node.operator, node.matching) if are_vectors else None,
        "bool": node.returns_bool,
    }


def _matching(operator: str, matching: nodes.Matching) -> dict[str, Any]:
    return {
        "card": "many-to-many" if operator in SETS else _CARDINALITIES[matching.many],
        "labels": list(matching.names),
        "on": matching.is_on,
        "include": list(matching.included),
        "fillValues": {"lhs": matching.fill_left, "rhs": matching.fill_right},
    }


def _function(node: nodes.Call) -> dict[str, Any]:
    return {
        "name": node.name,
        "argTypes": list(node.signature.argument_types),
        "variadic": node.signature.variadic,
        "returnType": node.signature.return_type,
    }


def _selector(node: nodes.VectorSelector) -> dict[str, Any]:
    matchers = [
        {"name": matcher.name, "value": matcher.value, "type": matcher.op} for matcher in required_matchers(node)
    ]
    if node.name:
        matchers.append({"name": METRIC_NAME_LABEL, "value": node.name, "type": "="})
    boundaries = {name: node.boundaries == name for name in ("anchored", "smoothed")}
    return {"name": node.name, "matchers": matchers, **boundaries, **_modifier_fields(node)}


def _known_ms(duration: Duration) -> int:
    """The tree has no formulas. As in Prometheus, a duration that depends on the query is 0."""
    return duration if isinstance(duration, int) else 0


def _modifier_fields(node: nodes.VectorSelector | nodes.Subquery) -> dict[str, Any]:
    """Return the fields for a node's ``offset`` and ``@`` modifiers."""
    return {
        "offset": _known_ms(node.offset_ms),
        "timestamp": node.at if isinstance(node.at, int) else None,
        "startOrEnd": node.at if isinstance(node.at, str) else None,
    }
