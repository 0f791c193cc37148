"""Parsing a server's responses: profile types, times and the call tree."""

from __future__ import annotations

from typing import Any

import click
import pytest
from click.testing import CliRunner
from hypothesis import example, given
from hypothesis import strategies as st

from ingest.profiles.labels.selector import Matcher, parse_selector
from ingest.profiles.reasons import Rejection
from phlareweb.cli.main import cli
from phlareweb.cli.query import call_tree, earlier
from phlareweb.cli.selection import QueryOptions
from tests.support.clients.scripted_server import ScriptedResponse, serving

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
WALL = "wall:wall:nanoseconds:wall:nanoseconds"
HEAP = [f"memory:{kind}:space:bytes" for kind in ("alloc_space:bytes", "inuse_space:bytes")]


class Served:
    """A server that knows the profile types of a few selectors."""

    def __init__(self, **types: list[str]) -> None:
        self.types = types

    def get(self, path: str, parameters: list[tuple[str, str]]) -> dict[str, Any]:
        assert path == "/api/v1/series"
        assert not isinstance(parse_selector(dict(parameters)["query"]), Rejection)
        found = next((types for name, types in self.types.items() if f'"{name}"' in dict(parameters)["query"]), [])
        return {"series": [{"__profile_type__": one} for one in found]}


def chosen_type(selector: str, served: Served) -> str:
    return dict(QueryOptions(selector, "", "now-1h", "now").parameters(served))["profile_type"]  # type: ignore[arg-type]


def test_the_type_is_that_of_the_selected_series() -> None:
    served = Served(cart=HEAP[:1], web=[CPU, *HEAP])
    assert chosen_type('{service_name="cart"}', served) == HEAP[0]
    assert chosen_type('{service_name="web"}', served) == CPU


@pytest.mark.parametrize(
    ("selector", "service", "query"),
    [
        ("web", "", '{service_name="web"}'),
        ("{}", "web", '{service_name="web"}'),
        ('{route="/a",}', "web", '{route="/a", service_name="web"}'),
    ],
)
def test_a_service_is_selected_by_its_name(selector: str, service: str, query: str) -> None:
    parameters = QueryOptions(selector, "", "now-1h", "now", service).parameters(Served(web=[CPU]))  # type: ignore[arg-type]
    assert dict(parameters)["query"] == query


@given(st.text("aZ7_.-/@é", min_size=1, max_size=6))
@example("shop.api")
def test_any_name_that_no_series_has_selects_the_service(name: str) -> None:
    query = QueryOptions(name, "", "now-1h", "now").resolved(Served())  # type: ignore[arg-type]
    assert parse_selector(query.selector) == (Matcher("service_name", "=", name),)


@pytest.mark.parametrize(
    ("typed", "expected"),
    [("wall", WALL), ("CPU", CPU), ("memory", HEAP[1]), ("alloc", HEAP[0]), ("calls", "calls:calls:count::")],
)
def test_a_part_of_a_type_selects_the_usual_type(typed: str, expected: str) -> None:
    others = ["call_samples:wall:nanoseconds::", "call_samples:cpu:nanoseconds::", "wall:sample:count:wall:nanoseconds"]
    served = Served(web=[CPU, WALL, *HEAP, *others, "calls:calls:count::", "calls:duration:nanoseconds::"])
    assert dict(QueryOptions("web", typed, "now-1h", "now").parameters(served))["profile_type"] == expected  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("arguments", "wall_ns", "expected"),
    [
        (['{route="/a"}'], 1000, WALL),
        (['{route="/a"}'], 150, CPU),
        (['{route="/a"}', "--type=cpu"], 1000, CPU),
        (['{route="/a"}', "--json"], 1000, CPU),
        ([], 1000, CPU),
    ],
)
def test_top_shows_wall_time_for_a_route_that_waits(arguments: list[str], wall_ns: int, expected: str) -> None:
    def top(name: str, total: int) -> ScriptedResponse:
        functions = [{"name": name, "self": total, "total": total}]
        return ScriptedResponse(
            200, {"total": total, "unit": "nanoseconds", "profiles": 1, "count": 1, "functions": functions}
        )

    types = ScriptedResponse(200, {"series": [{"__profile_type__": CPU}, {"__profile_type__": WALL}]})
    with serving(types, top(CPU, 100), top(WALL, wall_ns)) as server:
        output = CliRunner().invoke(cli, ["top", "--url", server.url, *arguments]).output
    assert expected in output
    assert ("only 10.0 % of these calls' time is CPU time" in output) == (expected == WALL)


def test_ambiguous_profile_type_error_lists_the_candidates() -> None:
    with pytest.raises(click.UsageError, match=r"alloc_space.*inuse_space"):
        chosen_type('{service_name="cart"}', Served(cart=HEAP))


@pytest.mark.parametrize(
    ("selector", "says"),
    [
        ("shop", "No service or series is named shop"),
        ("{}", "no data"),
        ('{service_name="nobody"}', "No profile matches"),
    ],
)
def test_selector_without_matches_is_reported(selector: str, says: str) -> None:
    with pytest.raises(click.ClickException, match=says):
        chosen_type(selector, Served(cart=HEAP))


@pytest.mark.parametrize(
    ("start", "by", "expected"),
    [
        ("now", "1h", "now-1h"),
        ("now-1h", "1d", "now-25h"),
        ("now-90s", "30m", "now-1890s"),
        ("1700000000000", "10s", "1699999990000"),
        ("2h ago", "1h30m", "now-210m"),
        ("2026-01-31 08:00", "1 day", "1769760000000"),
    ],
)
def test_relative_times_are_parsed(start: str, by: str, expected: str):
    assert earlier(start, by) == expected


@pytest.mark.parametrize(("start", "by"), [("yesterday", "1h"), ("now-x", "1h"), ("now-1h", "h")])
def test_invalid_time_or_duration_is_rejected(start: str, by: str):
    with pytest.raises(click.UsageError, match="write"):
        earlier(start, by)


GRAPH: dict[str, Any] = {
    "unit": "count",
    "names": ["total", "main", "run", "idle"],
    "total": 100,
    "levels": [[0, 100, 0, 0], [0, 100, 10, 1], [10, 89, 89, 2, 0, 1, 1, 3]],
}


def test_each_node_is_a_line_under_its_parent():
    assert call_tree(GRAPH, depth=10, least=0.0) == [
        "       100  100.0 %  total",
        "       100  100.0 %    main",
        "        89   89.0 %      run",
        "         1    1.0 %      idle",
    ]


def test_small_or_deep_nodes_are_omitted():
    assert [line.split()[-1] for line in call_tree(GRAPH, depth=10, least=0.05)] == ["total", "main", "run"]
    assert [line.split()[-1] for line in call_tree(GRAPH, depth=1, least=0.0)] == ["total", "main"]


def test_a_graph_without_values_is_its_root():
    empty = {"unit": "count", "names": ["total"], "total": 0, "levels": [[0, 0, 0, 0]]}

    assert call_tree(empty, depth=10, least=0.0) == ["         0    0.0 %  total"]


@pytest.mark.parametrize(
    "types",
    [
        ["wall:wall:nanoseconds:wall:nanoseconds", "wall:wall:microseconds:wall:microseconds"],
        ["process_cpu:cycles:count::", "process_cpu:samples:count::"],
    ],
)
def test_a_file_that_is_stored_under_two_types_needs_no_choice(types: list[str]) -> None:
    assert chosen_type('{service_name="file"}', Served(file=types)) == types[0]
