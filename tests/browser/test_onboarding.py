"""The start page from waiting to success, its rejection messages and snippets, and the limits page afterwards."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import controls
from tests.support.browser.screens import CHROMIUM, OpenPage, answer_with, picture
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release

STACKS = b"main;work 90\nmain;rest 10\n"


@pytest.fixture(scope="module")
def empty(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """An empty cluster."""
    if CHROMIUM is None:
        pytest.skip("no Chromium on this machine; install it or set PHLARE_CHROMIUM")
    one = ("--ingesters=1", "--zones=1", "--replication-factor=1")
    made = Cluster(tmp_path_factory.mktemp("start") / "data", arguments=one)
    made.start()
    made.wait_until_whole(1)
    yield made
    made.kill_everything()


def test_the_start_page_waits_reports_a_rejection_and_turns_green_on_a_profile(
    open_page: OpenPage, empty: Cluster
) -> None:
    page = open_page(port=empty.port)
    page.goto("/start")
    expect(page.locator("#waiting")).to_have_text(re.compile(r"\s\d\d:\d\d:\d\d\s*$"))
    expect(page.get_by_role("link", name=controls.OPEN_FLAME_GRAPH)).to_be_hidden()
    picture(page, "start-waiting")
    assert empty.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=broken", b"no profile")[0] == 400
    expect(page.locator("#received .bad")).to_contain_text("not a pprof message")
    expect(page.locator("#waiting-clock")).to_have_text(re.compile(r"^\d\d:\d\d:\d\d$"))
    assert empty.request("POST", "/api/v1/upload?service_name=shop&sample_rate=100", STACKS)[0] == 200
    expect(page.locator("#received .ok")).to_contain_text("shop")
    expect(page.locator("#waiting-clock")).to_be_empty()
    picture(page, "start-green")
    page.get_by_role("link", name=controls.OPEN_FLAME_GRAPH).click()
    expect(page).to_have_url(re.compile("explore.*shop"))


def test_the_limits_page_counts_stored_and_rejected_profiles(open_page: OpenPage, empty: Cluster) -> None:
    page = open_page(port=empty.port)
    assert empty.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=broken", b"no profile")[0] == 400
    page.goto("/limits")
    row = page.locator("#rejections tbody tr", has_text="malformed_profile")
    expect(row).to_be_visible()
    counts = page.request.get("/api/v1/inbox/hours").json()["counts"]
    rejected = sum(one["count"] for one in counts if one["reason"] == "malformed_profile")
    expect(row.locator("td").last).to_have_text(str(rejected))
    limits = page.request.get("/api/v1/limits").json()["limits"]
    expect(page.locator("table.limits tbody tr")).to_have_count(len(limits))
    picture(page, "limits")


def test_a_demo_profile_is_sent_by_a_button(open_page: OpenPage, empty: Cluster) -> None:
    page = open_page(port=empty.port)
    page.goto("/start")
    page.get_by_role("button", name=controls.SEND_DEMO).click()
    expect(page.locator("#received .ok", has_text="demo")).to_be_visible()


def test_the_error_of_a_failed_button_stays_visible(open_page: OpenPage, empty: Cluster) -> None:
    page = open_page(port=empty.port, expected=("503",))
    answer_with(
        page, "**/api/v1/upload**", 503, '{"message": "No ingester is ACTIVE.", "reason": "ingester_unavailable"}'
    )
    page.goto("/start")
    page.get_by_role("button", name=controls.SEND_DEMO).click()
    expect(page.locator("#outcome")).to_contain_text("No ingester is ACTIVE.")
    for _ in range(2):  # the page polls for new pushes meanwhile
        page.wait_for_event("requestfinished", lambda one: "/api/v1/inbox" in one.url)
    expect(page.locator("#outcome")).to_contain_text("No ingester is ACTIVE.")
    page.unroute("**/api/v1/upload**")
    page.get_by_role("button", name=controls.SEND_DEMO).click()
    expect(page.locator("#outcome")).to_be_empty()


def test_snippets_name_this_server_and_omit_credentials_that_it_does_not_need(page: Page, cluster: Cluster) -> None:
    page.goto("/start")
    for name in ("Python", "Django", "Go", "Node", "Java", "Ruby", "Rust", ".NET", "OpenTelemetry", "Alloy", "curl"):
        page.get_by_role("tab", name=name, exact=True).click()
        code = page.locator("[role=tabpanel]:visible code")
        expect(code).to_contain_text(f"http://127.0.0.1:{cluster.port}")
        assert not re.search("TOKEN|TENANT|@URL@|Authorization|Scope", code.inner_text())
    page.get_by_role("tab", name="Go", exact=True).focus()
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("tab", name="Node", exact=True)).to_be_focused()
    expect(page).to_have_url(re.compile("with=node"))
    page.reload()
    expect(page.get_by_role("tab", name="Node", exact=True)).to_have_attribute("aria-selected", "true")
