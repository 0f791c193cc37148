"""Requests from mimirtool and Grafana reach real Alertmanagers, and no alert resolves while its rule fires."""

import json
import select
import shutil
import socket
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psutil
import pytest
import yaml

from tests.support.clients.scripted_server import Script, ScriptedResponse, serving
from tests.support.cluster.cluster import Cluster
from tests.support.findings.stored_incidents import close_cascade, store_cascade
from tests.support.waiting import wait_for
from tests.support.writing.remote_write import series, snappy

PROGRAM = shutil.which("prometheus-alertmanager")
pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(PROGRAM is None, reason="no prometheus-alertmanager on this machine"),
]

FORBIDDEN = "127.0.0.9"
CONFIG, API = "/api/v1/alerts", "/alertmanager/api/v2"
GROUP = b"{name: g, interval: 1s, query_offset: 0s, rules: [{alert: Hot, expr: heat > 1}]}"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = {
        "PHLARE_ALERTMANAGER_PROGRAM": str(PROGRAM),
        "PHLARE_MULTITENANCY_ENABLED": "1",
        "PHLARE_NOTIFY_INCIDENTS": "1",
        "PHLARE_RECEIVER_FORBIDDEN_NETWORKS": FORBIDDEN,  # so all notifications here go through the proxy
        "PHLARE_TICK_SECONDS": "1",
    }
    made = Cluster(tmp_path_factory.mktemp("alertmanagers") / "data", environment=settings)
    made.start()
    try:
        made.wait_until_whole(3)
        wait_for((made.data_dir / "alertmanager").exists, "the Alertmanagers are supervised")
        yield made
    finally:
        made.kill_everything()


