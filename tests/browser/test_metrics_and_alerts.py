"""The metrics page and the alerts page, with access control, several tenants and a real Alertmanager."""

import json
import re
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import pytest
import yaml
from playwright.sync_api import APIResponse, Page, expect

from tests.support.browser.metrics_pages import check_layout
from tests.support.browser.screens import CHROMIUM, OpenPage, picture
from tests.support.browser.sign_in import sign_in
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster
from tests.support.profiles.pprof import pprof
from tests.support.waiting import wait_for
from tests.support.writing.remote_write import series, snappy

pytestmark = pytest.mark.release

PROGRAM = shutil.which("prometheus-alertmanager")
MIB = 1 << 20
MARKUP = "<img src=x onerror=alert(1)>"
METRIC = "container_memory_working_set_bytes"
PODS = [f"payments-7d9f8b6c5d-x{number}kqz" for number in range(6)]
#: Each test has its own tenant.
CREATE_USERS = """
from django.contrib.auth.models import User
from ingest.models import Membership
for name, role in (("ada", "admin"), ("eve", "member")):
    user = User.objects.create_user(name, password="right")
    for tenant in ("new", "spike", "on-call", "markup"):
        Membership.objects.create(user=user, tenant=tenant, role=role)
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if CHROMIUM is None or PROGRAM is None:
        pytest.skip("Chromium and prometheus-alertmanager are required")
    made = Cluster(
        tmp_path_factory.mktemp("alerting") / "data",
        arguments=("--ingesters=1", "--zones=1", "--replication-factor=1"),
        environment={
            "PHLARE_ACCESS_ENABLED": "1",
            "PHLARE_MULTITENANCY_ENABLED": "1",
            "PHLARE_ALERTMANAGER_PROGRAM": PROGRAM,
            "PHLARE_TICK_SECONDS": "2",
        },
    )
    made.start()
    try:
        made.manage("shell", "-c", CREATE_USERS)
        made.wait_until_ready()
        wait_for((made.data_dir / "alertmanager").exists, "the Alertmanagers are supervised")
        yield made
    finally:
        made.kill_everything()


@dataclass
class Admin:
    """A page on which a tenant's admin is signed in, and API calls with that session."""

    page: Page
    tenant: str

    def __post_init__(self) -> None:
        sign_in(self.page, "ada", f"/?tenant={self.tenant}")

    def post(self, path: str, body: bytes | str = "") -> APIResponse:
        token = next(one["value"] for one in self.page.context.cookies() if one["name"] == "csrftoken")
        headers = {"X-Scope-OrgID": self.tenant, "X-CSRFToken": token}
        response = self.page.request.post(path, data=body, headers=headers, timeout=120_000)
        assert response.ok, response.text()
        return response

    @cached_property
    def _push_token(self) -> str:
        return str(self.post("/api/v1/tokens?name=sender&scopes=push").json()["token"])

    def push(self, path: str, body: bytes) -> None:
        """Push with a token. A new token takes a few seconds to become valid."""
        headers = {"Authorization": f"Bearer {self._push_token}"}
        wait_for(lambda: self.page.request.post(path, data=body, headers=headers).ok, "the push is accepted")

    def get(self, path: str) -> Any:
        return self.page.request.get(path, headers={"X-Scope-OrgID": self.tenant}).json()

    def write_memory(self, spike_ms: int = 0) -> None:
        """Send 50 minutes of six pods in one remote write. For two minutes from ``spike_ms``, one pod uses 1400 MiB."""
        now_ms = time.time_ns() // 1_000_000

        def samples(number: int) -> Iterator[tuple[int, float]]:
            for at in range(now_ms - 3_000_000, now_ms + 1, 15_000):
                is_spike = number == 4 and 0 <= at - spike_ms <= 120_000
                yield at, MIB * (1400 if is_spike else 200 + 60 * number)

        labels = {"__name__": METRIC, "job": "payments"}
        lines = (series({**labels, "pod": pod}, list(samples(number))) for number, pod in enumerate(PODS))
        self.push("/api/v1/push", snappy(b"".join(lines)))

    def fire(self, *rules: dict[str, Any]) -> None:
        """Save rules, and wait until all of them fire."""
        group = {"name": "g", "interval": "10s", "query_offset": "0s", "rules": rules}
        self.post("/prometheus/config/v1/rules/n", yaml.safe_dump({"groups": [group]}))
        wait_for(lambda: len(self.get("/api/v1/alerts/groups")["groups"]) == len(rules), "the rules fire")


def run_query(page: Page, query: str) -> None:
    page.get_by_label("PromQL expression").fill(query)
    page.keyboard.press("Enter")


