"""Converts an expression to the syntax tree of Prometheus' ``parse_query`` endpoint, which query editors display."""

from __future__ import annotations

from typing import Any

import promql_parser as ast

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.aggregate import number_text
from ingest.promql.binary import SETS
from ingest.promql.syntax import OPERATORS, fixed_time_ms, milliseconds

_CARDINALITIES = (
    (ast.VectorMatchCardinality.OneToOne, "one-to-one"),
    (ast.VectorMatchCardinality.ManyToOne, "many-to-one"),
    (ast.VectorMatchCardinality.OneToMany, "one-to-many"),
)


def tree(node: Any) -> dict[str, Any] | None:
    """Return an expression as nested dicts, or None if ``node`` is None."""
    match node:
        case None:
            return None
        case ast.NumberLiteral():
            return {"type": "numberLiteral", "val": number_text(node.val)}
        case ast.StringLiteral():
            return {"type": "stringLiteral", "val": node.val}
        case ast.ParenExpr():
            return {"type": "parenExpr", "expr": tree(node.expr)}
        case ast.UnaryExpr():
            return {"type": "unaryExpr", "op": str(node)[0], "expr": tree(node.expr)}
        case ast.VectorSelector():
            return {"type": "vectorSelector", **_selector(node)}
        case ast.MatrixSelector():
            selector = _selector(node.vector_selector)
            return {"type": "matrixSelector", "range": milliseconds(node.range), **selector}
        case ast.SubqueryExpr():
            inner = {"expr": tree(node.expr), "range": milliseconds(node.range), "step": milliseconds(node.step)}
            return {"type": "subquery", **inner, **_modifier_fields(node)}
        case ast.AggregateExpr():
            return _aggregation(node)
        case ast.BinaryExpr():
            return _binary(node)
    return {"type": "call", "func": _function(node.func), "args": [tree(argument) for argument in node.args]}


def _aggregation(node: ast.AggregateExpr) -> dict[str, Any]:
    by = node.modifier
    return {
        "type": "aggregation",
        "op": str(node.op),
        "expr": tree(node.expr),
        "param": tree(node.param),
        "grouping": list(by.labels) if by else [],
        "without": bool(by and by.type == ast.AggModifierType.Without),
    }


def _binary(node: ast.BinaryExpr) -> dict[str, Any]:
    are_vectors = _is_vector(node.lhs) and _is_vector(node.rhs)
    return {
        "type": "binaryExpr",
        "op": str(node.op),
        "lhs": tree(node.lhs),
        "rhs": tree(node.rhs),
        "matching": _matching(node) if are_vectors else None,
        "bool": bool(node.modifier and node.modifier.return_bool),
    }


def _matching(node: ast.BinaryExpr) -> dict[str, Any]:
    modifier = node.modifier
    labels, filled = (modifier.matching, modifier.fill_values) if modifier else (None, None)
    return {
        "card": _cardinality(node),
        "labels": list(labels.labels) if labels else [],
        "on": bool(labels and labels.type == ast.LabelModifierType.Include),
        "include": list(modifier.group_labels or ()) if modifier else [],
        "fillValues": {"lhs": filled.lhs if filled else None, "rhs": filled.rhs if filled else None},
    }


def _cardinality(node: ast.BinaryExpr) -> str:
    if str(node.op) in SETS:
        return "many-to-many"
    found = node.modifier.card if node.modifier else ast.VectorMatchCardinality.OneToOne
    return next(text for known, text in _CARDINALITIES if known == found)


def _is_vector(node: Any) -> bool:
    """Return whether an expression is a vector. Vector matching does not apply to scalars."""
    match node:
        case ast.NumberLiteral() | ast.StringLiteral():
            return False
        case ast.ParenExpr() | ast.UnaryExpr():
            return _is_vector(node.expr)
        case ast.BinaryExpr():
            return _is_vector(node.lhs) or _is_vector(node.rhs)
        case ast.Call():
            return bool(node.func.return_type == ast.ValueType.Vector)
    return True


def _function(function: ast.Function) -> dict[str, Any]:
    return {
        "name": function.name,
        "argTypes": [_type(argument_type) for argument_type in function.arg_types],
        "variadic": function.variadic,
        "returnType": _type(function.return_type),
    }


def _type(value: ast.ValueType) -> str:
    return str(value).rpartition(".")[2].lower()


def _selector(node: ast.VectorSelector) -> dict[str, Any]:
    matchers = [
        {
            "name": matcher.name,
            "value": matcher.value,
            "type": next(text for known, text in OPERATORS if known == matcher.op),
        }
        for matcher in node.matchers.matchers
    ]
    if node.name:
        matchers.append({"name": METRIC_NAME_LABEL, "value": node.name, "type": "="})
    return {
        "name": node.name or "",
        "matchers": matchers,
        "anchored": False,
        "smoothed": False,
        **_modifier_fields(node),
    }


def _modifier_fields(node: Any) -> dict[str, Any]:
    """Return the fields for a node's ``offset`` and ``@`` modifiers."""
    at = node.at
    ends = ((ast.AtModifierType.Start, "start"), (ast.AtModifierType.End, "end"))
    end = next((text for known, text in ends if at is not None and at.type == known), None)
    return {
        "offset": milliseconds(node.offset),
        "timestamp": None if at is None or end else fixed_time_ms(at, 0, 0),
        "startOrEnd": end,
    }
