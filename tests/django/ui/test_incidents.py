"""Stored incidents: their messages, their pages and their expiry."""

import re
import time
from dataclasses import replace
from typing import Any

import pytest
from django.test import Client

from ingest.adapters.insights import destination_records, incident_records
from ingest.alerting.rules.payloads import AGAIN_MS
from ingest.application.incidents import get_incident, get_links
from ingest.insights.findings.kinds import FindingKind
from ingest.jobs import incidents
from ingest.models import IncidentDelivery, IncidentRecord, ProfileDeletion, SilenceRecord
from ingest.profiles.retention_rules import Periods, parse_retention_rules
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import finding_lines, history_lines
from tests.support.findings.outage import TENANT, Outage, post
from tests.support.findings.simulated_process import SimulatedProcess, tenant_of
from tests.support.findings.troubles import LINKS, MINUTE_MS, cascade, rise
from tests.support.findings.troubles import outage as trouble
from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.page_text import html_of, text_of

pytestmark = pytest.mark.django_db


@pytest.fixture
def chat(client: Client, outage: Outage) -> None:
    post(client, "receivers", name="chat", url="http://chat.example", incidents=True)


def test_two_workers_send_each_message_once_with_a_lasting_link(client: Client, outage: Outage, chat: None) -> None:
    assert outage.run(2, 20) == ["firing", "resolved"]
    [link] = {payload["text"].splitlines()[-1] for payload in outage.received}
    page = html_of(client.get(link.removeprefix("http://testserver")).content)
    assert "inventory was slow" in page
    assert f"baseline=%40before&amp;until={outage.start_ms + 10 * MINUTE_MS}" in page
    assert not IncidentDelivery.objects.exists()


@pytest.mark.parametrize(("minute", "expected"), [(7, ["firing", "resolved"]), (20, ["resolved"])])
def test_a_receiver_that_was_unavailable_catches_up(outage: Outage, chat: None, minute: int, expected) -> None:
    outage.is_accepted = False
    outage.run(4, minute)
    outage.is_accepted = True
    assert outage.run(minute + 1, 23) == expected


def test_an_escalation_is_a_further_alert_and_both_are_resolved(client: Client, outage: Outage, chat: None) -> None:
    assert outage.worsen(14, 40) == ["firing warning", "firing critical", "resolved warning", "resolved critical"]
    keys, texts = ([payload[name] for payload in outage.received] for name in ("groupKey", "text"))
    assert keys[2] == keys[0] != keys[1] == keys[3]
    assert texts[1].startswith("Worse: inventory is failing since")
    assert texts[3].startswith("Resolved: inventory was failing for 15 min")
    [incident] = client.get("/api/v1/incidents").json()["incidents"]
    assert (incident["is_resolved"], incident["symptoms"][0]["kind"]) == (True, "failing")
    assert not IncidentDelivery.objects.exists()


def test_a_known_chat_gets_one_closing_message(client: Client, outage: Outage) -> None:
    post(client, "receivers", name="chat", url="https://hooks.slack.com/services/a", incidents=True)
    assert outage.worsen(14, 40) == ["firing warning", "firing critical", "resolved critical"]
    assert not IncidentDelivery.objects.exists()


def test_both_alerts_are_resent_so_that_alertmanager_resolves_neither_early(outage: Outage, chat: None) -> None:
    outage.again_ms = AGAIN_MS
    assert outage.worsen(14, 22)[-4:] == ["firing warning", "firing critical"] * 2


def test_a_silence_of_warnings_does_not_hide_the_escalation(client: Client, outage: Outage, chat: None) -> None:
    post(client, "silences", labels={"alertname": "Incident", "severity": "warning"}, duration="1h")
    assert outage.worsen(14, 40) == ["firing critical", "resolved critical"]


def test_without_successful_calls_an_incident_ends_as_unobserved(client: Client, outage: Outage, chat: None) -> None:
    with override(querier=MemorySources().querier()):
        assert outage.run(10, 40) == ["firing"]
        assert outage.run(41, 41) == ["firing", "resolved"]
    assert outage.received[-1]["text"].startswith("No longer observed: inventory was slow for at least 10 min")
    assert "No recovery was seen." in html_of(client.get("/incidents").content)
    assert client.get("/api/v1/incidents").json()["incidents"][0]["is_resolved"] is False


def test_receivers_get_incidents_only_on_request(client: Client, outage: Outage, settings: Any) -> None:
    settings.INGEST = replace(settings.INGEST, alert_webhook="http://operator.example")
    post(client, "receivers", name="chat", url="http://chat.example")
    assert outage.run(4, 5) == []
    post(client, "receivers/chat", incidents=True)
    assert outage.run(6, 7) == ["firing"]
    settings.INGEST = replace(settings.INGEST, notify_incidents=True)
    assert outage.run(8, 9) == ["firing", "firing"]


def test_a_silence_holds_back_the_message_until_it_expires(client: Client, outage: Outage, chat: None) -> None:
    post(client, "silences", labels={"alertname": "Incident", "service_name": "inventory"}, duration="1h")
    assert outage.run(4, 6) == []
    assert "silenced until" in html_of(client.get("/").content)
    assert len(client.get("/api/v1/alerts/groups").json()["silences"]) == 1
    SilenceRecord.objects.all().delete()
    assert outage.run(7, 8) == ["firing"]


@pytest.mark.parametrize(("minute", "expected"), [(3, []), (7, ["firing", "resolved"])])
def test_a_silenced_incident_is_resolved_only_if_it_was_announced(
    client: Client, outage: Outage, chat: None, minute: int, expected: list[str]
) -> None:
    outage.run(2, minute)
    post(client, "silences", labels={"alertname": "Incident"}, duration="1h")
    assert outage.run(minute + 1, 20) == expected
    assert not IncidentDelivery.objects.exists()


