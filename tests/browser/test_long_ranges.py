"""A page for a long range appears before its figures, shows progress, and cancels its query when the reader leaves."""

import re

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from tests.support.browser.screens import picture

pytestmark = pytest.mark.release

WEEK = "/service?service=checkout&from=now-7d"


def test_a_slow_range_shows_progress_and_can_be_cancelled_and_retried(page: Page) -> None:
    held: list[Route] = []
    page.route(
        re.compile(r"/service\?"),
        lambda route: route.continue_() if route.request.is_navigation_request() or held else held.append(route),
    )
    page.goto(WEEK)
    expect(page.get_by_role("heading", level=1)).to_have_text("checkout")
    expect(page.get_by_role("progressbar")).to_be_visible()
    picture(page, "long-range-loading")
    with page.expect_response(lambda response: response.request.method == "DELETE") as cancelled:
        page.get_by_role("button", name="Cancel").click()
    assert cancelled.value.ok
    assert cancelled.value.url.endswith(held[0].request.headers["phlare-query-id"])
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_role("link", name="Alert me")).to_be_visible()
    expect(page.locator("canvas").first).to_be_visible()
    expect(page.get_by_role("progressbar")).to_have_count(0)
    picture(page, "long-range-loaded")


def test_a_long_range_is_shown_without_javascript(page: Page, browser: Browser) -> None:
    page.goto(WEEK)
    expect(page.get_by_role("link", name="Alert me")).to_be_visible()
    with browser.new_context(java_script_enabled=False, storage_state=page.context.storage_state()) as context:
        plain = context.new_page()
        plain.goto(page.url, wait_until="commit")
        expect(plain.get_by_role("link", name="Alert me")).to_be_visible()