def test_the_first_remote_write_can_be_charted_and_its_query_saved_as_a_rule(
    open_page: OpenPage, server: Cluster
) -> None:
    page = open_page(port=server.port, expected=("400", "412"))
    admin = Admin(page, "new")
    expect(page.get_by_role("heading", name="No profiles yet")).to_be_visible()
    admin.write_memory()
    wait_for(lambda: bool(admin.get("/api/v1/inbox")["rows"]), "the inbox lists the write")
    page.reload()
    picture(page, "today-only-metrics")
    page.get_by_role("link", name="Open metrics").click()
    expect(page.get_by_role("link", name=METRIC)).to_be_visible()
    picture(page, "graph-names")

    field = page.get_by_label("PromQL expression")
    for typed, suggestion in (("working", METRIC), ("{p", "pod"), ("x2", PODS[2])):
        field.press_sequentially(typed)
        page.get_by_role("option", name=suggestion, exact=True).click()
    expect(field).to_have_value(f'{METRIC}{{pod="{PODS[2]}"}}')
    page.keyboard.press("Enter")
    expect(page.locator("#legend li")).to_have_text([re.compile(f"{PODS[2]}320 MiB$")])
    expect(page.locator("#table tbody .number")).to_have_text([str(320 * MIB)])

    run_query(page, f"sum(rate({METRIC}))")
    expect(page.locator("#notices")).to_contain_text("Line 1, column 5: expected type matrix")
    expect(page.locator("#syntax-error mark")).to_have_text(f"rate({METRIC})")
    expect(page.locator("#chart")).to_be_hidden()
    picture(page, "graph-error")
    run_query(page, f"{METRIC} < 0")
    expect(page.get_by_role("heading", name="The query returned no data")).to_be_visible()

    run_query(page, METRIC)
    expect(page.locator("#legend li")).to_have_count(6)
    for _ in range(2):
        page.get_by_role("button", name="Create rule").click()
        page.get_by_role("button", name="Save rule").click()
    expect(page.locator("#rule-notices")).to_contain_text("already has a group named")
    check_layout(page, "graph-rule")
    page.get_by_role("button", name="Replace").click()
    expect(page.locator("#rule")).to_be_hidden()
    page.get_by_role("link", name="Open alerts").click()
    expect(page.locator("#rules code")).to_have_text([f"{METRIC} > {600 * MIB}"])
    page.get_by_role("button", name="Edit").click()
    text = page.get_by_role("textbox", name="Prometheus rule group")
    text.fill(text.input_value().replace(str(600 * MIB), "1e9"))
    other = open_page(port=server.port, expected=("412",))
    sign_in(other, "ada", page.url)
    other.get_by_role("button", name="Edit").click()
    expect(other.get_by_role("button", name="Save group")).to_be_visible()
    page.get_by_role("button", name="Save group").click()
    expect(page.locator("#rules code")).to_have_text([f"{METRIC} > 1e9"])
    other.get_by_role("button", name="Save group").click()
    expect(other.locator("#group-notices")).to_contain_text("has been changed or deleted since you opened it")


def test_a_spike_leads_to_the_profiles_of_its_pod_and_time(open_page: OpenPage, server: Cluster) -> None:
    page = open_page(port=server.port)
    admin, spike_ms = Admin(page, "spike"), time.time_ns() // 1_000_000 - 1_200_000
    admin.write_memory(spike_ms)
    for function, pod, after_ms in (("cause", 4, 40_000), ("other_pod", 0, 40_000), ("later", 4, 600_000)):
        path = f"/api/v1/profiles?__name__=process_cpu&service_name=payments&pod={PODS[pod]}"
        admin.push(path, pprof({("main", function): 10**9}, (spike_ms + after_ms) * 10**6))
    page.goto(f"/graph?g0.expr={METRIC}&tenant=spike")
    has_status(page, "loaded")
    page.goto(f"{page.url}&from={spike_ms - 540_000}&until={spike_ms + 660_000}")
    has_status(page, "loaded")
    canvas = page.locator("#chart canvas")
    box = canvas.bounding_box()
    assert box is not None
    canvas.click(position={"x": (box["width"] + 54) / 2, "y": 30})  # the middle of the plot, a minute into the spike
    link = page.get_by_role("link", name=f"Profiles of {PODS[4]}")
    expect(link).to_be_visible()
    check_layout(page, "graph")
    link.click()
    expect(page.locator("#functions")).to_contain_text("cause")
    expect(page.locator("#functions")).not_to_contain_text(re.compile("other_pod|later"))
    expect(page.locator("#metric-chart")).to_be_visible()


