"""Inbox, limits and status poll the server. Their data is marked stale during an outage and refreshed afterwards."""

import json
import re

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.screens import PHONE, OpenPage, answer_with, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

UNAVAILABLE = '{"message": "Redis cannot be reached.", "reason": "unavailable"}'
FRESH = re.compile("^(refreshed|live)")
#: Each page's path, the endpoint that it polls, and an element that it has once it has loaded.
PAGES = {
    "inbox": ("**/api/v1/inbox?**", "#inbox tbody tr"),
    "limits": ("**/api/v1/limits", "table.limits tbody tr"),
    "status": ("**/api/v1/status", "#components tbody tr"),
}


@pytest.fixture(scope="module", autouse=True)
def _reject_a_push(cluster: Cluster) -> None:
    body = cluster.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=broken", b"no profile")
    assert body[0] == 400


@pytest.mark.parametrize("path", PAGES)
def test_loaded_data_is_marked_stale_until_it_is_refreshed(open_page: OpenPage, path: str) -> None:
    endpoint, rows = PAGES[path]
    page = open_page(expected=("503",))
    page.goto(f"/{path}")
    has_status(page, "live")
    answer_with(page, endpoint, 503, UNAVAILABLE)
    has_status(page, "stale")
    expect(page.locator("#notices")).to_contain_text("Redis cannot be reached.")
    expect(page.locator("#notices code")).to_have_text("feedc0de")
    expect(page.locator(rows).first).to_be_visible()
    picture(page, f"{path}-stale")
    page.unroute(endpoint)
    page.get_by_role("button", name=controls.RETRY).click()
    has_status(page, "live")
    expect(page.locator("#notices")).to_be_empty()


@pytest.mark.parametrize("path", PAGES)
def test_a_long_first_wait_is_shown_and_can_be_cancelled(page: Page, path: str) -> None:
    endpoint, rows = PAGES[path]
    held: list[Route] = []
    page.route(endpoint, lambda route: held.append(route))
    page.goto(f"/{path}")
    page.locator(".waiting").get_by_role("button", name=controls.CANCEL).click()
    has_status(page, "cancelled")
    page.unroute(endpoint)
    page.get_by_role("button", name=controls.RETRY).click()
    expect(page.locator(rows).first).to_be_visible()


def test_a_paused_inbox_shows_that_it_is_paused_and_refreshes_on_request(page: Page) -> None:
    page.goto("/inbox")
    has_status(page, "live")
    page.get_by_label(controls.AUTO_REFRESH).uncheck()
    has_status(page, "paused")
    expect(page.locator("#status")).to_contain_text(re.compile(r"\b(1[5-9]|[2-9]\d)\.\d s\b"))
    expect(page.locator("body")).not_to_have_class(re.compile("stale"))
    with page.expect_request("**/api/v1/inbox?**"):
        page.get_by_role("button", name=controls.APPLY, exact=True).click()
    expect(page.locator("#status")).to_contain_text(re.compile(r"\b\d\.\d s\b"))
    has_status(page, "paused")


def test_a_row_of_the_inbox_is_a_card_on_a_phone(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    page.goto("/inbox")
    row = page.locator("#inbox tbody tr").first
    expect(row).to_be_visible()
    box = row.bounding_box()
    assert box is not None
    assert box["height"] < 260
    picture(page, "inbox-phone-cards", whole=False)


def test_unset_settings_are_shown_by_search_or_on_request(page: Page) -> None:
    page.goto("/status")
    settings = page.locator("#settings tbody tr")
    expect(settings.filter(has_text="PHLARE_DATA_DIR")).to_be_visible()
    expect(settings.filter(has_text="PHLARE_TICK_SECONDS")).to_have_count(0)
    page.get_by_label(controls.SEARCH).fill("tick")
    expect(settings.filter(has_text="PHLARE_TICK_SECONDS")).to_be_visible()
    page.get_by_label(controls.SEARCH).fill("")
    page.get_by_label(controls.SHOW_DEFAULTS).check()
    expect(page).to_have_url(re.compile("set=all"))
    expect(settings.filter(has_text="PHLARE_TICK_SECONDS")).to_be_visible()


def test_the_status_page_charts_the_server_metrics(page: Page, cluster: Cluster) -> None:
    def rounds() -> int:
        query = "count_over_time(phlare_ingester_head_bytes{ingester=%22ingester-2%22}[1h])"
        found = json.loads(cluster.request("GET", f"/prometheus/api/v1/query?query={query}")[1])["data"]["result"]
        return int(found[0]["value"][1]) if found else 0

    wait_for(lambda: rounds() > 1, "the worker has stored the metrics of all processes twice")
    page.goto("/status")
    chart = page.locator(".own-metric").filter(has_text="Memory of heads")
    expect(chart.locator("canvas")).to_have_attribute("aria-valuetext", "no point selected")
    chart.locator("canvas").press("End")
    expect(chart.locator("output")).to_have_text(re.compile("[KM]iB .*ingester-0"))
    picture(page, "status-metrics")
