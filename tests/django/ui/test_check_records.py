"""The stored rows of checks, with several workers and across an upgrade."""

from __future__ import annotations

import lzma
from pathlib import Path

import msgspec
import pytest
from django.test import Client

from ingest.adapters.insights import destination_records, finding_records, incident_records
from ingest.adapters.insights.earlier_findings import decode_incident, encode_incident
from ingest.alerting.rules.notifier import Receiver
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState
from ingest.jobs import incidents
from ingest.models import AttentionRecord, CheckRecord, IncidentDelivery, IncidentRecord
from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import default_settings

pytestmark = pytest.mark.django_db
TENANT = "anonymous"
#: What version 0.11.0 had stored in the 19th minute of the drill's tenant "south", and the texts of its findings.
STORED = msgspec.msgpack.decode(
    lzma.decompress((Path(__file__).parents[2] / "recordings/drill/stored-0.11.0.msgpack.xz").read_bytes())
)


def save(known: FindingsState, *rows: CheckRow) -> None:
    finding_records.save(TENANT, known, {row.key: row for row in rows})


def test_a_slow_worker_overwrites_nothing_that_another_has_stored_meanwhile() -> None:
    down, shop, blog = CheckKey("down"), CheckKey("rises", "shop\0" * 999), CheckKey("rises", "blog")
    known = finding_records.read_state(TENANT)
    save(known, CheckRow(down, tried_ms=2), CheckRow(shop, tried_ms=2))
    save(known, CheckRow(shop, tried_ms=1), CheckRow(blog, tried_ms=1))

    assert {key: row.tried_ms for key, row in finding_records.read_state(TENANT).rows.items()} == {
        down: 2,
        shop: 2,
        blog: 1,
    }


def test_an_unreadable_row_is_replaced_and_costs_no_other() -> None:
    rows = [CheckRow(CheckKey(name), tried_ms=1) for name in ("down", "stuck")]
    save(FindingsState(), *rows)
    CheckRecord.objects.filter(name="down").update(document=b"?")

    known = finding_records.read_state(TENANT)
    assert known == FindingsState.of(rows[1:])
    save(known, rows[0])
    assert finding_records.read_state(TENANT) == FindingsState.of(rows)


def test_checks_have_run_unless_a_lane_is_late_or_one_keeps_failing() -> None:
    finding_records.record_round("tick", 100)
    finding_records.record_round("minute", 80)
    assert [finding_records.have_run(["tick", "minute"], ["down"], since) for since in (70, 90)] == [True, False]
    save(FindingsState(), CheckRow(CheckKey("down"), tried_ms=100, failing_ms=60))
    assert [finding_records.have_run(["tick", "minute"], ["down"], since) for since in (50, 70)] == [True, False]


def test_a_check_fails_everywhere_unless_it_has_lately_succeeded_for_a_subject() -> None:
    failed = CheckRow(CheckKey("down", "shop"), tried_ms=100, failing_ms=60)
    save(FindingsState(), failed, CheckRow(CheckKey("down", "billing"), tried_ms=80))
    assert [finding_records.failing_everywhere(["down"], since) for since in (70, 90, 110)] == [[], ["down"], []]


def test_the_findings_of_the_previous_version_stay_until_their_checks_run() -> None:
    AttentionRecord.objects.create(tenant=TENANT, state=STORED["state"])
    before = finding_records.read_state(TENANT)
    save(before, CheckRow(CheckKey("services"), tried_ms=1))
    finding_records.delete_outdated(STORED["now_ms"] + 1)

    for state in (before, finding_records.read_state(TENANT)):
        assert {finding.id: finding.text for finding in state.findings} == STORED["texts"]
    assert not AttentionRecord.objects.get().state


def test_the_previous_version_finds_its_fields_in_a_rewritten_incident() -> None:
    def fields(document: bytes) -> list[list[object]]:
        names = "key", "kind", "line", "detail", "destination", "statement", "waits_for_pool"
        return [
            [symptom.get(name) or None for name in names] for symptom in msgspec.msgpack.decode(document)["symptoms"]
        ]

    for document in STORED["incidents"]:
        assert fields(encode_incident(decode_incident(document))) == fields(document)


def test_an_upgrade_during_open_incidents_neither_repeats_nor_loses_a_message(client: Client) -> None:
    now_ms, received = STORED["now_ms"], []

    def send(_origin, alerts, _now_ms) -> bool:
        received.extend((dict(alert.labels)["phlare_incident"], alert.state) for alert in alerts)
        return True

    def tick(seconds: int, findings) -> None:
        incidents.update(TENANT, findings, now_ms + 1000 * seconds)
        for name, _, pending in incidents.due_notifications(TENANT, lambda: now_ms + 1000 * seconds):
            if pending.is_for(receiver := Receiver(name, None, send)):
                pending.deliver(receiver)

    with override(querier=MemorySources().querier(), tenant_settings=default_settings()):
        client.post(
            "/api/v1/receivers", {"name": "a", "url": "http://chat.example", "incidents": True}, "application/json"
        )
        destination_records.save_matches(TENANT, STORED["links"], now_ms)
        AttentionRecord.objects.create(tenant=TENANT, state=STORED["state"])
        for document in STORED["incidents"]:
            key = msgspec.msgpack.decode(document)["id"]
            IncidentRecord.objects.create(
                tenant=TENANT, key=key, since_ms=1, ended_ms=0, closed_ms=0, document=document
            )
        known = incident_records.tracked_incidents(TENANT, now_ms)
        incident_records.save(TENANT, known, known, incidents._subscribers(TENANT), now_ms)
        sent, unsent = (incident.id for incident in known if incident.fired_ms)
        IncidentDelivery.objects.filter(incident__key=sent).update(sent_ms=now_ms)
        for seconds in (5, 10):
            tick(seconds, finding_records.read_state(TENANT).findings)
        assert received == [(unsent, "firing")]
        for seconds in (60, 3600, 3700):
            tick(seconds, [])

    assert sorted(received[1:]) == sorted([(sent, "resolved"), (unsent, "resolved")])
