"""Rules on a function's share fire. A webhook gets the alerts of rules added in the admin, but not the demo's."""

import json
from http.cookiejar import CookieJar
from typing import Any
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, build_opener

import pytest

from tests.support.clients.command_line import Chat
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.launcher import clean_environment, manage
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("demo")]

OF_ANY_RELEASE = """name: own
rules:
  - alert: TaxesOfAnyRelease
    expr: >
      max by (service_name) (max_over_time(profile_function_share{service_name="checkout",
      function="load_tax_rate"}[30m])) > 0.2
    annotations:
      summary: load_tax_rate takes {{ $value | humanizePercentage }}
"""


def add_in_the_admin(cluster: Cluster, page: str, form: dict[str, str]) -> None:
    """Sign in as a new superuser, and send a form as a browser does."""
    secret = {"DJANGO_SUPERUSER_PASSWORD": "right", "PHLARE_DATA_DIR": str(cluster.data_dir)}
    user = ("createsuperuser", "--noinput", "--username=root", "--email=root@phlare.example")
    assert manage(user, {**clean_environment(), **secret}).returncode == 0
    cookies = CookieJar()
    browser, site = build_opener(HTTPCookieProcessor(cookies)), f"http://127.0.0.1:{cluster.port}"
    browser.open(f"{site}/admin/login/", timeout=HANG_SECONDS).close()
    for address, fields in (("/admin/login/", {"username": "root", "password": "right", "next": page}), (page, form)):
        token = next(one.value for one in cookies if one.name == "csrftoken")
        with browser.open(site + address, urlencode({**fields, "csrfmiddlewaretoken": token}).encode(), 40) as response:
            assert "errornote" not in response.read().decode()


def test_a_function_that_takes_a_fifth_of_the_cpu_time_triggers_a_notification(cluster: Cluster) -> None:
    group = {"tenant": "anonymous", "namespace": "shop", "text": OF_ANY_RELEASE}
    add_in_the_admin(cluster, "/admin/ingest/rulegroup/add/", group)

    def states() -> dict[str, str]:
        alerts = json.loads(cluster.request("GET", "/prometheus/api/v1/alerts")[1])["data"]["alerts"]
        return {alert["labels"]["alertname"]: alert["state"] for alert in alerts}

    wait_for(lambda: states() == {"SlowTaxes": "firing", "TaxesOfAnyRelease": "firing"}, "both rules fire")
    wait_for(lambda: Chat.messages, "the added rule sends a notification")
    (message,) = Chat.messages
    assert message["text"].startswith("Firing: TaxesOfAnyRelease: load_tax_rate takes ")
    (alert,) = message["alerts"]
    assert alert["labels"] == {"alertname": "TaxesOfAnyRelease", "service_name": "checkout"}
    assert alert["generatorURL"].startswith("https://profiles.example/explore?query=%7Bservice_name")


def test_a_recording_rule_can_be_queried_like_any_metric(cluster: Cluster) -> None:
    address = "/prometheus/config/v1/rules/recorded"
    group = b"{name: three, labels: {by: rule}, rules: [{record: 'always:three', expr: vector(3)}]}"
    assert cluster.request("POST", address, group)[0] == 202
    found: list[dict[str, object]] = []

    def is_there() -> bool:
        found[:] = json.loads(cluster.request("GET", "/prometheus/api/v1/query?query=always:three")[1])["data"][
            "result"
        ]
        return bool(found)

    wait_for(is_there, "the rule records a sample")
    assert found[0]["metric"] == {"__name__": "always:three", "by": "rule"}
    assert cluster.request("DELETE", address)[0] == 202


def test_users_can_list_and_test_receivers(cluster: Cluster) -> None:
    def receivers() -> dict[str, Any]:
        found: dict[str, Any] = json.loads(cluster.request("GET", "/api/v1/receivers")[1])
        return found

    wait_for(lambda: receivers()["is_known"] and receivers()["receivers"][0]["told_at"], "the chat receives a message")
    (chat,) = receivers()["receivers"]
    assert (chat["name"], chat["kind"], chat["problem"], chat["failing_since"]) == ("webhook", "webhook", "", None)
    before = len(Chat.messages)
    status, body, _ = cluster.request("POST", "/api/v1/receivers/webhook/test")
    assert (status, json.loads(body)["message"]) == (200, "webhook accepted the test (HTTP 200).")
    assert cluster.manage("rules", "receivers", "--test", "webhook") == "webhook accepted the test (HTTP 200).\n"
    assert [message["commonLabels"]["alertname"] for message in Chat.messages[before:]] == ["TestAlert"] * 2
    assert cluster.request("POST", "/api/v1/receivers/http:%2F%2F127.0.0.1/test")[0] == 404
