"""A deletion clears what the current findings and incidents quote from its profiles, and nothing else."""

import time

import pytest

from ingest.adapters.insights import finding_records, incident_records
from ingest.application.deletions import new_deletion, save_deletion
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.scope import CheckResult, ServiceInventory
from ingest.insights.findings.shortfalls.tracking import ShortfallState
from ingest.insights.findings.state import CheckKey, CheckRow
from ingest.insights.incidents.tracking import track
from ingest.models import CheckRecord, IncidentRecord
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.retention_rules import Periods
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_MINUTE, NS_PER_MS
from tests.support.findings.troubles import linked, outage

pytestmark = pytest.mark.django_db

SERVICES = ("shop", "shop-api")


@pytest.mark.parametrize(
    ("selector", "days_ago", "left"),
    [
        ("{}", 0, []),
        ('{service_name="shop"}', 0, ["shop-api"]),
        ('{service_name="shop", pod="a"}', 0, ["shop-api"]),
        ('{service_name="other"}', 0, ["shop", "shop-api"]),
        ('{__name__="http_requests_total"}', 0, ["shop", "shop-api"]),
        ("{}", 2, ["shop", "shop-api"]),
    ],
)
def test_only_the_services_of_deleted_profiles_are_cleared(selector: str, days_ago: int, left: list[str]) -> None:
    now_ms = time.time_ns() // NS_PER_MS
    findings = [outage(FindingKind.STUCK, name, now_ms - 10 * MS_PER_MINUTE, f"/secret/{name}/") for name in SERVICES]
    ended_ms = {f"{name}\0/secret/{name}/": now_ms for name in SERVICES}
    rows = [
        CheckRow(CheckKey("services"), CheckResult(state={name: ServiceInventory({CALLS.id}) for name in SERVICES})),
        CheckRow(CheckKey("stuck"), CheckResult(tuple(findings))),
        CheckRow(CheckKey("shortfalls"), CheckResult(state=ShortfallState(ended_ms=ended_ms))),
        *(CheckRow(CheckKey("stalls", found.service), CheckResult((found,)), now_ms - 1) for found in findings),
    ]
    finding_records.save("a", finding_records.read_state("a"), {row.key: row for row in rows})
    incident_records.save("a", [], track([], linked(findings, now_ms), lambda _: True, now_ms), (), now_ms)
    before = finding_records.read_state("a")

    end_ns = (now_ms + 1 - days_ago * MS_PER_DAY) * NS_PER_MS
    save_deletion(new_deletion("a", parse_selector(selector), 1, end_ns), Actor("test", ""))

    finding_records.save("a", before, dict(before.rows))  # checks that were running meanwhile
    assert sorted(found.service for found in finding_records.read_state("a").findings) == left
    assert sorted(incident.culprit.service for incident in incident_records.ongoing("a")) == left
    incident_records.delete_expired(lambda _: Periods(0, ()), now_ms + MS_PER_MINUTE)
    stored = b"".join(bytes(row.document) for model in (CheckRecord, IncidentRecord) for row in model.objects.all())
    assert [name for name in SERVICES if f"/secret/{name}/".encode() in stored] == left
