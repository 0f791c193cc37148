"""An outage of several services that the real incident tracker follows."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import pytest
from django.test import Client

from ingest.adapters.insights import destination_records
from ingest.alerting.rules.alerts import Alert
from ingest.alerting.rules.notifier import AlertOrigin, Receiver
from ingest.alerting.rules.payloads import for_webhook
from ingest.application import silences
from ingest.insights.findings.findings import Finding
from ingest.jobs import incidents
from phlareweb.common.calls.measures import Measure
from tests.support.findings.simulated_process import Call, SimulatedProcess, tenant_of
from tests.support.findings.stored_incidents import store_findings
from tests.support.findings.troubles import LINKS, MINUTE_MS, cascade, rise
from tests.support.singletons import override
from tests.support.site.fakes import FixedInbox, default_settings

TENANT = "anonymous"


@dataclass
class Outage:
    """A cascade that began two hours ago. Each tick starts from the database alone, as after a restart."""

    start_ms: int = field(default_factory=lambda: time.time_ns() // 10**6 - 120 * MINUTE_MS)
    received: list[dict[str, Any]] = field(default_factory=list)
    is_accepted: bool = True
    again_ms: int | None = None

    def tick(self, minute: int, findings: Sequence[Finding]) -> None:
        now_ms = self.start_ms + minute * MINUTE_MS
        store_findings(TENANT, now_ms, tuple(findings))
        incidents.update(TENANT, findings, now_ms)
        of_two_workers = [due for _ in range(2) for due in incidents.due_notifications(TENANT, lambda: now_ms)]
        for name, _, pending in of_two_workers:
            if pending.is_for(
                receiver := Receiver(name, self.again_ms, self._send, lambda _: silences.load_silences(TENANT))
            ):
                pending.deliver(receiver)

    def run(self, first: int, last: int) -> list[str]:
        """The cascade lasts ten minutes. Return the status of all messages so far."""
        for minute in range(first, last + 1):
            self.tick(minute, cascade(minute, self.start_ms) if minute <= 10 else [])
        return [payload["status"] for payload in self.received]

    def worsen(self, first: int, last: int) -> list[str]:
        """The cascade lasts 30 minutes, and fails in the last 15. Return the status and severity of all messages."""
        failures = {"measure": Measure.FAILURES, "before": 0.0, "after": 1.0, "is_severe": True}
        for minute in range(first, last + 1):
            failing = rise("inventory", "/price", minute - 15, since_ms=self.start_ms + 15 * MINUTE_MS, **failures)
            self.tick(minute, [*cascade(minute, self.start_ms), *[failing] * (minute > 15)] if minute <= 30 else [])
        return [f"{payload['status']} {payload['commonLabels']['severity']}" for payload in self.received]

    def _send(self, origin: AlertOrigin, alerts: Sequence[Alert], _now_ms: int) -> bool:
        if self.is_accepted:
            self.received.append(for_webhook(origin, alerts, (), "chat.example"))
        return self.is_accepted


@pytest.fixture
def outage() -> Iterator[Outage]:
    destination_records.save_matches(TENANT, LINKS, 1)
    outage = Outage()
    recovered = SimulatedProcess((("service_name", "inventory"),), outage.start_ms)
    for minute in (12, 32):
        recovered.count(60 * minute, Call(0, 0.028, (("method", "GET"), ("route", "/price"))))
    querier = tenant_of(recovered).querier(outage.start_ms + 120 * MINUTE_MS)
    with override(inbox=FixedInbox(), querier=querier, tenant_settings=default_settings()):
        yield outage


def post(client: Client, path: str, **body: object) -> None:
    assert client.post(f"/api/v1/{path}", body, "application/json").status_code in (201, 204)
