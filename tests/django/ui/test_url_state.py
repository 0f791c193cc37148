"""Converts page state to a query string and back, in Node.js if it is installed."""

import json

import pytest

from tests.support.site.page_modules import in_node

pytestmark = pytest.mark.external  # node

DEFAULTS = {"type": "", "range": "1h", "label": [], "view": ["flame"]}


def read(search: str) -> object:
    return in_node("lib/state", f"readState({json.dumps(search)}, {json.dumps(DEFAULTS)})")


def write(search: str, values: dict[str, object]) -> object:
    return in_node("lib/state", f"writeState({json.dumps(search)}, {json.dumps(values)}, {json.dumps(DEFAULTS)})")


@pytest.mark.parametrize(
    ("search", "changed"),
    [
        ("", {}),
        ("?type=cpu", {"type": "cpu"}),
        ("?range=&type=a%20b", {"range": "", "type": "a b"}),
        ("?label=a&label=b", {"label": ["a", "b"]}),
        ("?view=", {"view": []}),
        ("?unknown=1", {}),
    ],
)
def test_values_are_read_and_the_rest_are_defaults(search: str, changed: dict[str, object]) -> None:
    assert read(search) == DEFAULTS | changed


@pytest.mark.parametrize(
    ("search", "values", "expected"),
    [
        ("", {}, ""),
        ("?type=old", {"type": ""}, ""),
        ("?tenant=a", {"type": "cpu"}, "?tenant=a&type=cpu"),
        ("", {"label": ["a", "b=c"]}, "?label=a&label=b%3Dc"),
        ("", {"view": []}, "?view="),
        ("?range=6h", {"range": "1h"}, ""),
    ],
)
def test_defaults_are_omitted_and_other_parameters_stay(search: str, values: dict[str, object], expected: str) -> None:
    assert write(search, values) == expected


@pytest.mark.parametrize(
    "values",
    [
        {"type": "a&b=c#d?e", "range": "ü", "label": ['{x="y"}', "+ %"], "view": ["flame", "table"]},
        {"type": "", "range": "", "label": [], "view": []},
    ],
)
def test_state_survives_a_round_trip(values: dict[str, object]) -> None:
    assert read(str(write("?tenant=t", values))) == values


@pytest.mark.parametrize(
    ("path", "parameters", "expected"),
    [
        ("/a", {}, "/a"),
        ("/a", {"x": "", "y": None, "z": 0}, "/a?z=0"),
        ("/a", {"x": ["1", "", "2"]}, "/a?x=1&x=2"),
        ("/a", {"q": '{a="b"}'}, "/a?q=%7Ba%3D%22b%22%7D"),
    ],
)
def test_parameters_that_are_empty_are_not_sent(path: str, parameters: dict[str, object], expected: str) -> None:
    assert in_node("lib/urls", f"withParameters({json.dumps(path)}, {json.dumps(parameters)})") == expected
