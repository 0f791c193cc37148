"""The syntax that Prometheus 3 accepts and rejects: digit separators, names, bitwise operators and durations."""

import math

import pytest

from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.formatting import format_expression
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, QuerySyntaxError
from ingest.promql.syntax import reach_ms
from tests.support.promql.scripts import LoadedSeries

WHEN = Range(600_000, 900_000, 30_000)


@pytest.mark.parametrize(
    ("query", "equivalent"),
    [
        ("1_000 + 0x1_F + 1_0.5e1_0", "1000 + 31 + 10.5e10"),
        ("sum by (service.name, größe) (x{k8s.pod='a'})", 'sum by ("service.name", "größe") (x{"k8s.pod"="a"})'),
        ("x[5m * 2 - 2 ^ 3 ^ 2 % 60]", "x[9m28s]"),
        ("x[max_of(1m, 2m):min_of(5s, 1m)] offset -(1h / 2)", "x[2m:5s] offset -30m"),
        ("x offset - -5m", "x offset 5m"),
        ("(x offset 1m * 2)", "(x offset 60 * 2)"),
    ],
)
def test_a_query_means_the_same_as_its_plain_form(query: str, equivalent: str) -> None:
    assert format_expression(parse(query)) == format_expression(parse(equivalent))


@pytest.mark.parametrize(
    "query",
    [
        *("1__0", "1_", "1._5", "1_0m", "1e999"),
        *("x or fill(0) y", "x + fill_left(0) 1", 'sum by ("") (x)', "sum by (inf) (x)", "abs(x,)"),
        *('{job="shop" or zone=""}', '{a:b="c"}', "x[5m / 0]", "x[1m - 2m]", "x[5m] anchored smoothed"),
        *("x[5m:] smoothed", "x[300y]", "x offset (1h / inf)"),
    ],
)
def test_an_invalid_query_is_rejected(query: str) -> None:
    with pytest.raises(QuerySyntaxError):
        parse(query)


@pytest.mark.parametrize(
    ("query", "value"),
    [
        ("6 bitand 3", 2),
        ("6 bitor 3", 7),
        ("1 + 6 bitxor 3", 6),
        ("scalar(vector(2 ^ 53 - 1) bitand 5)", 5),
        *((f"({operand}) bitor 1", math.nan) for operand in ("-1", "0.5", "2 ^ 53", "Inf", "NaN")),
        ("scalar(count_over_time(vector(1)[step() * 4:10s]))", 12),
        ("scalar(count_over_time(vector(1)[range():min_of(step(), 1m)]))", 10),
        ("scalar(last_over_time(vector(time())[1s:1s] offset -step())) - time()", 30),
    ],
)
def test_an_expression_has_its_value_at_every_step(query: str, value: float) -> None:
    values = Evaluator(LoadedSeries(), WHEN).evaluate(parse(format_expression(parse(query))))
    assert values.tolist() == pytest.approx([value] * len(WHEN.steps), nan_ok=True)


@pytest.mark.parametrize("query", ["x offset range()", "rate(x[step()])", "rate(x[5m:step()])"])
def test_a_duration_that_depends_on_the_query_is_not_cached(query: str) -> None:
    assert reach_ms(parse(query), 1) is None


@pytest.mark.parametrize("query", ["integral(x[5m])", "start_timestamp(x)"])
def test_what_is_not_evaluated_is_parsed_and_then_named(query: str) -> None:
    expression = parse(query)
    with pytest.raises(QueryError, match="is not supported"):
        Evaluator(LoadedSeries(), WHEN).evaluate(expression)