def test_a_message_is_sent_although_the_worker_that_took_it_was_killed(outage: Outage, chat: None) -> None:
    now_ms = outage.start_ms + 6 * MINUTE_MS
    incidents.update(TENANT, cascade(6, outage.start_ms), now_ms)
    [delivery] = incident_records.deliveries(TENANT, lambda: now_ms)
    assert delivery.try_claim()
    assert outage.run(6, 6) == []
    assert outage.run(7, 9) == ["firing"]


def test_a_worker_with_an_outdated_view_stores_nothing(outage: Outage) -> None:
    outage.run(4, 4)
    outdated = incident_records.tracked_incidents(TENANT, outage.start_ms)
    outage.run(5, 5)
    incident_records.save(TENANT, outdated, [], (), outage.start_ms)
    assert IncidentRecord.objects.count() == 1


def test_pages_and_commands_show_the_same_incident(client: Client, outage: Outage) -> None:
    outage.run(5, 5)
    for path in ("/", "/incidents"):
        page = text_of(html_of(client.get(path).content))
        assert page.index("inventory is slow") < page.index("GET /price") < page.index("gateway: GET /a")
        assert "needs attention" not in page.lower()
    current, history = client.get("/api/v1/attention").json(), client.get("/api/v1/incidents").json()
    assert len(current["findings"]) == 3
    assert current["incidents"] == history["incidents"]
    assert [next(finding_lines(current, "gateway"))] == list(history_lines(history, ""))
    assert get_incident("other", history["incidents"][0]["id"]) is None


def test_names_stay_text(client: Client, outage: Outage) -> None:
    outage.tick(5, [rise("<img>", "<img>", sql="<img>", since_ms=outage.start_ms)])
    for path in ("/", "/incidents"):
        assert b"&lt;img&gt; is slow" in (page := client.get(path).content)
        assert b"<img>" not in page


@pytest.mark.parametrize(
    ("selector", "left"), [('{service_name="gateway"}', 0), ('{service_name="blog"}', 1), ('{__name__="up"}', 1)]
)
@pytest.mark.parametrize("is_deletion", [True, False])
def test_an_incident_goes_with_its_profiles(outage: Outage, is_deletion: bool, selector: str, left: int) -> None:
    outage.run(10, 18)
    now_ms = time.time_ns() // 10**6
    periods = Periods(0, () if is_deletion else parse_retention_rules(f"{selector} 1h"))
    if is_deletion:
        ProfileDeletion.objects.create(
            tenant=TENANT, selector=selector, start_ns=1, end_ns=time.time_ns(), created_ms=1
        )
    assert len(incident_records.in_range(TENANT, 0, now_ms, 10, periods, now_ms)) == left
    incident_records.delete_expired(lambda _: periods, now_ms)
    assert IncidentRecord.objects.count() == left


def test_a_name_that_a_user_gave_wins_within_its_tenant(client: Client, outage: Outage) -> None:
    assert client.post("/destinations?service=x", {"destination": "a:1", "name": "bank"}).url == "/service?service=x"
    assert client.post("/destinations", {"destination": "redis GET", "name": "cache"}).status_code == 400
    destination_records.save_matches(TENANT, {"a:1": "blog", **dict.fromkeys(LINKS, "")}, 2)
    assert (get_links([TENANT]), get_links(["other"])) == ({"a:1": "bank"}, {})


@pytest.mark.parametrize("fields", [{"destination": "a\x07:1", "name": "bank"}, {"destination": "a:1", "name": "\x07"}])
def test_a_rejected_form_gets_a_page_with_the_cause_and_a_way_back(client: Client, outage: Outage, fields) -> None:
    response = client.post("/destinations?service=x", fields)
    assert (response.status_code, response["Content-Type"]) == (400, "text/html; charset=utf-8")
    assert re.search(r'role="alert">A (destination|service).*href="/service\?service=x"', html_of(response.content))


def test_a_dismissed_row_leaves_its_incident(client: Client, outage: Outage) -> None:
    outage.run(2, 6)
    *_, culprit = findings = cascade(6, outage.start_ms)
    for dismissed in findings[:-1]:
        assert dismissed.id in html_of(client.get("/").content).partition("dismissed</summary>")[0]
        client.post("/aside", {"finding": dismissed.id, "whom": "all"})
    shown, _, folded = html_of(client.get("/").content).partition("2 dismissed</summary>")
    assert re.findall(r'<li class="finding"([^>]*)>', shown) == [f' data-key="{culprit.id}"']
    assert all(dismissed.id in folded for dismissed in findings[:-1])


def test_the_page_of_each_service_that_died_together_names_its_own_line(client: Client, outage: Outage) -> None:
    services, now_ms = ("mail", "search", "shop"), time.time_ns() // 10**6
    deaths = [
        trouble(FindingKind.DEATH, name, now_ms - 30_000 * at, host="web-1", site=CallSite("main", f"{name}.py", 7))
        for at, name in enumerate(services)
    ]
    outage.tick(121, deaths)
    assert IncidentRecord.objects.count() == 1
    processes = (SimulatedProcess((("service_name", name),), now_ms).serve(-60, 0, []) for name in services)
    with override(querier=tenant_of(*processes).querier()):
        for service in services:
            page = html_of(client.get("/service", {"service": service}).content)
            notice = text_of(page.partition('class="panel ongoing')[2].partition("</p>")[0])
            assert [name for name in services if f"{name}.py:7" in notice] == [service]
