"""The ring and inbox pages in Chromium against a real cluster with the demo's profiles: rendering, clicks and links."""

import re

from playwright.sync_api import Page, expect

from tests.support.browser import controls
from tests.support.browser.screens import PHONE, OpenPage, fits_its_width, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster


def test_the_ring_shows_each_ingester_with_its_state_and_keeps_refreshing(page: Page, cluster: Cluster) -> None:
    page.goto(f"http://127.0.0.1:{cluster.port}/ring")
    for number in range(3):
        expect(page.get_by_role("heading", name=f"ingester-{number} ACTIVE")).to_be_visible()
    expect(page.get_by_text("3 / 3").first).to_be_visible()
    stamp = page.locator("#status")
    has_status(page, "live")
    before = stamp.inner_text()
    expect(stamp).not_to_have_text(before)
    picture(page, "ring")


def test_a_phone_has_no_horizontal_scrolling(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    page.goto("/ring")
    has_status(page, "live")
    assert fits_its_width(page)


def test_the_inbox_shows_a_rejection_with_its_reason_and_filters_find_it(page: Page, cluster: Cluster) -> None:
    # Unique to this test, because other tests leave their own rejections.
    rejected = cluster.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=refused-here", b"no profile")
    assert rejected[0] == 400
    page.goto(f"http://127.0.0.1:{cluster.port}/inbox")
    expect(page.locator("#inbox")).to_contain_text("not a pprof message")
    expect(page.locator("#inbox")).to_contain_text("checkout")
    picture(page, "inbox")
    page.locator("select[name=show]").select_option("rejected")
    expect(page).to_have_url(re.compile("show=rejected"))
    page.locator("input[name=service_name]").fill("refused-here")
    page.get_by_role("button", name=controls.APPLY).click()
    expect(page.locator("#inbox tbody tr")).to_have_count(1)
    expect(page.locator("#inbox .badge")).to_have_text("rejected")
    page.locator("#inbox").get_by_text(controls.MORE, exact=True).click()
    expect(page.locator("#inbox")).to_contain_text("malformed_profile")
    page.locator("input[name=service_name]").fill("nobody")
    page.get_by_role("button", name=controls.APPLY).click()
    expect(page.locator("#empty section")).to_be_visible()


def test_the_limits_page_of_a_new_server_says_since_when_it_counts(page: Page) -> None:
    page.goto("/limits")
    expect(page.locator("#received-total")).to_contain_text("since ")
    expect(page.locator("main")).not_to_contain_text("24 h")
