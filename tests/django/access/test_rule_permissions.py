"""Rules through Mimir's endpoints, the command and the admin. Each rule group is evaluated by one worker at a time."""

import io
import time
from pathlib import Path

import pytest
from django.contrib.auth.models import User
from django.core.management import CommandError, call_command
from django.test import Client

from ingest.adapters.alerting import rule_records
from ingest.models import AuditEntry, RuleGroup
from tests.support.site.access_site import Site
from tests.support.site.routes import RULES, Persona
from tests.support.site.rule_groups import GROUP, evaluate


def test_a_namespace_may_contain_slashes_like_those_from_alloy(site: Site) -> None:
    path = f"/{RULES}/alloy%2Fdefault%2Frules%2F7f"
    assert site.call(Persona.ADMIN, "POST", path, GROUP).status_code == 202
    assert site.call(Persona.QUERY_TOKEN, "GET", path).content.startswith(b"alloy/default/rules/7f:\n- name: always")
    assert b"alert: Three" in site.call(Persona.MEMBER, "GET", f"{path}/always").content
    other = f"/{RULES}/alloy%2Fdefault%2Frules"
    assert site.call(Persona.ADMIN, "POST", other, GROUP.replace("always", "7f")).status_code == 202
    unclear = site.call(Persona.ADMIN, "DELETE", path)
    assert (unclear.status_code, "several namespaces or groups" in unclear.json()["error"]) == (400, True)
    assert site.call(Persona.ADMIN, "DELETE", other).status_code == 202
    assert site.call(Persona.ADMIN, "DELETE", f"{path}/always").status_code == 202
    assert site.call(Persona.ADMIN, "GET", f"/{RULES}").content == b"{}\n"


def test_an_admin_sets_reads_and_deletes_a_group(site: Site) -> None:
    path = f"/{RULES}/shop"
    assert site.call(Persona.ADMIN, "GET", f"/{RULES}").content == b"{}\n"
    assert site.call(Persona.ADMIN, "POST", path, GROUP).status_code == 202
    assert AuditEntry.objects.get(action="change-rules").detail == "shop: always"
    listed = site.call(Persona.QUERY_TOKEN, "GET", path)
    assert listed["Content-Type"] == "application/yaml"
    assert listed.content.decode().startswith("shop:\n- name: always\n  rules:\n  - alert: Three\n")
    assert b"alert: Three" in site.call(Persona.MEMBER, "GET", f"{path}/always").content
    wrong = site.call(Persona.ADMIN, "POST", path, GROUP.replace("(3) > 4", "(3 > 4"))
    assert wrong.status_code == 400
    assert "Line 8, column 11: None: invalid query" in wrong.json()["error"]
    assert site.call(Persona.STRANGER, "GET", f"/{RULES}", tenant="theirs").content == b"{}\n"
    assert site.call(Persona.ADMIN, "DELETE", f"{path}/always").status_code == 202
    assert site.call(Persona.ADMIN, "DELETE", path).status_code == 404
    assert site.call(Persona.ADMIN, "GET", f"{path}/always").status_code == 404


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_rule_files_are_read_as_utf_8_or_by_their_byte_order_mark(site: Site, tmp_path: Path, encoding: str) -> None:
    body, file = GROUP.replace("Three", "Größe").encode(encoding), tmp_path / "shop.yaml"
    assert site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", body).status_code == 202
    assert "alert: Größe" in site.call(Persona.ADMIN, "GET", f"/{RULES}/shop").content.decode()
    file.write_bytes("groups:\n- name: x\n  rules: [{alert: Größe, expr: vector(1)}]".encode(encoding))
    call_command("rules", "load", str(file), "--tenant", "ours", stdout=io.StringIO())
    assert "alert: Größe" in site.call(Persona.ADMIN, "GET", f"/{RULES}/shop").content.decode()


def test_rules_in_an_unknown_encoding_are_rejected_with_line_and_byte(site: Site, tmp_path: Path) -> None:
    body, file = GROUP.replace("Three", "Größe").encode("cp1252"), tmp_path / "shop.yaml"
    rejected = site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", body)
    assert rejected.status_code == 400
    assert "not UTF-8 (line 4 has the byte F6)" in rejected.json()["error"]
    file.write_bytes(body)
    with pytest.raises(CommandError, match=r"not UTF-8 \(line 4 has the byte F6\)"):
        call_command("rules", "load", str(file))
    assert not RuleGroup.objects.exists()


