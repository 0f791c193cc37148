"""The parser reads any text once, within its limits, and says where an invalid query goes wrong."""

import sys
from collections.abc import Callable
from contextlib import suppress
from random import Random

import pytest

from ingest.promql import nodes
from ingest.promql.evaluate import Evaluator, Range, function_names
from ingest.promql.formatting import format_expression
from ingest.promql.parser import MAX_NESTED_CALLS, MAX_OPERATORS, parse
from ingest.promql.series import QueryError, QuerySyntaxError
from ingest.promql.signatures import AGGREGATIONS, FUNCTIONS
from ingest.promql.syntax import is_ordered, is_range, reach_ms, reads_profiles
from ingest.promql.tree import tree
from ingest.text.regex import RegexBudget
from tests.support.promql.expressions import expression, mistyped
from tests.support.promql.scripts import LoadedSeries

WHEN = Range(300_000, 600_000, 150_000)


def error_of(query: str, budget: RegexBudget | None = None) -> QuerySyntaxError:
    with pytest.raises(QuerySyntaxError) as raised:
        parse(query, budget)
    return raised.value


def use_in_every_way(query: str, source: LoadedSeries | None = None) -> None:
    parsed = parse(query)
    tree(parsed), format_expression(parsed), is_ordered(parsed), reach_ms(parsed, 1), reads_profiles(parsed)
    evaluator = Evaluator(source or LoadedSeries(), WHEN)
    (evaluator.samples if is_range(parsed) else evaluator.evaluate)(parsed)


@pytest.mark.parametrize(
    ("marked", "message"),
    [
        ("rate(x[5m]«»", 'unexpected end of query, expected "," or ")"'),
        ("sum(rate(x[5m]))«)»", 'unexpected ")", expected an operator'),
        ("x + «*» y", "expected an expression"),
        ('x{a="(" «c»="d"}', 'expected "," or "}"'),
        ("x{a=«b»}", "expected a quoted label value"),
        ('x{a=«"b}»', "not closed"),
        ("x[5m«»", 'expected "]"'),
        ("x[«1.5h»]", "expected a duration"),
        ("x[«0s»]", "greater than 0"),
        ("x @ «1e18»", "out of range"),
        ('x{a=~«"("»}', "is not valid"),
        (r'x{a=~"«\w»"}', "unknown escape sequence"),
        ("«(x) offset» 5m", "must follow a selector"),
        ("«x offset 1m [5m]»", "range must come before"),
        ('«{a=""}»', "at least one non-empty matcher"),
        ("«1 > 2»", "needs bool"),
        ("«round(x, 1, 2)»", "at most 2 argument"),
        ("sum(x) by «job»", 'expected "("'),
        ("rate(x[5m]) «by» (job)", "expected an operator"),
        ("1 + «foo»(x)", "unknown function"),
        ("sum(«rate(x)») / (y", "expected type matrix"),
        ("a or «b and 1 + 2»", "set operator"),
        ('x{a="😀"} # a ) comment\n + «€»', "expected an expression"),
    ],
)
def test_the_first_error_is_marked(marked: str, message: str) -> None:
    error = error_of(marked.replace("«", "").replace("»", ""))
    assert (error.start, error.end) == (marked.index("«"), marked.index("»") - 1)
    assert message in error.problem


def test_the_message_has_the_line_and_column() -> None:
    assert str(error_of("sum(\n  x y)")).endswith("(line 2, column 5 of the query)")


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
    assert error_of(f"{query} )").start == len(query) + 1


@pytest.mark.parametrize(
    ("query", "message"),
    [
        pytest.param("(" * 300 + "up" + ")" * 300, "250 operators", id="nested"),
        pytest.param("# a's\n" + "(" * 4000 + "up" + ")" * 4000 + "# b's", "250 operators", id="between apostrophes"),
        pytest.param("-" * 300 + "1", "250 operators", id="signs"),
        pytest.param("abs(" * 51 + "up" + ")" * 51, "more than 50 deep", id="calls"),
        pytest.param("up{" + 'a="b",' * 251 + "}", "250 matchers", id="matchers"),
        pytest.param("up{" + 'a="b",' * 65 + "}", "64 matchers", id="matchers of a selector"),
        pytest.param("sum by (" + "a," * 1001 + ") (up)", "1000 items", id="labels"),
        pytest.param(" " * 262_144 + "up", "262144 characters", id="long"),
        pytest.param('"' + '\\"' * 30_000, "not closed", id="a string without its end"),
        pytest.param(r"up{a=~`\pL{1,200}`}", "too complex", id="pattern"),
        pytest.param(r"label_replace(up, 'a', '', '', (`\pL{1,200}`))", "too complex", id="pattern of a function"),
    ],
)
def test_a_query_beyond_a_limit_is_rejected(query: str, message: str) -> None:
    assert message in error_of(query).problem


