"""``phlare history`` and ``phlare where`` print a table, and say what it covers and what is missing from it."""

from __future__ import annotations

import pytest

from tests.support.clients.history_command import DAY_MS, run

POINT = {"timestamp_ms": 20_000 * DAY_MS, "self_value": 10**9, "total_value": 3 * 10**9, "whole": 4 * 10**9}
RESPONSE = {
    "unit": "nanoseconds",
    "step_ms": DAY_MS,
    "from_ms": 20_000 * DAY_MS,
    "until_ms": 20_001 * DAY_MS,
    "missing": [{"from_ms": 20_000 * DAY_MS + 79_200_000, "until_ms": 20_001 * DAY_MS}],
    "repeated": [],
    "series": [{"labels": {"version": "1.5"}, "points": [{**POINT, "profiles": 7}]}],
}


def test_each_day_has_its_share_by_version(monkeypatch: pytest.MonkeyPatch) -> None:
    served, result = run(monkeypatch, RESPONSE, "--service", 'a"b', "--by", "version")
    assert result.exit_code == 0, result.output
    assert " ".join(result.stdout.splitlines()[1].split()) == "2024-10-04 1.5 75.0 % 3 s 25.0 % 1 s 7"
    assert result.stderr.splitlines() == [
        "Totals per 1d, 2024-10-04 00:00 to 2024-10-05 00:00 UTC.",
        "Incomplete: 2024-10-04 22:00 to 2024-10-05 00:00. "
        "These hours are not compacted yet, or older than the oldest roll-up.",
    ]
    assert served.path == "/api/v1/history"
    assert (served.parameters["query"], served.parameters["group_by"]) == (r'{service_name="a\"b"}', "version")


def test_hours_that_may_be_double_counted_get_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    _, result = run(monkeypatch, {**RESPONSE, "repeated": RESPONSE["missing"]})
    assert "Totals for 2024-10-04 22:00 to 2024-10-05 00:00" in result.stderr


def test_each_release_with_the_function_is_listed_with_its_times(monkeypatch: pytest.MonkeyPatch) -> None:
    span = {"from_ms": RESPONSE["from_ms"], "until_ms": RESPONSE["until_ms"]}
    labels = [{"service_name": "sh\x1bop", "version": "1.5"}, {"service_name": "shop"}]
    found = [{**span, "function": "worker", "labels": one, "profile_types": [], "profiles": 7} for one in labels]
    response = {**span, "missing": RESPONSE["missing"], "occurrences": found}
    served, result = run(monkeypatch, response, "--prefix", command="where")
    assert result.exit_code == 0, result.output
    assert [" ".join(line.split()) for line in result.stdout.splitlines()] == [
        "function service_name version first (UTC) last (UTC) profiles",
        r"worker sh\x1bop 1.5 2024-10-04 00:00 2024-10-05 00:00 7",
        "worker shop - 2024-10-04 00:00 2024-10-05 00:00 7",
    ]
    assert result.stderr.splitlines()[0] == "Searched 2024-10-04 00:00 to 2024-10-05 00:00 UTC."
    assert (served.path, served.parameters["prefix"], served.parameters["from"]) == (
        "/api/v1/occurrences",
        "true",
        "now-365d",
    )


def test_unknown_function_does_not_print_an_empty_table(monkeypatch: pytest.MonkeyPatch) -> None:
    _, result = run(monkeypatch, {**RESPONSE, "series": []})
    assert result.stdout == "work was not found in the roll-ups of this range.\n"
