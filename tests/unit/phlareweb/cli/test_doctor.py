"""Table tests of the diagnosis for each response, without a server."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from ingest.profiles.reasons import Reason
from phlareweb.cli.doctor import _ADVICE_BY_REASON as ADVICE
from phlareweb.cli.doctor import SERVICE, CheckStatus, _advice, judge_clock, judge_data, judge_reading
from phlareweb.cli.server import RejectedError, ServerResponse


@pytest.mark.parametrize(
    ("offset_seconds", "verdict"),
    [
        (None, CheckStatus.OK),
        (0.0, CheckStatus.OK),
        (-29.9, CheckStatus.OK),
        (30.0, CheckStatus.WARNING),
        (-599.0, CheckStatus.WARNING),
        (600.0, CheckStatus.FAILED),
        (-86_400.0, CheckStatus.FAILED),
    ],
)
def test_clock_skew_is_a_warning_from_30_seconds_and_a_failure_from_10_minutes(
    offset_seconds: float | None, verdict: CheckStatus
):
    finding = judge_clock("phlareweb", offset_seconds)

    assert finding.verdict is verdict
    assert bool(finding.advice) is (verdict is not CheckStatus.OK)


def graph(total: int, *missing: str) -> dict[str, Any]:
    return {"total": total, "sources": {"missing": [{"name": name, "reason": "timeout"} for name in missing]}}


@pytest.mark.parametrize(
    ("response", "verdict", "said"),
    [
        (graph(7), CheckStatus.OK, "once"),
        (graph(7, "ingester-1"), CheckStatus.WARNING, "ingester-1"),
        (graph(14), CheckStatus.FAILED, "14"),
        (graph(0), CheckStatus.FAILED, "missing"),
        (graph(0, "ingester-1"), CheckStatus.FAILED, "missing"),
        ({}, CheckStatus.FAILED, "missing"),
    ],
)
def test_a_profile_has_to_count_exactly_once(response: dict[str, Any], verdict: CheckStatus, said: str):
    finding = judge_reading("read", response, 7)

    assert finding.verdict is verdict
    assert said in finding.message


def test_only_faults_of_agents_are_warnings_and_many_services_are_counted():
    services = [{"service_name": name} for name in "aabcdefg"]
    findings = [
        {"topic": "fault", "title": "Known fault", "advice": "Upgrade.", "services": services},
        {"topic": "silent", "title": "Nothing received", "advice": "Look at its log.", "services": services[:1]},
    ]

    assert [(one.verdict, one.message, one.advice) for one in judge_data(findings)] == [
        (CheckStatus.WARNING, "Known fault: a, b, c, d, e and 2 more", "Upgrade."),
        (CheckStatus.NOTE, "Nothing received: a", "Look at its log."),
    ]


@pytest.mark.parametrize(("hop", "are_blamed"), [("push", True), ("agent push", True), ("access", False)])
def test_ingesters_are_not_blamed_for_every_incomplete_query(hop: str, are_blamed: bool):
    ready = SimpleNamespace(request=lambda *_: ServerResponse(200, {}, b"ready"))
    advice = _advice(ready, RejectedError(503, "ingester_unavailable", "It is away."), hop)
    assert ("Too few ingesters" in advice) == are_blamed


def test_advice_is_given_for_reasons_that_exist():
    assert set(ADVICE) <= {reason.value for reason in Reason}
    assert SERVICE == "phlare-doctor"
