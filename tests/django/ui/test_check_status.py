"""The service's page, the REST API and ``phlare checks`` say why there was no message."""

import time
from pathlib import Path

import pytest
from django.test import Client
from prometheus_client import REGISTRY

from ingest.adapters.insights import finding_records
from ingest.adapters.insights.check_metrics import observe_check
from ingest.insights.findings.scope import CheckResult, ServiceInventory
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState
from ingest.insights.findings.suppression import SuppressedChange, SuppressionRule
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS
from phlareweb.common.text.check_lines import check_lines
from tests.support.findings.outage import TENANT, Outage
from tests.support.findings.simulated_process import steady
from tests.support.findings.troubles import cascade
from tests.support.site.process_state_site import MARKUP, process, site_with

pytestmark = pytest.mark.django_db


def test_suppressed_changes_and_failing_checks_are_shown(tmp_path: Path, client: Client) -> None:
    now_ms = time.time_ns() // 10**6
    changes = tuple(
        SuppressedChange(
            service=name, subject=name, text=MARKUP, rules=(rule, "LATER"), since_ms=now_ms, last_ms=now_ms
        )
        for name, rule in (("shop", "DEPLOYED"), ("blog", "LULL"))
    )
    rows = (
        CheckRow(CheckKey("services"), CheckResult(state={"shop": ServiceInventory({CALLS.id, CALL_DURATION.id})})),
        CheckRow(CheckKey("shortfalls"), CheckResult(suppressed=changes), succeeded_ms=60_000),
        CheckRow(CheckKey("rises", "shop"), problem="Too many series."),
    )
    finding_records.save(TENANT, FindingsState(), {row.key: row for row in rows})

    with site_with(tmp_path, process(0).serve(-60, 0, steady(-60, 0))) as site:
        page = site.page("/service", service="shop", tab="checks")
        lines = list(check_lines(client.get("/api/v1/checks", {"service": "shop"}).json()))

    for text in (page, "\n".join(lines)):
        assert SuppressionRule.DEPLOYED.value in text
        assert "Too many series." in text
        assert "related calls" not in text
    assert MARKUP not in page
    assert "  shortfalls (missing work): ran at 1970-01-01 00:01:00 UTC" in lines
    assert "  stalls (blocked event loops): no recent data of this kind" in lines


@pytest.mark.parametrize(("minutes", "rules"), [(3, ["not_persistent"]), (9, [])])
def test_an_incident_is_listed_unless_it_has_notified(
    outage: Outage,
    client: Client,
    minutes: int,
    rules: list[str],
) -> None:
    outage.tick(minutes, cascade(minutes, outage.start_ms))
    outage.tick(minutes + 1, [])

    unreported = client.get("/api/v1/checks", {"service": "gateway"}).json()["unreported"]

    assert [rule["name"] for change in unreported for rule in change["rules"]] == rules


def test_a_failed_run_does_not_move_the_time_of_the_last_success() -> None:
    observe_check("test", 2.0, [CheckRow(CheckKey("test"), succeeded_ms=5000)])
    observe_check("test", 1.0, [CheckRow(CheckKey("test"), problem="Timeout.")])

    names = "duration_seconds_sum", "failures_total", "last_success_timestamp_seconds"
    assert [REGISTRY.get_sample_value(f"phlare_check_{name}", {"check": "test"}) for name in names] == [3, 1, 5]
