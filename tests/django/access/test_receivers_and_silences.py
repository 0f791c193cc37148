"""Receivers and silences that a tenant's admin manages through the API."""

import json
from dataclasses import replace
from importlib import import_module
from types import SimpleNamespace
from typing import Any

import pytest
from django.apps import apps
from django.core.management import call_command
from django.db import connection

from ingest.adapters.alerting.receiver_records import NotificationSubject
from ingest.adapters.alerting.tenant_receivers import MAX_RECEIVERS, endpoints
from ingest.models import AuditEntry, SilenceRecord, TenantReceiver
from ingest.text.receiver_urls import parse_receiver_url
from tests.support.site.access_site import ADMIN_TOKEN, Site
from tests.support.site.routes import RULES, Persona
from tests.support.site.rule_groups import GROUP, evaluate

URL = "https://user:s3cret@chat.example/hooks/s3cret"


def post(site: Site, what: str, **body: object) -> Any:
    return site.call(Persona.ADMIN, "POST", f"/api/v1/{what}", json.dumps(body))


def test_a_receiver_is_visible_only_in_its_tenant_and_without_its_secrets(site: Site, settings: Any) -> None:
    def added(persona: Persona, tenant: str) -> list[tuple[str, str]]:
        listed = site.call(persona, "GET", "/api/v1/receivers", tenant=tenant).json()["receivers"]
        return [(one["name"], one["address"]) for one in listed if one["is_added"]]

    assert post(site, "receivers", name="#ops", url=URL).status_code == 204
    assert added(Persona.MEMBER, "ours") == [("#ops", "https://chat.example")]
    assert AuditEntry.objects.get(action="change-receivers").detail == "added #ops: https://chat.example"
    assert added(Persona.STRANGER, "theirs") == []
    for method, path in (("POST", "%23ops/test"), ("DELETE", "%23ops")):
        assert site.call(Persona.STRANGER, method, f"/api/v1/receivers/{path}", tenant="theirs").status_code == 404
    settings.INGEST = replace(settings.INGEST, added_receivers_enabled=False)
    assert added(Persona.MEMBER, "ours") == []
    assert post(site, "receivers", name="other", url=URL).status_code == 403


def test_an_added_receiver_is_listed_before_a_worker_has_reported(site: Site, monkeypatch, capsys) -> None:
    monkeypatch.setattr(site.receivers, "list_receivers", lambda: None)

    assert post(site, "receivers", name="chat", url=URL).status_code == 204

    response = site.call(Persona.MEMBER, "GET", "/api/v1/receivers").json()
    assert ([one["name"] for one in response["receivers"]], response["is_known"]) == (["chat"], False)
    call_command("rules", "receivers", "--tenant=ours")
    first, second = capsys.readouterr().out.splitlines()
    assert (first.startswith("chat (https://chat.example)"), second) == (
        True,
        "no worker has reported its receivers yet",
    )


@pytest.mark.parametrize("is_operator", [False, True])
def test_only_the_operator_reads_the_responses_of_the_operators_webhook(site: Site, is_operator: bool) -> None:
    site.receivers.rejections[NotificationSubject("ours", "Busy")] = "The receiver rejects it (HTTP 400). internal"
    if is_operator:
        site.tokens[Persona.ADMIN] = ADMIN_TOKEN
    tested = post(site, "receivers/x/test").json()
    (listed,) = site.call(Persona.ADMIN, "GET", "/api/v1/receivers").json()["receivers"]
    assert (tested["answer"], "Response" in tested["message"]) == (("ok", True) if is_operator else ("", False))
    assert listed["message"].endswith("(HTTP 400). internal" if is_operator else "(HTTP 400).")


def test_invalid_requests_are_rejected_with_the_cause(site: Site) -> None:
    for number in range(MAX_RECEIVERS):
        assert post(site, "receivers", name=str(number), url=URL).status_code == 204
    for response, cause in (
        (post(site, "receivers", name="one more", url=URL), "At most 10"),
        (post(site, "receivers", name="0", url=URL), "exists"),
        (post(site, "receivers", name="alertmanager-2", url=URL), "reserved"),
        (post(site, "receivers", name="a/b", url=URL), "letters"),
        (post(site, "receivers", name="a", url=URL.replace("https", "ftp")), "http://"),
        (post(site, "silences", labels={}, duration="1h"), "labels"),
        (post(site, "silences", labels={"a": []}, duration="1h"), "labels"),
        (post(site, "silences", labels={"a": "b"}, duration="400d"), "366 days"),
        (site.call(Persona.ADMIN, "POST", "/api/v1/silences", "[]"), "Expected `object`"),
        (site.call(Persona.ADMIN, "POST", "/api/v1/receivers", "{}", "text/plain"), "Content-Type"),
    ):
        assert response.status_code == 400
        assert cause in response.json()["message"]
        assert b"s3cret" not in response.content


@pytest.mark.parametrize("is_expired_early", [False, True])
def test_a_silence_needs_no_alertmanager(site: Site, is_expired_early: bool) -> None:
    def status() -> str:
        return str(site.call(Persona.MEMBER, "GET", "/api/v1/alerts/groups").json()["groups"][0]["alerts"][0]["status"])

    site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", GROUP)
    evaluate()
    silence = post(site, "silences", labels={"service_name": 'a"b'}, duration="2h").json()
    path = f"/api/v1/silences/{silence['id']}"
    assert site.call(Persona.STRANGER, "DELETE", path, tenant="theirs").status_code == 404
    assert (status(), silence["created_by"]) == ("silenced", "admin")
    if is_expired_early:
        assert site.call(Persona.ADMIN, "DELETE", path).status_code == 204
    else:
        SilenceRecord.objects.update(until_ms=silence["until_ms"] - 7_200_000)
    assert status() == "firing"


@pytest.mark.parametrize(
    "url",
    [URL, f"ntfy+{URL}", "smtp://mail.example?from=a@example.com&to=b@example.com", "https://needs-upgrade.invalid/#x"],
)
def test_a_stored_url_keeps_its_format_also_if_it_was_stored_with_the_prefix(site: Site, url: str) -> None:
    assert post(site, "receivers", name="ops", url=url).status_code == 204
    [endpoint] = endpoints("ours")
    assert (endpoint.address, endpoint.message_format) == parse_receiver_url(url)
    TenantReceiver.objects.update(url=f"https://needs-upgrade.invalid/#{url}")
    migration = import_module("ingest.migrations.0047_without_forms_of_0_15")
    migration.remove_url_prefixes(apps, SimpleNamespace(connection=connection))
    assert endpoints("ours") == [endpoint]
