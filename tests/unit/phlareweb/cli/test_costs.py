"""``phlare costs`` prints a table for each list in the response, and the basis of the averages."""

from __future__ import annotations

import pytest

from tests.support.clients.history_command import DAY_MS, run

WHOLE = {
    "from_ms": 20_000 * DAY_MS,
    "until_ms": 20_001 * DAY_MS,
    "cores": 7,
    "service_count": 2,
    "is_lower_bound": False,
}
RESPONSE = {
    **WHOLE,
    "services": [{"service": "shop\x1b", "self_cores": 2, "total_cores": 3, "self_per_month": 58.4, "services": 1}],
    "callers": [{"function": "reply", "total_cores": 3, "total_per_month": None, "services": 1}],
    "sources": {"missing": [{"name": "rollups/01J", "reason": "has no costs"}]},
}


def test_a_library_has_a_table_of_services_and_one_of_callers(monkeypatch: pytest.MonkeyPatch) -> None:
    served, result = run(monkeypatch, RESPONSE, "--total", command="costs")
    assert served.parameters == {"library": "work", "order": "total", "from": "now-24h", "until": "now", "limit": "20"}
    assert [" ".join(line.split()).lower() for line in result.stdout.splitlines()] == [
        "self cores total cores self a month service",
        "2.000 3.000 58.40 shop\\x1b",
        "",
        "total cores services caller",
        "3.000 1 reply",
    ]
    assert "7.000 cores in 2 services.\nLeft out: rollups/01J has no costs." in result.stderr


def test_library_that_did_not_run_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    _, result = run(monkeypatch, {**WHOLE, "services": [], "sources": {"missing": []}}, command="costs")
    assert result.stdout == "work took no CPU time.\n"
