"""``app{key=value}``: its meaning, invalid forms, and the series labels that it produces."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.formats.app_name import MAX_CHARS, AppName, parse_app_name
from ingest.profiles.reasons import Reason, Rejection


@pytest.mark.parametrize(
    ("text", "app", "labels"),
    [
        ("checkout", "checkout", {}),
        ("  checkout  ", "checkout", {}),
        ("shop/checkout-v2.cpu_1", "shop/checkout-v2.cpu_1", {}),
        ("app{}", "app", {}),
        ("app{a=b}", "app", {"a": "b"}),
        ("app{ a = b , c = d }", "app", {"a": "b", "c": "d"}),
        ('app{a="b"}', "app", {"a": '"b"'}),
        ("app{a=b=c}", "app", {"a": "b=c"}),
        ("app{a=}", "app", {"a": ""}),
        ("app{a={b}", "app", {"a": "{b"}),
        ("app{a=1,a=2}", "app", {"a": "2"}),
        ("app{otel.scope.name=com.grafana.pyroscope/go}", "app", {"otel.scope.name": "com.grafana.pyroscope/go"}),
        ("app{a=b,}", "app", {"a": "b"}),
        ("app{a=b,c=d", "app", {"a": "b"}),
        ("app{a=b", "app", {}),
        ("app{a", "app", {}),
        ("app{", "app", {}),
        ("app{a=b}x{c=d}", "app", {"a": "b"}),
        ("app{a=søk}", "app", {"a": "søk"}),
    ],
)
def test_names_that_are_read(text: str, app: str, labels: dict[str, str]):
    assert parse_app_name(text) == AppName(app, labels)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "missing"),
        ("   ", "missing"),
        ("{a=b}", "missing"),
        ("my app", "application name"),
        ("søk", "application name"),
        ("app\n", None),
        ("a:b", "application name"),
        ("app{=b}", "label name"),
        ("app{a-b=c}", "label name"),
        ("app{a b=c}", "label name"),
        ("app{a,b=c}", "label name"),
        ("a" * (MAX_CHARS + 1), "characters"),
    ],
)
def test_names_that_are_rejected(text: str, says: str | None):
    result = parse_app_name(text)
    if says is None:
        assert result == AppName("app", {})
        return
    assert isinstance(result, Rejection)
    assert result.reason is Reason.BAD_REQUEST
    assert says in result.message
    assert len(result.message) < 300


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ({}, (("service_name", "svc"),)),
        ({"a": "b"}, (("service_name", "svc"), ("a", "b"))),
        (
            {"__session_id__": "1", "__name__": "x", "__delta__": "y"},
            (("service_name", "svc"), ("__session_id__", "1")),
        ),
        ({"service_name": "mine"}, (("app_name", "svc"), ("service_name", "mine"))),
        ({"service_name": "mine", "app_name": "also"}, (("service_name", "mine"), ("app_name", "also"))),
    ],
)
def test_the_labels_of_a_series(labels: dict[str, str], expected: tuple[tuple[str, str], ...]):
    assert AppName("app", labels).series_labels("svc") == expected


@given(st.text())
def test_any_text_is_read_or_rejected(text: str):
    assert isinstance(parse_app_name(text), AppName | Rejection)


def read_by_character(text: str) -> AppName | None:
    """The grammar as a character-by-character scanner. Returns None for invalid input."""
    app, state, key, value = "", "app", "", ""
    labels: dict[str, str] = {}
    for char in text:
        if state == "app":
            if char == "{":
                state = "key"
            else:
                app += char
        elif state == "key":
            if char == "}":
                state = "done"
            elif char == "=":
                state = "value"
            else:
                key += char
        elif state == "value":
            if char in ",}":
                key = key.strip()
                if not key or any(c not in "ab." for c in key):
                    return None
                labels[key] = value.strip()
                key, value = "", ""
                state = "key" if char == "," else "done"
            else:
                value += char
    app = app.strip()
    return AppName(app, labels) if app and all(c in "ab." for c in app) else None


@given(st.text("ab.{}=, \"'", max_size=25))
def test_parser_matches_a_character_scanner(text: str):
    result = parse_app_name(text)
    assert (None if isinstance(result, Rejection) else result) == read_by_character(text)