def test_the_queries_of_a_request_share_a_budget() -> None:
    budget = RegexBudget()
    for count in range(100, 104):
        budget.charge(rf"\pL{{{count}}}")
    assert "too complex together" in error_of(r"up{a=~`\pL{99}`}", budget).problem


def test_strings_and_comments_do_not_count_towards_the_limits() -> None:
    parsed = parse(f'# {"-" * 300}\nup{{a="{"(+" * 300}"}}')
    assert isinstance(parsed, nodes.VectorSelector)
    assert parsed.alternatives[0][0].value == "(+" * 300


def test_every_function_that_is_evaluated_has_a_signature() -> None:
    assert {*FUNCTIONS, *AGGREGATIONS} == {*function_names(), "info", "integral", "start_timestamp"}


#: Each returns a query with about this many operators.
SHAPES: dict[str, Callable[[int], str]] = {
    "sum": lambda count: "x" + " + x" * count,
    "power": lambda count: "x" + " ^ x" * count,
    "brackets": lambda count: "(" * count + "x" + ")" * count,
    "signs": lambda count: "-" * count + "x",
    "matchers": lambda count: "x{" + " or ".join(f'a{n}=~"b{n}.*"' for n in range(count)) + "}",
    "subqueries": lambda count: "rate(" * (count // 5) + "x" + "[1m:])" * (count // 5),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_ten_times_the_operators_take_at_most_twelve_times_the_calls(shape: str) -> None:
    def calls(count: int) -> int:
        events: list[str] = []
        use_in_every_way(SHAPES[shape](5))  # loads the kernels
        sys.setprofile(lambda _frame, event, _argument: events.append(event))
        try:
            use_in_every_way(SHAPES[shape](count))
        finally:
            sys.setprofile(None)
        return len(events)

    assert calls(250) <= 12 * calls(25)


@pytest.mark.parametrize("shape", ["sum", "power", "brackets", "signs"])
@pytest.mark.parametrize("call", ["abs({})", "sum({})", "absent_over_time({}[1m:])", "quantile_over_time(1, {}[1m:])"])
def test_the_deepest_queries_stay_below_the_recursion_limit(shape: str, call: str) -> None:
    query = f"({SHAPES[shape](MAX_OPERATORS - MAX_NESTED_CALLS - 1)})"
    for _ in range(MAX_NESTED_CALLS):
        query = call.format(query)

    def below_frames(count: int) -> None:  # as deep as the middleware above a view and a source below the evaluator
        below_frames(count - 1) if count else use_in_every_way(query)

    below_frames(120)
    assert "250 operators" in error_of(f"-{query}").problem


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_formatting_preserves_the_meaning(seed: int) -> None:
    random = Random(seed)
    for _ in range(100):
        parsed = parse(expression(random, 4))
        again = parse(format_expression(parsed))
        assert format_expression(again) == format_expression(parsed)
        assert with_sorted_matchers(tree(again)) == with_sorted_matchers(tree(parsed))


def with_sorted_matchers(value: object) -> object:
    if isinstance(value, dict):
        return {k: sorted(map(str, v)) if k == "matchers" else with_sorted_matchers(v) for k, v in value.items()}
    return list(map(with_sorted_matchers, value)) if isinstance(value, list) else value


def test_a_long_expression_is_formatted_in_lines() -> None:
    name = "x" * 90
    assert format_expression(parse(f"topk(3,rate({name}[7d]))>bool on(a)-(y@5)")).splitlines() == [
        "  topk(",
        "    3,",
        f"    rate({name}[1w])",
        "  )",
        "> bool on (a)",
        "  -(y @ 5.000)",
    ]


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_any_text_gives_a_result_or_a_query_error(seed: int) -> None:
    random, source = Random(seed), LoadedSeries()
    source.load(60_000, ["x{a='1', pod='a'} 1+1x9", "x{a='1', pod='b'} 1+2x9"])
    errors = []
    for _ in range(150):
        query = mistyped(random, expression(random, 3))
        with suppress(QueryError):
            try:
                use_in_every_way(query, source)
            except QuerySyntaxError as error:
                errors.append((query, error))
    assert 30 < len(errors) < 140
    assert all(0 <= error.start <= error.end <= len(query) for query, error in errors)
