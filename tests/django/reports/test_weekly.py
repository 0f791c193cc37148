"""The webhook gets each tenant's weekly report once, from the first worker. Only a failed delivery is repeated."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
from django.conf import settings as current

from ingest.adapters.insights.report_records import OrmLedger
from ingest.insights.reports.report import Report
from ingest.insights.reports.weekly import CLAIM_MS, DELAY_MS, WeeklyReports
from ingest.insights.service_stats.usage import Period
from ingest.jobs.reports import send_weekly
from ingest.models import BlockRecord
from ingest.operations.duties import Duty, enabled_duties
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_WEEK
from tests.support.clients.scripted_server import Script, ScriptedResponse, serving
from tests.support.comparing.fortnight import BOTH, END_MS, Fortnight
from tests.support.singletons import override
from tests.support.site.fakes import MemoryQuerier, default_settings

pytestmark = pytest.mark.django_db
MONDAY_MS = END_MS + DELAY_MS
TAKEN, UNAVAILABLE, TOO_LARGE = ScriptedResponse(200), ScriptedResponse(503), ScriptedResponse(413)


class NoRecords:
    """An unavailable store of receiver states."""

    def note(self, *_noted: object) -> None:
        raise UnavailableError

    record_rejection = pause_seconds = note


@contextmanager
def chat(settings: Any, *responses: ScriptedResponse, **more: object) -> Iterator[tuple[Script, MemoryQuerier]]:
    """Two tenants with a fortnight of profiles, one without any, and the webhook."""
    rows = [*Fortnight(tenant="a").release("shop", 58).rows, *Fortnight(tenant="b").run("mail", BOTH).rows]
    for tenant in "abc":
        sizes = dict.fromkeys(
            ("min_time_ns", "series", "profiles", "rows", "samples", "size_bytes", "objects_count"), 1
        )
        BlockRecord.objects.create(
            ulid=tenant, tenant=tenant, max_time_ns=END_MS * 1_000_000, created_at=datetime.now(UTC), **sizes
        )
    querier = MemoryQuerier(rows, END_MS)
    parts = {"querier": querier, "tenant_settings": default_settings(), "receiver_records": NoRecords()}
    with serving(*responses) as script, override(**parts):
        chosen = {"weekly_report": True, **more}
        settings.INGEST = replace(current.INGEST, release_webhook=script.url, multitenancy_enabled=True, **chosen)
        yield script, querier


def notifications(script: Script) -> list[tuple[str, int]]:
    return [(one["tenant"], one["until_ms"]) for one in (json.loads(body) for _, _, body in script.requests)]


def test_on_monday_morning_each_tenant_gets_one_report(settings: Any) -> None:
    with chat(settings, TAKEN, site_url="https://profiles.example") as (script, _):
        for now_ms in (MONDAY_MS - 60_000, MONDAY_MS, MONDAY_MS + 60_000, MONDAY_MS + MS_PER_WEEK - 60_000):
            send_weekly(now_ms)
    before = END_MS - MS_PER_WEEK
    assert notifications(script) == [("a", before), ("b", before), ("a", END_MS), ("b", END_MS)]
    assert json.loads(script.requests[2][2])["text"].splitlines() == [
        "All services: a week, Mon 2024-01-01 00:00 to Mon 2024-01-08 00:00 UTC · tenant a",
        "Cores: 3.31 (+65 % compared with the previous 7 days)",
        "• shop 1.5: load_tax_rate is new: 50 % of CPU, called from serve. At equal load that adds 2.00 cores. "
        "See `load_tax_rate.py:78`.",
        f"https://profiles.example/report?from={before}&until={END_MS}&tenant=a",
    ]


def test_an_undelivered_report_is_retried_after_an_hour_and_a_rejected_report_is_not(settings: Any) -> None:
    with chat(settings, UNAVAILABLE, TOO_LARGE, TAKEN) as (script, _):
        for now_ms in (MONDAY_MS, MONDAY_MS + CLAIM_MS // 2):
            send_weekly(now_ms)
        assert len(script.requests) == 2
        for now_ms in (MONDAY_MS + 2 * CLAIM_MS, MONDAY_MS + 4 * CLAIM_MS):
            send_weekly(now_ms)
    assert [tenant for tenant, _ in notifications(script)] == ["a", "b", "a"]


def test_a_report_that_cannot_be_built_is_built_later(settings: Any) -> None:
    with chat(settings, TAKEN) as (script, querier):
        querier.error = UnavailableError("No ingester answers.")
        send_weekly(MONDAY_MS)
        querier.error = None
        send_weekly(MONDAY_MS + 2 * CLAIM_MS)
    assert notifications(script) == [("a", END_MS), ("b", END_MS)]


@pytest.mark.parametrize("is_enabled", [True, False])
def test_weekly_reports_can_be_disabled_apart_from_release_messages(settings: Any, is_enabled: bool) -> None:
    with chat(settings, TAKEN, weekly_report=is_enabled):
        jobs_that_run = enabled_duties(settings.INGEST)
    assert Duty.RELEASE_MESSAGES in jobs_that_run
    assert (Duty.WEEKLY_REPORT in jobs_that_run) == is_enabled


def test_only_one_worker_builds_a_report_at_a_time() -> None:
    report, sent = Fortnight().run("shop", BOTH).report(), list[str]()

    def worker(name: str, meanwhile: WeeklyReports | None = None) -> WeeklyReports:
        def make(tenant: str, _week: Period) -> Report:
            if meanwhile is not None:
                meanwhile.send_if_due(tenant, MONDAY_MS + 1000)
            return report

        def send(_report: Report) -> bool:
            sent.append(name)
            return True

        return WeeklyReports(OrmLedger(), make, send)

    worker("first", meanwhile=worker("second")).send_if_due("a", MONDAY_MS)
    assert sent == ["first"]
