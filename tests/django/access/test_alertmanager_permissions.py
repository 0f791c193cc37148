"""All members of a tenant can read its Alertmanager's status, but not the receiver URLs in its configuration."""

from dataclasses import replace

from ingest.models import AlertmanagerRecord
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.site.access_site import Site
from tests.support.site.routes import RULES, Persona

STATUS = "/alertmanager/api/v2/status"


def test_members_get_the_status_without_the_configuration(site: Site, settings) -> None:
    settings.INGEST = replace(settings.INGEST, alertmanager_program="alertmanager")
    status = {"uptime": "long", "config": {"original": "url: secret"}}
    with serving(ScriptedResponse(200, status, (("Content-Type", "application/json"),))) as alertmanager:
        AlertmanagerRecord.objects.create(tenant="ours", address=alertmanager.url)
        assert site.call(Persona.ADMIN, "GET", STATUS).json()["config"] == {"original": "url: secret"}
        for persona in (Persona.MEMBER, Persona.QUERY_TOKEN):
            response = site.call(persona, "GET", STATUS)
            assert (response.json()["uptime"], b"secret" in response.content) == ("long", False)


def test_setting_a_configuration_without_an_alertmanager_program_is_412_and_names_the_setting(site: Site) -> None:
    response = site.call(Persona.ADMIN, "POST", "/api/v1/alerts", "alertmanager_config: x")
    assert (response.status_code, "PHLARE_ALERTMANAGER_PROGRAM" in response.json()["error"]) == (412, True)


def test_alert_groups_report_why_silences_are_unavailable(site: Site, settings) -> None:
    def problem(**changes: object) -> str:
        settings.INGEST = replace(settings.INGEST, **changes)
        return str(site.call(Persona.MEMBER, "GET", "/api/v1/alerts/groups").json()["silences_problem"])

    assert site.call(Persona.ADMIN, "POST", f"/{RULES}/n", "name: g").status_code == 202
    assert problem() == ""
    record = AlertmanagerRecord.objects.create(tenant="ours")
    assert "phlareweb alertmanagers" in problem(alertmanager_program="alertmanager")
    with serving(ScriptedResponse(500)) as alertmanager:
        record.address = alertmanager.url
        record.save()
        assert "Could not read Alertmanager's silences (HTTP 500)" in problem()
