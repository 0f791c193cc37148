"""Puts findings and incidents into the database, for tests that cannot wait for real ones."""

from __future__ import annotations

import time
from collections.abc import Sequence

from msgspec.structs import replace

from ingest.adapters.insights import finding_records, incident_records
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.scope import CheckResult
from ingest.insights.findings.state import CheckKey, CheckRow
from ingest.insights.incidents.tracking import track
from ingest.jobs.incidents import _subscribers
from ingest.models import IncidentDelivery, IncidentRecord
from tests.support.findings.troubles import MINUTE_MS, cascade, linked


def store_findings(tenant: str, judged_ms: int, findings: Sequence[Finding] = (), problem: str = "") -> None:
    rows = (
        CheckRow(CheckKey("services"), succeeded_ms=judged_ms, problem=problem),
        CheckRow(CheckKey("charts"), CheckResult(tuple(findings)), judged_ms),
    )
    finding_records.save(tenant, finding_records.read_state(tenant), {row.key: row for row in rows})


def store_cascade(tenant: str, has_escalated: bool = False) -> str:
    """Store an ongoing incident whose messages were accepted ten minutes ago. Return its id."""
    fired_ms = time.time_ns() // 10**6 - 10 * MINUTE_MS
    [incident] = track([], linked(cascade(10, fired_ms - 10 * MINUTE_MS), fired_ms), lambda _: True, fired_ms)
    incident = replace(incident, escalations_ms=(fired_ms,) * has_escalated)
    incident_records.save(tenant, [], [incident], _subscribers(tenant), fired_ms)
    IncidentDelivery.objects.filter(incident__tenant=tenant).update(sent_ms=fired_ms, escalation=0b11 * has_escalated)
    return incident.id


def close_cascade(tenant: str) -> None:
    """Make the closing message due. A running worker may change the incident meanwhile, which needs another try."""
    now_ms = time.time_ns() // 10**6
    while IncidentRecord.objects.filter(tenant=tenant, closed_ms=0).exists():
        [incident] = incident_records.tracked_incidents(tenant, now_ms)
        incident_records.save(tenant, [incident], [replace(incident, quiet_ms=now_ms, closed_ms=now_ms)], (), now_ms)