class Tenant:
    """Sends requests as one tenant."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name = cluster, name

    def call(self, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        return self.cluster.request(method, path, body, {"X-Scope-OrgID": self.name})[:2]

    def get(self, path: str) -> Any:
        """Return the response body, or an empty result while Alertmanager starts."""
        status, body = self.call("GET", path)
        assert status in (200, 503), body
        return json.loads(body) if status == 200 else []

    def load(self, config: str, **templates: str) -> tuple[int, bytes]:
        body = yaml.safe_dump({"template_files": templates, "alertmanager_config": config})
        return self.call("POST", CONFIG, body.encode())

    def heat(self, value: float) -> None:
        """Create a rule, and push a sample that keeps it firing for five minutes."""
        sample = series({"__name__": "heat", "of": self.name}, [(int(time.time() * 1000), value)])
        assert self.call("POST", "/api/v1/push", snappy(sample))[0] == 200
        assert self.call("POST", "/prometheus/config/v1/rules/n", GROUP)[0] == 202

    def evaluated(self) -> datetime:
        [group] = self.get("/prometheus/api/v1/rules")["data"]["groups"]
        return datetime.fromisoformat(group["lastEvaluation"])

    def silence(self, name: str) -> tuple[int, bytes]:
        now = datetime.now(UTC)
        times = {"startsAt": now.isoformat(), "endsAt": (now + timedelta(hours=1)).isoformat()}
        matchers = [{"name": "alertname", "value": name, "isRegex": False, "isEqual": True}]
        body = {**times, "matchers": matchers, "createdBy": "ops", "comment": "known"}
        return self.call("POST", f"{API}/silences", json.dumps(body).encode())


def config(kind: str, **fields: object) -> str:
    route = {"receiver": "chat", "group_wait": "0s", "group_interval": "1s"}
    return yaml.safe_dump({"route": route, "receivers": [{"name": "chat", f"{kind}_configs": [fields]}]})


def messages(chat: Script, path: str) -> list[Any]:
    return [json.loads(body) for at, _, body in chat.requests if at == path]


def test_grafana_works_with_a_tenant_that_has_no_configuration(cluster: Cluster) -> None:
    new = Tenant(cluster, "new")
    # otherwise Grafana would treat the server as Prometheus' own Alertmanager
    assert new.call("GET", "/api/v2/status")[0] == 404
    blank = yaml.safe_load(new.call("GET", CONFIG)[1])["alertmanager_config"]
    assert new.get(f"{API}/status")["config"]["original"] == blank
    assert new.get(f"{API}/silences") == new.get(f"{API}/alerts/groups") == []
    assert new.get("/api/v1/receivers")["receivers"] == []
    status, body = new.silence("Hot")
    assert (status, b"the Alertmanager is not configured" in body) == (412, True)
    assert new.load(blank)[0] == 201
    assert new.silence("Hot")[0] == 200
    assert new.call("DELETE", CONFIG)[0] == 200
    assert new.get(f"{API}/silences") == []
    wait_for(
        lambda: not (cluster.data_dir / "alertmanager" / "tenants" / "new").exists(),
        "the tenant's files are deleted",
    )


def test_an_invalid_configuration_is_rejected_with_the_cause_and_changes_nothing(
    cluster: Cluster, tmp_path: Path
) -> None:
    careless, good = Tenant(cluster, "careless"), "route: {receiver: a}\nreceivers: [{name: a}]\n"
    assert careless.load(good)[0] == 201
    for (status, body), words in (
        (careless.load(good.replace("name: a", "name: b")), 'undefined receiver "a"'),
        (careless.load(good, own="{{ define }}"), "define clause"),
        (careless.load(config("slack", api_url_file=str(tmp_path / "url"))), "reads a file on the server"),
    ):
        assert (status, words in json.loads(body)["error"]) == (400, True), body
    assert yaml.safe_load(careless.call("GET", CONFIG)[1]) == {"alertmanager_config": good, "template_files": {}}
    assert careless.get(f"{API}/receivers") == [{"name": "a"}]


def test_an_incident_is_silenced_announced_and_resolved_through_alertmanager(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "troubled")
    with serving(ScriptedResponse(200)) as chat:
        assert tenant.load(config("webhook", url=f"{chat.url}/hook"))[0] == 201
        body = json.dumps({"labels": {"alertname": "Incident", "service_name": "inventory"}, "duration": "1h"})
        headers = {"X-Scope-OrgID": tenant.name, "Content-Type": "application/json"}
        assert cluster.request("POST", "/api/v1/silences", body.encode(), headers)[0] == 201
        cluster.call(store_cascade, tenant.name)
        wait_for(lambda: bool(tenant.get(f"{API}/alerts")), "Alertmanager has the incident")
        [silence_id] = tenant.get(f"{API}/alerts")[0]["status"]["silencedBy"]
        assert chat.requests == []
        assert tenant.call("DELETE", f"/api/v1/silences/{silence_id}")[0] == 204
        wait_for(lambda: len(chat.requests) == 1, "the opening message arrives")
        cluster.call(close_cascade, tenant.name)
        wait_for(lambda: len(chat.requests) == 2, "the closing message arrives")
    opening, closing = messages(chat, "/hook")
    assert (opening["status"], closing["status"]) == ("firing", "resolved")
    assert opening["commonLabels"] == closing["commonLabels"]
    assert "inventory.py:17" in opening["commonAnnotations"]["summary"]


def test_alertmanager_has_both_severities_of_an_escalated_incident_until_it_ends(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "worse")

    def severities() -> set[str]:
        return {alert["labels"]["severity"] for alert in tenant.get(f"{API}/alerts")}

    with serving(ScriptedResponse(200)) as chat:
        assert tenant.load(config("webhook", url=f"{chat.url}/hook"))[0] == 201
        cluster.call(store_cascade, tenant.name, True)
        wait_for(lambda: severities() == {"warning", "critical"}, "Alertmanager has both alerts")
        cluster.call(close_cascade, tenant.name)
        wait_for(lambda: not severities(), "both are resolved")


def test_a_webhook_gets_the_same_messages_as_from_alertmanager(cluster: Cluster) -> None:
    """Three alerts of one name, from two rule groups, resolve one after the other."""
    tenant = Tenant(cluster, "compared")

    def set_heat(**values: float) -> None:
        now_ms = int(time.time() * 1000)
        samples = [series({"__name__": "heat", "of": name}, [(now_ms, value)]) for name, value in values.items()]
        assert tenant.call("POST", "/api/v1/push", snappy(b"".join(samples)))[0] == 200

    def essence(path: str, changed: str, firing: str) -> dict[str, Any] | None:
        """Return the comparable fields of the first message with these alerts, or None if there is none yet."""
        for message in messages(chat, path):
            # Alertmanager may repeat an alert that resolved earlier.
            alerts = {one["labels"]["of"]: one for one in message["alerts"] if one["labels"]["of"] in changed + firing}
            if {name: alert["status"] for name, alert in alerts.items()} == {
                **dict.fromkeys(changed, "resolved"),
                **dict.fromkeys(firing, "firing"),
            }:
                return {
                    **{name: message[name] for name in ("version", "status", "groupLabels", "truncatedAlerts")},
                    "fields": message.keys() - {"text", "notification_reason", "routeLabels"},
                    "group": message["groupKey"].replace('/{tenant="compared"}', ""),
                    "alerts": {
                        name: (
                            one.keys(),
                            one["labels"],
                            *map(datetime.fromisoformat, (one["startsAt"], one["endsAt"])),
                        )
                        for name, one in alerts.items()
                    },
                }
        return None

    with serving(ScriptedResponse(200)) as chat:
        grouped = yaml.safe_load(config("webhook", url=f"{chat.url}/theirs"))
        grouped["route"]["group_by"] = ["alertname"]
        assert tenant.load(yaml.safe_dump(grouped))[0] == 201
        added = json.dumps({"name": "ours", "url": f"{chat.url}/ours"}).encode()
        headers = {"X-Scope-OrgID": tenant.name, "Content-Type": "application/json"}
        assert cluster.request("POST", "/api/v1/receivers", added, headers)[0] == 204
        set_heat(a=2, b=2, c=2)
        for namespace, selector in (("one", b"'heat{of!=\"c\"} > 1'"), ("other", b"'heat{of=\"c\"} > 1'")):
            group = GROUP.replace(b"heat > 1", selector)
            assert tenant.call("POST", f"/prometheus/config/v1/rules/{namespace}", group)[0] == 202
        for step in (("", "abc"), ("a", "bc"), ("b", "c"), ("c", "")):
            if step[0]:
                set_heat(**{step[0]: 0})
            wait_for(lambda step=step: essence("/ours", *step) and essence("/theirs", *step), f"both send {step}")
            assert essence("/ours", *step) == essence("/theirs", *step)
        statuses = [message["status"] for message in messages(chat, "/ours")]
        assert "firing" not in statuses[statuses.index("resolved") :]
        assert tenant.call("DELETE", CONFIG)[0] == 200


def test_alerts_templates_and_silences_are_isolated_per_tenant(cluster: Cluster) -> None:
    tenants = [Tenant(cluster, name) for name in ("red", "blue")]
    red, blue = tenants
    with serving(ScriptedResponse(200, {"ok": True}, (("Content-Type", "application/json"),))) as chat:
        for tenant in tenants:
            text = f'{{{{ define "slack.default.text" }}}}{tenant.name}: {{{{ .CommonLabels.of }}}}{{{{ end }}}}'
            assert tenant.load(config("slack", api_url=f"{chat.url}/{tenant.name}"), own=text)[0] == 201
            tenant.heat(2)
        wait_for(lambda: messages(chat, "/red") and messages(chat, "/blue"), "both chats are notified")
        for name in ("red", "blue"):
            assert {one["attachments"][0]["text"] for one in messages(chat, f"/{name}")} == {f"{name}: {name}"}
        assert [one["name"] for one in red.get("/api/v1/receivers")["receivers"]] == ["own-alertmanager"]
        assert json.loads(red.call("POST", "/api/v1/receivers/own-alertmanager/test")[1])["problem"] == ""
        quiet = Tenant(cluster, "quiet")
        assert quiet.load("route: {receiver: a}\nreceivers: [{name: a}]\n")[0] == 201
        states = [one.get("/api/v1/receivers")["receivers"][0]["state"] for one in (red, quiet)]
        assert states == ["working", "untested"]

        silence = f"{API}/silence/{json.loads(red.silence('Hot')[1])['silenceID']}"
        hot = f"{API}/alerts?filter=alertname%3DHot"
        assert [[one["status"]["state"] for one in tenant.get(hot)] for tenant in tenants] == [
            ["suppressed"],
            ["active"],
        ]
        assert (blue.get(f"{API}/silences"), blue.call("GET", silence)[0]) == ([], 404)
        assert red.call("DELETE", silence)[0] == 200
        assert red.get(silence)["status"]["state"] == "expired"
        for tenant in (*tenants, quiet):
            tenant.call("DELETE", CONFIG)


@pytest.mark.release
def test_a_template_is_called_by_its_file_name_and_a_failed_delivery_is_shown(cluster: Cluster) -> None:
    shop, other = Tenant(cluster, "shop"), Tenant(cluster, "other")

    def receiver(tenant: Tenant) -> Any:
        return next(iter(tenant.get("/api/v1/receivers")["receivers"]), {"message": ""})

    assert other.load("route: {receiver: a}\nreceivers: [{name: a}]\n")[0] == 201
    with serving(ScriptedResponse(200, {"ok": True}, (("Content-Type", "application/json"),))) as chat:
        slack = config("slack", api_url=f"{chat.url}/shop", text='{{ template "text[1].tmpl" . }}')
        assert shop.load(slack)[0] == 201
        shop.heat(2)
        wait_for(lambda: "chat/slack[0]" in receiver(shop)["message"], "the failure is shown")
        assert (receiver(shop)["state"], "text[1].tmpl" in receiver(shop)["message"]) == ("failing", True)
        assert receiver(other)["message"] == ""
        assert "chat/slack[0]" in cluster.manage("rules", "receivers", "--tenant", "shop")

        assert shop.load(slack, **{"chat/text[1].tmpl": "{{ .CommonLabels.of }} is hot"})[0] == 201
        wait_for(lambda: messages(chat, "/shop"), "the chat is notified")
        assert messages(chat, "/shop")[0]["attachments"][0]["text"] == "shop is hot"
        wait_for(lambda: receiver(shop)["state"] == "working", "the failure is gone")
    for tenant in (shop, other):
        tenant.call("DELETE", CONFIG)


def test_a_webhook_that_fails_is_shown_without_its_secret_until_it_recovers(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "flaky")

    def message() -> str:
        return "".join(one["message"] for one in tenant.get("/api/v1/receivers")["receivers"])

    with serving(ScriptedResponse(503)) as chat:
        assert tenant.load(config("webhook", url=f"{chat.url}/secret-path?key=secret"))[0] == 201
        tenant.heat(2)
        wait_for(lambda: "chat/webhook[0]" in message(), "the failure is shown")
        assert "secret" not in message()
        chat.answers[:] = [ScriptedResponse(200)]
        wait_for(lambda: not message(), "the failure is gone")
    tenant.call("DELETE", CONFIG)


def test_a_configuration_cannot_reach_a_forbidden_network(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "curious")
    for refused in (
        config("webhook", url="http://127.0.0.1:1/", http_config={"proxy_url": f"http://{FORBIDDEN}:1"}),
        config("email", smarthost=f"{FORBIDDEN}:25", to="a@example.com", **{"from": "b@example.com"}),
    ):
        status, body = tenant.load(refused)
        assert (status, b"FORBIDDEN_NETWORKS" in body) == (400, True)
    with socket.create_server((FORBIDDEN, 0)) as internal:
        url = f"http://{FORBIDDEN}:{internal.getsockname()[1]}/"
        assert tenant.load(config("webhook", url=url, http_config={"follow_redirects": True}))[0] == 201
        assert tenant.call("POST", f"{API}/alerts", b'[{"labels": {"alertname": "A"}}]')[0] == 200
        wait_for(lambda: "403" in str(tenant.get("/api/v1/receivers")), "the notification is rejected")
        assert select.select([internal], [], [], 0)[0] == []


@pytest.mark.release
def test_silences_come_back_from_the_database_if_their_folder_is_lost(cluster: Cluster) -> None:
    tenant, folder = Tenant(cluster, "restored"), cluster.data_dir / "alertmanager" / "tenants" / "restored"
    assert tenant.load("{route: {receiver: none}, receivers: [{name: none}]}")[0] == 201
    assert tenant.silence("Known")[0] == 200
    [database] = cluster.data_dir.glob("*.sqlite3")

    def is_copied() -> bool:
        with closing(sqlite3.connect(database)) as connection:
            rows = connection.execute("SELECT silences FROM ingest_alertmanagerrecord WHERE tenant = 'restored'")
            return b"Known" in (rows.fetchone()[0] or b"")

    wait_for(is_copied, "the database has the silence")
    [process] = [
        one
        for one in psutil.process_iter(["cmdline"])
        if f"--storage.path={folder}/data" in (one.info["cmdline"] or ())
    ]
    process.kill()
    shutil.rmtree(folder)
    wait_for(lambda: "Known" in str(tenant.get(f"{API}/silences")), "the new process has the silence")


def test_a_configuration_that_is_too_costly_to_load_is_rejected(cluster: Cluster) -> None:
    start = "receivers: [{name: a}]\nroute:\n  receiver: a\n  routes:\n"
    for routes, words in (
        ("  - match_re: {a: '(abcdefghij){1000}'}\n" * 1000, "Simplify its regular expressions"),
        ("  - [" + "a," * 450_000 + "]", "more than 50000 keys and values"),
    ):
        body = json.dumps({"alertmanager_config": start + routes}).encode()
        status, document = Tenant(cluster, "costly").call("POST", CONFIG, body)
        assert (status, words in json.loads(document)["error"]) == (400, True), document


def alertmanagers(cluster: Cluster) -> list[psutil.Process]:
    below = psutil.Process(cluster.supervisor_pid).children(recursive=True)
    return [one for one in below if one.is_running() and one.name().startswith("prometheus-aler")]


@pytest.mark.release
def test_no_firing_alert_is_resolved_by_a_killed_ingester_or_a_restart(cluster: Cluster) -> None:
    steady = Tenant(cluster, "steady")

    def goes_on(what: str) -> None:
        since = datetime.now(UTC)
        wait_for(lambda: steady.evaluated() > since and steady.get(f"{API}/alerts"), f"it fires after {what}")

    with serving(ScriptedResponse(200)) as chat:
        assert steady.load(config("webhook", url=f"{chat.url}/hook", send_resolved=True))[0] == 201
        assert steady.silence("Other")[0] == 200
        steady.heat(2)
        wait_for(lambda: messages(chat, "/hook"), "the webhook is notified")
        [before] = steady.get(f"{API}/alerts")
        cluster.kill("ingester-1")
        goes_on("an ingester was killed")
        running = alertmanagers(cluster)
        assert cluster.stop() == 0
        assert (bool(running), [one for one in running if one.is_running()]) == (True, [])
        cluster.start()
        goes_on("a restart")
        assert [one["startsAt"] for one in steady.get(f"{API}/alerts")] == [before["startsAt"]]
        assert [one["comment"] for one in steady.get(f"{API}/silences")] == ["known"]
        assert {one["status"] for one in messages(chat, "/hook")} == {"firing"}

        steady.heat(0)
        wait_for(lambda: messages(chat, "/hook")[-1]["status"] == "resolved", "the real resolution is sent")
        killed = alertmanagers(cluster)
        for one in killed:
            one.kill()
        psutil.wait_procs(killed, 60)
        wait_for(lambda: steady.get(f"{API}/silences"), "Alertmanager is back")
