"""The tree of an expression has the names and numbers that Prometheus' own has."""

from typing import Any

import pytest

from ingest.promql.parser import parse
from ingest.promql.tree import tree


def selector(name: str, **others: Any) -> dict[str, Any]:
    named = {"name": "__name__", "value": name, "type": "="}
    rest = {"anchored": False, "smoothed": False, "offset": 0, "timestamp": None, "startOrEnd": None}
    return {"type": "vectorSelector", "name": name, "matchers": [named], **rest, **others}


RATE = {"name": "rate", "argTypes": ["matrix"], "variadic": 0, "returnType": "vector"}
NONE = {"lhs": None, "rhs": None}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "-(x @ end())",
            {"type": "unaryExpr", "op": "-", "expr": {"type": "parenExpr", "expr": selector("x", startOrEnd="end")}},
        ),
        (
            "rate(x[5m] offset 1m)",
            {
                "type": "call",
                "func": RATE,
                "args": [selector("x", type="matrixSelector", range=300_000, offset=60_000)],
            },
        ),
        (
            "x[1h:5m] @ 10",
            {
                "type": "subquery",
                "expr": selector("x"),
                "range": 3_600_000,
                "step": 300_000,
                "offset": 0,
                "timestamp": 10_000,
                "startOrEnd": None,
            },
        ),
        (
            "sum without (a) (x)",
            {
                "type": "aggregation",
                "op": "sum",
                "expr": selector("x"),
                "param": None,
                "grouping": ["a"],
                "without": True,
            },
        ),
        (
            "1 < bool 2.5",
            {
                "type": "binaryExpr",
                "op": "<",
                "lhs": {"type": "numberLiteral", "val": "1"},
                "rhs": {"type": "numberLiteral", "val": "2.5"},
                "matching": None,
                "bool": True,
            },
        ),
        (
            "x * on (a) group_left (b) y",
            {
                "type": "binaryExpr",
                "op": "*",
                "lhs": selector("x"),
                "rhs": selector("y"),
                "bool": False,
                "matching": {"card": "many-to-one", "labels": ["a"], "on": True, "include": ["b"], "fillValues": NONE},
            },
        ),
        (
            "x unless y",
            {
                "type": "binaryExpr",
                "op": "unless",
                "lhs": selector("x"),
                "rhs": selector("y"),
                "bool": False,
                "matching": {"card": "many-to-many", "labels": [], "on": False, "include": [], "fillValues": NONE},
            },
        ),
    ],
)
def test_an_expression_has_the_tree_of_prometheus(text: str, expected: dict[str, Any]) -> None:
    assert tree(parse(text)) == expected
