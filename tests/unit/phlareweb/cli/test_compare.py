"""``phlare compare`` exits with 1 only for a significant change above the limit. All output formats escape names."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from ingest.insights.releases.analysis.comparison import ComparisonVerdict
from phlareweb.cli.comparison_formats import Limit, as_junit, as_markdown, as_text
from phlareweb.cli.main import cli
from phlareweb.cli.selection import CPU_TYPE
from phlareweb.cli.server import Parameters, RejectedError, Server, ServerUnreachableError

EVIL = "a`b|c<script>\x1b[31m"


def finding(function: str, points: float, **more: Any) -> dict[str, Any]:
    shares = {"left_share": 0.1, "right_share": 0.1 + points / 100, "points": points}
    return (
        {"function": function, "change": "grew", "callers": ["main"], "is_certain": True, "is_cause": True}
        | shares
        | more
    )


def comparison(*findings: dict[str, Any], **more: Any) -> dict[str, Any]:
    sentence = f"{findings[0]['function']} grew, called from main." if findings else "No function changed."
    doubts = {"why_unsure": "", "may_be_worse": True}
    return {"sentence": sentence, "verdict": "slower", **doubts, "findings": list(findings)} | more


@pytest.fixture
def sent_parameters(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """The parameters that the server received. The server responds that ``render`` grew by three points."""
    seen: dict[str, str] = {}

    def get(_server: Server, path: str, parameters: Parameters = ()) -> dict[str, Any]:
        if path == "/api/v1/series":
            return {"series": [{"__profile_type__": "process_cpu:cpu:nanoseconds:cpu:nanoseconds"}]}
        if path in ("/api/v1/releases", "/api/v1/labels/build/values"):
            earlier = [] if dict(parameters)["from"].startswith("now") else ["2026-03-01"]
            return {"label": "build", "names": ["1.4.0", "42", "2026-03-02", *earlier]}
        seen.update(parameters)
        return comparison(
            finding("render", 3.0), finding("parse", -4.0, is_cause=False), finding("luck", 9, is_certain=False)
        )

    monkeypatch.setattr(Server, "get", get)
    return seen


@pytest.mark.parametrize(
    ("limit", "code"), [("+2pp", 1), ("+3.5pp", 0), ("-2pp", 1), ("-5pp", 0), ("3.5", 1), ("much", 2), ("5000pp", 2)]
)
def test_fail_if_threshold_determines_the_exit_code(sent_parameters: dict[str, str], limit: str, code: int) -> None:
    ended = CliRunner().invoke(cli, ["compare", "--base", 'version="1"', "--head", 'version="2"', "--fail-if", limit])
    assert ended.exit_code == code, ended.output


def test_the_method_is_sent(sent_parameters: dict[str, str]) -> None:
    CliRunner().invoke(cli, ["compare", "--base", 'v="1"', "--head", 'v="2"', "--method", "shares"])
    assert sent_parameters["method"] == "shares"


def test_a_change_that_may_be_load_says_so_first_and_gets_no_tick() -> None:
    result, limit = comparison(finding("cart", 20), verdict="load"), Limit("+", 1)
    assert as_text(result, limit).startswith("Cannot tell a change of load from a regression.")
    assert as_markdown(result, limit).startswith("❔ Cannot tell")
    assert 'errors="1"' in as_junit(result, limit)


def test_a_regression_below_the_threshold_gets_no_tick() -> None:
    assert as_markdown(comparison(finding("cart", 2), verdict="slower"), Limit("+", 5)).startswith("⚠️")


def test_base_and_head_accept_a_selector_or_a_timestamp(sent_parameters: dict[str, str]) -> None:
    words = ["compare", "--service", "web", "--from", "now-10m", "--base", "1700000000", "--head", '{version="2"}']
    assert CliRunner().invoke(cli, words).exit_code == 1
    assert (sent_parameters["left_query"], sent_parameters["right_query"]) == (
        '{service_name="web"}',
        '{version="2", service_name="web"}',
    )
    assert (sent_parameters["left_from"], sent_parameters["left_until"]) == ("1700000000000", "1700000600000")
    assert (sent_parameters["right_from"], sent_parameters["right_until"], sent_parameters["smallest_change"]) == (
        "now-10m",
        "now",
        "1.0",
    )


def test_base_and_head_accept_the_names_of_existing_releases(sent_parameters: dict[str, str]) -> None:
    assert CliRunner().invoke(cli, ["compare", "--base", "1.4.0", "--head", "42"]).exit_code == 1
    assert (sent_parameters["left_query"], sent_parameters["right_query"]) == ('{build="1.4.0"}', '{build="42"}')
    wrong = CliRunner().invoke(cli, ["compare", "--base", "1.4.0", "--head", "1.5.0"])
    assert (wrong.exit_code, "1.4.0, 42" in wrong.output) == (2, True)


@pytest.mark.parametrize(
    ("base", "code", "query"),
    [("2026-03-02", 1, '{build="2026-03-02"}'), ("2026-03-01", 2, None), ("2026-02-28", 1, "{}")],
    ids=["a release", "a release outside the range", "a time"],
)
def test_a_date_is_a_time_only_if_no_release_has_that_name(
    sent_parameters: dict[str, str], base: str, code: int, query: str | None
) -> None:
    assert CliRunner().invoke(cli, ["compare", "--base", base, "--head", "42"]).exit_code == code
    assert sent_parameters.get("left_query") == query


@pytest.mark.parametrize("error", [RejectedError(503, "unavailable", "later"), ServerUnreachableError("nobody")])
def test_a_server_that_does_not_respond_is_no_regression(monkeypatch: pytest.MonkeyPatch, error: Exception) -> None:
    def get(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(Server, "get", get)
    ended = CliRunner().invoke(cli, ["compare", "--base", 'version="1"', "--head", 'version="2"'])
    assert ended.exit_code == 2


def test_function_names_are_escaped_in_text_markdown_and_junit(sent_parameters: dict[str, str]) -> None:
    reported = comparison(finding(EVIL, 3.0))
    limit = Limit("+", 1)
    assert "\x1b" not in as_text(reported, limit)
    markdown = as_markdown(reported, limit)
    assert markdown.splitlines()[0] == r"❌ ``a`b\|c<script>\x1b[31m`` grew, called from `main`."
    failure = ElementTree.fromstring(as_junit(reported, limit)).find("testcase/failure")
    assert failure is not None
    assert failure.get("message") == r"a`b|c<script>\x1b[31m grew, called from main."


def test_inconclusive_comparison_is_an_error_and_does_not_pass() -> None:
    unsure = comparison(verdict="unsure", why_unsure="Too few.")
    suite = ElementTree.fromstring(as_junit(unsure, Limit("+", 1)))
    assert (suite.get("failures"), suite.get("errors")) == ("0", "1")
    assert as_markdown(unsure, Limit("+", 1)).startswith("❔")


@pytest.mark.parametrize("format_name", ["text", "markdown", "junit", "json"])
@pytest.mark.parametrize("verdict", ComparisonVerdict)
def test_only_a_comparison_with_a_verdict_exits_with_0(
    monkeypatch: pytest.MonkeyPatch, verdict: ComparisonVerdict, format_name: str
) -> None:
    monkeypatch.setattr(Server, "get", lambda *_: comparison(verdict=verdict))
    words = ["compare", "--base", 'v="1"', "--head", 'v="2"', "--type", CPU_TYPE, "--format", format_name]
    assert CliRunner().invoke(cli, words).exit_code == (4 if verdict in ("unsure", "load") else 0)


def test_load_never_fails_and_never_hides_a_regression() -> None:
    limit = Limit("+", 2)
    assert not limit.violations(comparison(finding("search", 11, load_points=11), verdict="load"))
    assert not limit.violations(
        comparison(finding("render", -16), finding("search", 7, is_cause=False), verdict="faster")
    )
    mixed = comparison(finding("search", 9, load_points=9), finding("tax", -1, load_points=-6))
    assert [one["function"] for one in limit.violations(mixed)] == ["tax"]


def test_a_slower_route_fails_and_its_name_stays_text() -> None:
    left, right = {"cpu_ns": 21e6, "queries": 3}, {"cpu_ns": 38e6, "queries": 41}
    result = comparison(
        sentence=f"{EVIL} takes more.", handlers=[{"name": EVIL, "left": left, "right": right, "points": 5}]
    )
    assert [bool(Limit("+", points).violations(result)) for points in (2, 6)] == [True, False]
    assert r"| ``a`b\|c<script>\x1b[31m`` | 21 ms | 38 ms | 3.0 | 41.0 | +5.0 |" in as_markdown(result, Limit("+", 2))
    assert "\x1b" not in as_text(result, Limit("+", 2)) + as_junit(result, Limit("+", 2))


def test_a_route_that_waits_much_longer_shows_its_durations_and_no_absurd_points() -> None:
    left, right = ({"cpu_ns": 1e6, "queries": 0, "duration_ns": duration_ns} for duration_ns in (1e8, 2.1e9))
    route = {"name": "/a", "left": left, "right": right, "points": 2000.0, "duration_change": "grew"}
    assert "| 100 ms | 2.1 s | over +100 |" in as_markdown(comparison(handlers=[route]), Limit("+", 2))