def test_a_firing_alert_is_silenced_in_two_clicks(open_page: OpenPage, server: Cluster) -> None:
    page = open_page(port=server.port)
    admin = Admin(page, "on-call")
    config = "{route: {receiver: none}, receivers: [{name: none}]}"
    admin.post("/api/v1/alerts", json.dumps({"alertmanager_config": config}))
    admin.write_memory()
    memory = f"last_over_time({METRIC}[1h])"
    admin.fire(
        {
            "alert": "MemoryHigh",
            "expr": f"{memory} > 1e8",
            "labels": {"severity": "warning"},
            "annotations": {"summary": "Memory is high", "runbook_url": "https://wiki.example/memory"},
        },
        {"alert": "NearLimit", "expr": f"{memory} > 5e8", "labels": {"severity": "critical"}},
    )
    page.reload()
    cards = page.locator(".finding", has_text=" is firing")
    expect(cards.locator(".badge")).to_have_text(["critical", "warning"])
    expect(cards.last.locator(".label-list li")).to_have_text([f"pod={pod}" for pod in PODS])
    expect(cards.last.get_by_role("link", name="Runbook")).to_have_attribute("href", "https://wiki.example/memory")
    check_layout(page, "today-alerts")

    cards.first.get_by_role("link", name="Silence").click()
    expect(page.locator("#silence-scope")).to_contain_text("currently 1 alert:")
    picture(page, "alerts-silence")
    page.get_by_role("button", name="Create silence").click()

    def suppressed() -> list[str]:
        alerts = admin.get("/alertmanager/api/v2/alerts")
        return sorted(one["labels"]["pod"] for one in alerts if one["status"]["state"] == "suppressed")

    expect(page.locator(".alert-group h3")).to_have_text(["MemoryHigh", "NearLimit"])
    expect(page.locator(".silence-note")).to_contain_text("by ada")
    wait_for(lambda: suppressed() == [PODS[5]], "Alertmanager suppresses the alert")
    page.get_by_role("button", name=f"Silence: {PODS[1]}").click()
    page.get_by_role("button", name="Create silence").click()
    expect(page.locator(".alert-group header").first).to_contain_text("5 firing, 1 silenced")
    wait_for(lambda: suppressed() == [PODS[1], PODS[5]], "Alertmanager suppresses one pod's alert")
    check_layout(page, "alerts-groups")

    member = open_page(port=server.port)
    sign_in(member, "eve", "/?tenant=on-call")
    expect(member.locator(".finding", has_text=" is firing").locator(".badge")).to_have_text(["warning", "silenced"])
    expect(member.get_by_role("link", name="Silence")).to_have_count(0)
    member.get_by_role("link", name="Details").first.click()
    expect(member.locator(".alert-group")).to_have_count(2)
    expect(member.locator(".alert-group button")).to_have_count(0)
    member.get_by_role("link", name="Graph").first.click()
    expect(member.locator("#legend li")).to_have_count(6)
    expect(member.get_by_role("button", name="Create rule")).to_be_hidden()
    member.goto(member.url.replace("on-call", "markup"))
    expect(member.get_by_role("heading", name="The query returned no data")).to_be_visible()

    page.get_by_role("button", name="Expire silence").last.click()
    expect(page.locator(".alert-group h3")).to_have_text(["NearLimit", "MemoryHigh"])


def test_alert_markup_is_escaped_and_silencing_needs_no_alertmanager(open_page: OpenPage, server: Cluster) -> None:
    page = open_page(port=server.port)
    admin = Admin(page, "markup")
    admin.fire(
        {
            "alert": MARKUP,
            "expr": f'label_replace(vector(1), "pod", "{MARKUP}", "", "")',
            "labels": {"severity": MARKUP},
            "annotations": {"summary": MARKUP, "runbook_url": "javascript:alert(1)"},
        }
    )
    page.reload()
    for link in ("Details", "Graph", None):
        expect(page.locator("main")).to_contain_text(f"pod={MARKUP}")
        expect(page.locator("main img, a[href^=javascript]")).to_have_count(0)
        if link:
            page.get_by_role("link", name=link).click()
    page.go_back()
    expect(page.locator(".alert-group")).to_contain_text("runbook_url: javascript:alert(1)")
    page.get_by_role("button", name="Silence").click()
    page.get_by_label("Comment").fill(MARKUP)
    page.get_by_role("button", name="Create silence").click()
    expect(page.locator(".silence-note")).to_contain_text(f"by ada: {MARKUP}")
