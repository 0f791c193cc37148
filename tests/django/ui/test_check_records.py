"""The stored rows of checks, with several workers and across an upgrade."""

import lzma
from functools import cache
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from django.apps import apps
from django.db import connection
from django.db.migrations.loader import MigrationLoader
from django.test import Client

from ingest.adapters.insights import destination_records, finding_records, incident_records
from ingest.alerting.rules.notifier import Receiver
from ingest.insights.findings.briefs import brief_site
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState
from ingest.insights.incidents.incident import Incident
from ingest.jobs import incidents
from ingest.models import CheckRecord, IncidentDelivery, IncidentRecord
from phlareweb.common.time_units import MS_PER_DAY
from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import default_settings

pytestmark = pytest.mark.django_db
TENANT = "anonymous"
MIGRATION = import_module("ingest.migrations.0042_findings_by_check")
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


@cache
def apps_of_the_migration():
    return MigrationLoader(None).project_state(("ingest", "0042_findings_by_check")).apps


def attention_records():
    return apps_of_the_migration().get_model("ingest", "AttentionRecord").objects


def store_and_migrate(now_ms: int = STORED["now_ms"]) -> None:
    """Store the findings and incidents as 0.11.0 did, beside damaged ones of another tenant, and convert them."""
    with connection.cursor() as cursor:  # the tests' tables are created from today's models
        cursor.execute("ALTER TABLE ingest_attentionrecord ADD COLUMN state BLOB DEFAULT X''")
    tenants = attention_records()
    tenants.update_or_create(tenant=TENANT, defaults={"state": STORED["state"]})
    tenants.create(tenant="damaged", state=b"?")
    times = {"since_ms": 1, "ended_ms": 0, "closed_ms": 0}
    IncidentRecord.objects.create(tenant="damaged", key="a", document=b"?", **times)
    for document in STORED["incidents"]:
        key = msgspec.msgpack.decode(document)["id"]
        IncidentRecord.objects.create(tenant=TENANT, key=key, document=document, **times)
    MIGRATION.convert_findings(apps_of_the_migration(), now_ms)
    MIGRATION.convert_incidents(apps)


def test_migrated_findings_keep_their_ids_and_texts_and_their_checks_replace_them() -> None:
    store_and_migrate()
    known = finding_records.read_state(TENANT)
    assert {finding.id: finding.text for finding in known.findings} == STORED["texts"]
    assert not any(attention_records().values_list("state", flat=True))

    save(known, *(CheckRow(key, tried_ms=1) for key in known.rows))
    assert CheckRecord.objects.count() == len(known.rows)
    assert not finding_records.read_state(TENANT).findings


@pytest.mark.parametrize(("age_days", "has_run"), [(8, False), (0, True)])
def test_findings_that_are_outdated_or_replaced_are_not_migrated(age_days: int, has_run: bool) -> None:
    if has_run:
        save(FindingsState(), CheckRow(CheckKey("services"), tried_ms=1))
    store_and_migrate(STORED["now_ms"] + age_days * MS_PER_DAY)
    assert not finding_records.read_state(TENANT).findings


def test_migrated_symptoms_name_the_same_causes_and_are_converted_once() -> None:
    store_and_migrate()
    MIGRATION.convert_incidents(apps)

    stored = [symptom for document in STORED["incidents"] for symptom in msgspec.msgpack.decode(document)["symptoms"]]
    migrated = incident_records.tracked_incidents(TENANT, STORED["now_ms"])
    for old, new in zip(stored, (symptom for incident in migrated for symptom in incident.symptoms), strict=True):
        is_death = new.kind in ("down", "dying")
        assert (new.key, new.kind) == (old["key"], old["kind"])
        assert (new.cause.brief_ending if is_death else brief_site(new.cause.site)) == old.get("line", "")
        assert (new.cause.destination, new.cause.statement) == (old.get("destination", ""), old.get("statement", ""))
        assert new.waits_for_pool == old.get("waits_for_pool", False)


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
        store_and_migrate()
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


def test_a_symptom_that_was_stored_with_a_coarser_kind_gets_its_exact_one() -> None:
    store_and_migrate()
    rows = IncidentRecord.objects.filter(tenant=TENANT)
    kinds = {}
    for row in rows:
        document = msgspec.msgpack.decode(row.document)
        kinds[row.key] = [symptom["exact_kind"] for symptom in document["symptoms"]]
        document["symptoms"] = [symptom | {"kind": "coarser"} for symptom in document["symptoms"]]
        rows.filter(id=row.id).update(document=msgspec.msgpack.encode(document))

    migration = import_module("ingest.migrations.0047_without_forms_of_0_15")
    migration.store_exact_kinds(apps, SimpleNamespace(connection=connection))

    incidents = [msgspec.msgpack.decode(row.document, type=Incident) for row in rows.all()]
    assert {incident.id: [symptom.kind for symptom in incident.symptoms] for incident in incidents} == kinds != {}
