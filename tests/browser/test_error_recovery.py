"""While Redis, an ingester or the server is unavailable, refreshing pages report the outage, keep their data, and
recover.
"""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.screens import OpenPage, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

STALE, LIVE = re.compile(r"^stale · as it was .* ago$"), re.compile(r"^live · \d+ s old$")
#: An element that each page has once it has loaded.
PAGES = {
    "ring": "article",
    "inbox": "#inbox tbody tr",
    "limits": "table.limits tbody tr",
    "status": "#components tbody tr",
    "start": "#received li",
}


pytestmark = [pytest.mark.slow, pytest.mark.release]


@pytest.fixture(scope="module")
def cluster(harmed_cluster: Cluster) -> Cluster:
    assert harmed_cluster.request("POST", "/ingest?name=web&format=folded", b"main;work 5\n")[0] == 200
    return harmed_cluster


def all_pages(open_page: OpenPage) -> dict[str, Page]:
    pages = {}
    for name, rows in PAGES.items():
        page = open_page(expected=("503", "504", "ERR_"))
        page.goto(f"/{name}")
        has_status(page, "live")
        expect(page.locator(rows).first).to_be_visible()
        pages[name] = page
    return pages


def recovered(page: Page, name: str) -> None:
    has_status(page, "live")
    expect(page.locator("#notices")).to_be_empty()
    expect(page.locator(PAGES[name]).first).to_be_visible()


def test_while_redis_hangs_each_page_keeps_its_data_and_shows_its_age(open_page: OpenPage, cluster: Cluster) -> None:
    pages = all_pages(open_page)
    with cluster.halted("redis"):
        for name, page in pages.items():
            if name == "status":  # this page can detect the outage
                row = page.get_by_role("row", name=re.compile("^redis"))
                expect(row).to_contain_text("down")
                expect(page.locator("#figures .health-down")).to_be_visible()
            else:
                expect(page.locator("#notices")).to_contain_text("Redis")
                has_status(page, "stale")
                expect(page.locator("body")).to_have_class(re.compile("stale"))
            expect(page.locator(PAGES[name]).first).to_be_visible()
            picture(page, f"{name}-redis-hangs", whole=False)
    for name, page in pages.items():
        recovered(page, name)
    expect(pages["status"].locator("#figures .health-ok")).to_be_visible()


def test_while_the_server_hangs_each_page_reports_no_response(open_page: OpenPage, cluster: Cluster) -> None:
    pages = all_pages(open_page)
    with cluster.halted("web"):
        for name, page in pages.items():
            has_status(page, "stale")
            expect(page.locator("#notices .notice.bad")).to_be_visible()
            expect(page.locator(PAGES[name]).first).to_be_visible()
        picture(pages["start"], "start-server-hangs", whole=False)
    for name, page in pages.items():
        recovered(page, name)


def test_a_hung_ingester_is_shown_down_before_its_heartbeat_times_out(open_page: OpenPage, cluster: Cluster) -> None:
    page = open_page()
    page.goto("/status")
    row = page.locator("#components tr", has_text="ingester-2")
    expect(row).to_contain_text(re.compile(r"ok[\d.]+ ms"))
    with cluster.halted("ingester-2"):
        expect(row).to_contain_text(re.compile("down.*—", re.I))
        has_status(page, "live")
        picture(page, "status-ingester-hangs", whole=False)
    expect(row).to_contain_text(re.compile(r"ok[\d.]+ ms"))


@pytest.mark.parametrize("role", ["web", "redis"])
def test_pages_recover_when_a_killed_process_returns(open_page: OpenPage, cluster: Cluster, role: str) -> None:
    pages = all_pages(open_page)
    cluster.kill(role)
    for page in pages.values():
        page.wait_for_event("requestfinished", lambda one: "/api/v1/" in one.url)
        has_status(page, "live")
        expect(page.locator("#notices")).to_be_empty()
    expect(pages["status"].locator("#figures .health-ok")).to_be_visible()
