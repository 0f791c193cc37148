"""Locating the error in an invalid query."""

from __future__ import annotations

import pytest

from ingest.promql.error_location import locate_error
from ingest.promql.syntax import parse


@pytest.mark.parametrize(
    ("marked", "message"),
    [
        ("rate(x[5m]«»", 'unexpected end of query, expected "," or ")"'),
        ("sum(rate(x[5m]))«)»", 'unexpected ")", expected an operator'),
        ("x + «*» y", "expected an expression"),
        ('x{a="(" «c»="d"}', 'expected "," or "}"'),
        ("x{a=«b»}", "expected a quoted label value"),
        ('x{a=«"b}»', "no closing quote"),
        ("x«[»5m", 'no matching "]"'),
        ("sum(x) by «job»", 'expected "("'),
        ("rate(x[5m]) «by» (job)", "expected an operator"),
        ("1 + «foo(x)»", "unknown function"),
        ("sum(«rate(x)») / (y", "expected type matrix"),
        ("a or «b and 1 + 2»", "set operator"),
        ('x{a="😀"} # a ) comment\n + «€»', "expected an expression"),
    ],
)
def test_the_first_error_is_marked(marked: str, message: str) -> None:
    found = locate_error(marked.replace("«", "").replace("»", ""))
    assert found is not None
    assert (found.start, found.end) == (marked.index("«"), marked.index("»") - 1)
    assert message in found.message


@pytest.mark.parametrize(
    "query",
    [
        'SUM WITHOUT (a, "b.c",) (rate({"x.y", a!~`[0-9]`, b=\'}\' or c="d"}[5m] offset -1h30m @ 1.5e+9))',
        "topk(3, x) by (a) > bool on (a) group_left (b) -y ^ -2 ^ .5 unless ignoring () job:z:sum",
        "max_over_time((x @ end())[1h:]) / fill_left(-1) y and z + Inf atan2 0x1f",
    ],
)
def test_valid_syntax_before_an_error_is_not_marked(query: str) -> None:
    parse(query)
    assert locate_error(query) is None
    found = locate_error(f"{query} )")
    assert found is not None
    assert found.start == len(query) + 1


@pytest.mark.parametrize("query", ["(" * 5000, "x + " * 5000])
def test_huge_queries_are_not_searched(query: str) -> None:
    assert locate_error(query) is None