def test_a_worker_evaluates_a_group_and_prometheus_api_shows_it(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", GROUP)
    evaluate()
    path = "/prometheus/api/v1"
    (group,) = site.call(Persona.MEMBER, "GET", f"{path}/rules?rule_name[]=Three&type=alert").json()["data"]["groups"]
    (rule,) = group["rules"]
    assert (group["file"], group["interval"], rule["state"], rule["health"]) == ("shop", 60, "firing", "ok")
    (alert,) = site.call(Persona.MEMBER, "GET", f"{path}/alerts").json()["data"]["alerts"]
    assert (alert["state"], alert["value"], alert["labels"]["service_name"]) == ("firing", "3e+00", 'a"b')
    assert alert["explore"].startswith("/explore?query=%7Bservice_name%3D%22a%5C%22b%22%7D&from=")
    assert alert["explore"].endswith("&tenant=ours")
    assert site.call(Persona.MEMBER, "GET", f"{path}/rules?type=record").json()["data"] == {"groups": []}
    assert site.call(Persona.MEMBER, "GET", f"{path}/rules?type=other").status_code == 400
    site.call(Persona.ADMIN, "DELETE", f"/{RULES}/shop")
    # The group is removed at its next evaluation time, when its ALERTS series end.
    monkeypatch.setattr(rule_records, "database_now_ns", lambda: time.time_ns() + 61 * 10**9)
    evaluate()
    assert not RuleGroup.objects.exists()


def test_the_time_until_the_earliest_due_group_is_returned(site: Site) -> None:
    assert rule_records.until_due_ms() is None
    for namespace in ("shop", "mail"):
        site.call(Persona.ADMIN, "POST", f"/{RULES}/{namespace}", GROUP)
    for after_ms in (900_000, 600_000):
        taken = rule_records.claim_due_group((), is_reserved_lane=False)
        assert taken is not None
        rule_records.save_state(taken, b"", taken.now_ms + after_ms)

    assert rule_records.until_due_ms() == pytest.approx(600_000, abs=60_000)


def test_a_waiting_group_reports_its_delay_and_gets_no_reserved_lane_if_its_tenant_is_busy(site: Site) -> None:
    site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", GROUP)
    RuleGroup.objects.update(due_ms=time.time_ns() // 10**6 - 600_000)
    assert rule_records.until_due_ms() == pytest.approx(-600_000, abs=60_000)

    assert rule_records.claim_due_group({"ours"}, is_reserved_lane=True) is None
    claimed = rule_records.claim_due_group({"theirs"}, is_reserved_lane=True)

    assert claimed is not None
    assert claimed.waited_ms == pytest.approx(600_000, abs=60_000)


@pytest.mark.parametrize("ahead_ms", [200_000, 86_400_000])
def test_rules_run_again_after_the_clock_was_ahead(site: Site, monkeypatch: pytest.MonkeyPatch, ahead_ms: int) -> None:
    site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", GROUP)
    with monkeypatch.context() as patch:
        patch.setattr(rule_records, "database_now_ns", lambda: time.time_ns() + ahead_ms * 10**6)
        evaluate()
    assert rule_records.claim_due_group((), is_reserved_lane=False) is None
    rule_records.rewind()
    stored = rule_records.claim_due_group((), is_reserved_lane=False)
    assert stored is not None
    state = stored.states()[stored.group.rule_keys()[0]]
    assert state.alerts[0].state == "firing"
    assert state.until_ms < state.alerts[0].fired_ms <= stored.now_ms
    rule_records.rewind()
    assert rule_records.is_latest(stored), "a lease is not mistaken for a clock step"


def test_a_group_is_leased_to_one_worker_at_a_time(site: Site) -> None:
    site.call(Persona.ADMIN, "POST", f"/{RULES}/shop", GROUP)
    first = rule_records.claim_due_group((), is_reserved_lane=False)
    assert first is not None
    assert rule_records.claim_due_group((), is_reserved_lane=False) is None
    RuleGroup.objects.update(due_ms=0)  # as if the first worker's lease had expired
    second = rule_records.claim_due_group((), is_reserved_lane=False)
    assert second is not None
    assert not rule_records.renew_lease(first, 0)
    assert not rule_records.save_state(first, b"", 0)
    assert rule_records.renew_lease(second, 60_000)
    assert RuleGroup.objects.get().due_ms > second.now_ms + 300_000
    assert rule_records.save_state(second, b"", first.now_ms + 60_000)
    assert rule_records.claim_due_group((), is_reserved_lane=False) is None


def test_the_command_replaces_a_namespace_by_a_file(site: Site, tmp_path: Path) -> None:
    def run(*arguments: str) -> str:
        out = io.StringIO()
        call_command("rules", *arguments, "--tenant", "ours", stdout=out)
        return out.getvalue()

    file = tmp_path / "shop.yaml"
    file.write_text("groups:\n- {name: a, rules: [{record: x, expr: up}]}\n- {name: b}\n")
    assert run("load", str(file)) == "1 rule in 2 groups of shop\n"
    file.write_text("groups: [{name: b}]")
    assert run("load", str(file), "--yes") == "0 rules in 1 group of shop\n"
    assert run("show") == "# shop\n- name: b\n  rules: []\n"
    file.write_text("groups: [{name: b, rules: [{record: x, expr: up(}]}]")
    with pytest.raises(CommandError, match="Line 1, column 46: x: invalid query"):
        run("load", str(file))
    assert run("delete", "shop") == "1 group deleted\n"


def test_the_admin_and_the_api_accept_a_rule_file(site: Site) -> None:
    file = "groups: [{name: a, rules: [{record: x, expr: up}]}, {name: b}]"
    client, pages = Client(), "/admin/ingest/rulegroup"
    client.force_login(User.objects.create_superuser("root", password="right"))
    assert client.post(f"{pages}/add/", {"tenant": "ours", "namespace": "one", "text": file}).status_code == 302
    assert site.call(Persona.ADMIN, "POST", f"/{RULES}/two", file).status_code == 202
    assert site.call(Persona.ADMIN, "POST", f"/{RULES}/two", "groups: []").status_code == 400
    saved = [f"{row.namespace}/{row.name}" for row in RuleGroup.objects.all()]
    assert saved == ["one/a", "one/b", "two/a", "two/b"]
    change = f"{pages}/{RuleGroup.objects.get(namespace='one', name='a').pk}/change/"
    assert "Expected one group, but the file has 2." in client.post(change, {"text": file}).content.decode()
    assert client.post(change, {"text": "groups: [{name: a}]"}).status_code == 302


def test_a_group_is_edited_as_text_in_the_admin(site: Site) -> None:
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    pages = "/admin/ingest/rulegroup"
    form = {"tenant": "ours", "namespace": "shop", "text": GROUP}
    assert "invalid query" in client.post(f"{pages}/add/", {**form, "text": GROUP.replace(")", "")}).content.decode()
    assert client.post(f"{pages}/add/", form).status_code == 302
    row = RuleGroup.objects.get()
    assert "vector(3) &gt; 2" in client.get(f"{pages}/{row.pk}/change/").content.decode()
    assert client.post(f"{pages}/{row.pk}/change/", {"text": GROUP.replace("Three", "Four")}).status_code == 302
    assert "Four" in RuleGroup.objects.get().definition
    assert client.post(f"{pages}/{row.pk}/change/", {"text": "name: other"}).status_code == 200
    assert client.post(f"{pages}/{row.pk}/delete/", {"post": "yes"}).status_code == 302
    assert RuleGroup.objects.get().definition == ""


def test_a_user_who_may_change_rules_may_test_receivers(site: Site) -> None:
    path = "/api/v1/receivers"
    for persona, may_test in ((Persona.MEMBER, False), (Persona.QUERY_TOKEN, False), (Persona.ADMIN, True)):
        shown = site.call(persona, "GET", path).json()
        assert shown["may_test"] is may_test
        assert (shown["receivers"][0]["address"], shown["receivers"][0]["failures"]) == ("http://chat.example", 3)
        assert site.call(persona, "POST", f"{path}/x/test").status_code == (200 if may_test else 403)
    assert site.call(Persona.ADMIN, "POST", f"{path}/chat.example/test").status_code == 404
    assert site.receivers.tests == [("ours", "admin")]


def test_the_command_reports_receiver_status_and_rejects_an_unknown_receiver(site: Site) -> None:
    out = io.StringIO()
    call_command("rules", "receivers", stdout=out)
    assert out.getvalue() == (
        "x (http://chat.example): failing, last notified never. "
        "It failed (HTTP 500). Look. 3 messages failed since 2027-01-15 08:00:00 UTC.\n"
    )
    with pytest.raises(CommandError, match="there are x"):
        call_command("rules", "receivers", "--test", "chat")
