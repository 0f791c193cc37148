"""A team's admin manages alerts, receivers and tokens on a server with one tenant and no Alertmanager."""

import json
import re
import time
from collections.abc import Iterator
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.browser.metrics_pages import check_layout
from tests.support.browser.pages import PagePool
from tests.support.browser.screens import WIDE, answer_with, picture
from tests.support.browser.sign_in import sign_in
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.cluster.cluster import Cluster
from tests.support.profiles.pprof import pprof
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

ROUTE = '/books/<b>{{ id }}"'
CREATE_USERS = """
from django.contrib.auth.models import User
from ingest.models import Membership
User.objects.create_superuser("root", password="right")
for name, role in (("ada", "admin"), ("eve", "member")):
    Membership.objects.create(user=User.objects.create_user(name, password="right"), tenant="anonymous", role=role)
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory, kept_pages: PagePool) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path_factory.mktemp("team") / "data",
        arguments=("--ingesters=1", "--zones=1", "--replication-factor=1"),
        environment={"PHLARE_ACCESS_ENABLED": "1", "PHLARE_TICK_SECONDS": "2"},
    )
    made.start()
    try:
        made.manage("shell", "-c", CREATE_USERS)
        made.wait_until_ready()
        push_library(made)
        yield made
    finally:
        made.kill_everything()


def push_library(server: Cluster) -> None:
    """Push from five minutes ago until the test must be over: calls of about a second, of which a quarter fail."""
    headers = {"Authorization": f"Bearer {(server.data_dir / 'admin_token').read_text().strip()}"}
    duration, call = ("duration", "nanoseconds"), {"route": ROUTE, "method": "GET"}
    start_ns = time.time_ns()
    for minute in range(-5, 10):
        for name, labels, leaf, value, types, period in (
            ("call_durations", call, f"<= {2**30} ns", 40, (("calls", "count"), duration), None),
            ("call_failures", call, "KeyError", 10, (("failures", "count"), duration), None),
            ("process_cpu", call, "main", 180 * 10**9, (("cpu", "nanoseconds"),), ("cpu", "nanoseconds")),
            ("memory", {}, "resident", 2**31, (("inuse_resident_space", "bytes"),), ("space", "bytes")),
        ):
            path = f"/api/v1/profiles?{urlencode({'__name__': name, 'service_name': 'library', **labels})}"
            body = pprof({(leaf,): value}, start_ns + minute * 60 * 10**9, types, period)
            assert server.request("POST", path, body, headers)[0] == 200


@pytest.fixture
def page(server: Cluster, kept_pages: PagePool) -> Iterator[Page]:
    yield kept_pages.open(f"http://127.0.0.1:{server.port}", WIDE, (), color_scheme="dark")
    kept_pages.take_back()


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("button", name=name, exact=True)


def from_home(page: Page, *clicks: Locator) -> None:
    """Do a job that may take four clicks from the home page."""
    assert len(clicks) <= 4
    page.goto("/")
    for one in clicks:
        one.click()


def create_firing_alerts(page: Page) -> None:
    menu = page.get_by_role("navigation", name="Pages")
    from_home(page, menu.get_by_role("link", name="Alerts"), button(page, "New alert"), button(page, "Save alert"))
    expect(page.locator("#rules")).to_contain_text("Any service, any endpoint or task, for 5 min")
    button(page, "Edit p95 duration above 500 ms").click()
    page.locator("#alert-service").select_option("library")
    page.get_by_label("Endpoint or task").select_option(label=f"GET {ROUTE}")
    page.get_by_label("Above (ms)").fill("800")
    page.get_by_label("For at least").fill("0")
    expect(page.locator("#alert-now")).to_contain_text(f"Now 985 ms for library GET {ROUTE}")
    check_layout(page, "alert-form")
    button(page, "Save alert").click()
    expect(page.locator("#rules a")).to_have_text(["p95 duration above 800 ms"])
    for measure, now in (("failures", "25 %"), ("cpu", "3 cores"), ("memory", "2048 MiB")):
        page.goto(f"/alerts?{urlencode({'new': measure, 'service': 'library', 'route': ROUTE})}")
        expect(page.locator("#alert-now")).to_contain_text(f"Now {now} for library")
        page.get_by_label("For at least").fill("0")
        button(page, "Save alert").click()
        expect(page.locator("#alert")).to_be_hidden()


def test_alerts_are_created_sent_silenced_and_deleted(page: Page) -> None:
    sign_in(page, "ada", "/alerts")
    with serving(ScriptedResponse(200, "private response")) as chat:

        def messages(count: int) -> list[str]:
            wait_for(lambda: len(chat.requests) >= count, f"{count} messages arrive")
            return [json.loads(body)["text"] for _, _, body in chat.requests]

        button(page, "New receiver").click()
        page.get_by_label("Name", exact=True).fill("#backend")
        page.get_by_label("Webhook URL").fill(f"{chat.url}/hooks/s3cret")
        picture(page, "alert-receiver")
        button(page, "Add receiver").click()
        button(page, "Test #backend").click()
        expect(page.locator("#outcome")).to_have_text("#backend accepted the test (HTTP 200).")

        create_firing_alerts(page)
        assert sorted(messages(5)[1:]) == [
            "Firing: CPU above 2 cores: library uses 3.00 cores",
            f"Firing: Failure rate above 5 %: 25% of the calls of library GET `{ROUTE}` fail",
            "Firing: Memory above 1024 MiB: library uses 2GiB of memory",
            f"Firing: p95 duration above 800 ms: 5% of the calls of library GET `{ROUTE}` take 984.6ms or longer",
        ]
        finding = page.locator(".finding", has_text="CPU above")
        from_home(page, finding.get_by_role("link", name="Silence"), button(page, "Create silence"))
        expect(page.locator(".alert-group", has_text="CPU above")).to_contain_text("1 silenced")
        link = page.locator(".alert-group", has_text="Failure rate").get_by_role("link", name="Profiles")
        expect(link).to_have_attribute("href", re.compile(r"^/endpoint\?service=library&route=.*&show=failed"))
        check_layout(page, "alerts-team")

        button(page, "Delete CPU above 2 cores").click()
        button(page, "Delete").click()
        assert messages(6)[5].startswith("Closed, because its rule was deleted or changed: CPU above")
        expect(page.locator("#silences")).to_contain_text("CPU above 2 cores")
        button(page, "Expire silence").click()
        expect(page.locator("#silences")).to_be_hidden()
        button(page, "Delete #backend").click()
        button(page, "Delete").click()
        expect(page.locator("#no-receivers")).to_be_visible()


def test_a_ci_token_is_created_used_and_revoked(page: Page, server: Cluster) -> None:
    sign_in(page, "ada", "/")
    menu = page.get_by_role("navigation", name="Pages")
    from_home(page, menu.locator("summary"), menu.get_by_role("link", name="Tokens"), button(page, "Create CI token"))
    expect(page.locator("#tokens")).to_contain_text("push, query")
    headers = {"Authorization": f"Bearer {page.locator('#variables').inner_text().rpartition('=')[2]}"}
    wait_for(lambda: server.request("GET", "/api/v1/labels", None, headers)[0] == 200, "the token works")
    status, body, _ = server.request("GET", "/api/v1/tokens", None, headers)
    assert (status, "may not administer this server" in body.decode()) == (403, True)
    check_layout(page, "tokens")
    button(page, "Revoke CI").click()
    button(page, "Revoke").click()
    expect(page.locator("#created")).to_be_hidden()
    wait_for(lambda: server.request("GET", "/api/v1/labels", None, headers)[0] == 401, "the token is rejected")


def test_a_member_learns_which_role_is_required(page: Page) -> None:
    sign_in(page, "eve", "/tokens")
    expect(page.locator("main")).to_contain_text("Managing tokens requires the admin role")
    page.goto("/alerts?new=cpu")
    expect(page.locator("main")).to_contain_text("Creating an alert requires the admin role")
    expect(page.locator("main").get_by_role("button")).to_have_count(0)


def lines_about_tenants(page: Page) -> list[str]:
    return re.findall(r".*\b(?:tenants?|anonymous)\b.*", page.locator("body").inner_text(), re.IGNORECASE)


def test_no_page_mentions_tenants(page: Page) -> None:
    def mentions(path: str) -> list[str]:
        page.goto(path)
        expect(page.locator("#status[data-state=loading]")).to_have_count(0)
        return lines_about_tenants(page)

    assert mentions("/accounts/login/") == []
    sign_in(page, "root", "/")
    pages = (
        "",
        "service?service=library",
        "explore",
        "alerts",
        "tokens",
        "start",
        "inbox",
        "limits",
        "status",
        "ring?shard=anonymous",
        "report",
    )
    assert {name: found for name in pages if (found := mentions(f"/{name}"))} == {}


def test_the_list_of_running_queries_does_not_mention_tenants(page: Page) -> None:
    query = {
        "id": "0b5c1f0e-5f0c-4c39-8a43-6a5f0f3a4d11",
        "tenant": "anonymous",
        "route": "/api/v1/flamegraph",
        "address": "192.0.2.7",
        "user_agent": "curl",
        "query": "{}",
        "is_queued": False,
        "age_seconds": 12,
    }
    queue = {"tenant": "anonymous", "running": 1, "queued": 0, "longest_wait_seconds": 0, "has_rejections": False}
    answer_with(page, "**/api/v1/status/queries", 200, json.dumps({"queues": [queue], "queries": [query]}))
    sign_in(page, "root", "/status")

    for table in ("#query-queues", "#queries"):
        expect(page.locator(f"{table} tbody th")).to_have_text("[profiles and metrics]")
    picture(page, "status-queries-single-tenant")
    assert lines_about_tenants(page) == []


def test_a_receiver_gets_the_format_of_its_service(page: Page) -> None:
    sign_in(page, "ada", "/alerts")
    with serving(ScriptedResponse(200)) as ntfy:
        button(page, "New receiver").click()
        page.get_by_label("Name", exact=True).fill("phone")
        page.get_by_label("Webhook URL").fill("https://api.telegram.org/")
        expect(page.get_by_label("Send as")).to_have_value("Telegram")
        picture(page, "alert-receiver-format")
        page.get_by_label("Webhook URL").fill(f"{ntfy.url}/ops")
        expect(page.get_by_label("Send as")).to_have_value("Webhook")
        page.get_by_label("Send as").select_option("ntfy")
        button(page, "Add receiver").click()
        button(page, "Test phone").click()
        expect(page.locator("#outcome")).to_have_text("phone accepted the test (HTTP 200).")
    assert {(path, json.loads(body)["topic"]) for path, _, body in ntfy.requests} == {("/", "ops")}
