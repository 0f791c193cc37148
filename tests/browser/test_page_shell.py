"""The navigation bar, the theme, the keyboard, and page behaviour while the server is slow or unavailable."""

import re
from pathlib import Path

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.screens import OpenPage, answer_with, picture
from tests.support.browser.status import has_status

pytestmark = pytest.mark.release

UNAVAILABLE = '{"code": "unavailable", "reason": "ingester_unavailable", "message": "Redis cannot be reached."}'


def test_every_page_is_reached_from_the_bar_by_keyboard_alone(page: Page) -> None:
    page.goto("/status")
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to content")).to_be_focused()

    def names(count: int) -> list[str]:
        """Press Tab ``count`` times, and return the text of the focused element after each press."""
        found = []
        for _ in range(count):
            page.keyboard.press("Tab")
            found.append(page.evaluate("document.activeElement.textContent.trim()"))
        return found

    expect(page.locator("#health")).to_have_text("Healthy")
    assert names(8) == ["phlareweb", "Healthy", "Services", "Alerts", "Explore", "Metrics", "Ring", "Settings"]
    page.keyboard.press("Enter")
    assert names(7) == ["Get started", "Tokens", "Inbox", "Limits", "API", "Status", "Admin"]
    page.keyboard.press("Escape")
    expect(page.locator("#menu summary")).to_be_focused()
    expect(page.get_by_role("link", name="Limits")).to_be_hidden()
    page.keyboard.press("Enter")
    assert names(4)[-1] == "Limits"
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("/limits$"))


def test_the_theme_follows_the_system_until_one_is_chosen_and_saved(open_page: OpenPage) -> None:
    page = open_page(theme="light")
    page.goto("/status")
    root = page.locator("html")
    expect(root).to_have_attribute("data-theme", "light")
    page.get_by_role("button", name="Use dark colours").click()
    expect(root).to_have_attribute("data-theme", "dark")
    page.goto("/inbox")
    expect(root).to_have_attribute("data-theme", "dark")
    page.get_by_role("button", name="Use light colours").click()
    expect(root).to_have_attribute("data-theme", "light")


def test_a_failure_shows_its_reason_the_request_id_and_a_retry_button(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    answer_with(page, "**/api/v1/status", 503, UNAVAILABLE)
    page.goto("/status")
    notice = page.locator("#notices")
    expect(notice).to_contain_text("Redis cannot be reached.")
    expect(notice.locator(".request-id")).to_have_text("feedc0de")
    picture(page, "status-error")
    page.unroute("**/api/v1/status")
    page.get_by_role("button", name=controls.RETRY).click()
    expect(notice).to_be_empty()
    expect(page.locator("#components")).to_contain_text("ingester-0")


def test_loaded_data_stays_and_is_marked_stale(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    page.goto("/status")
    expect(page.locator("#components")).to_contain_text("ingester-0")
    answer_with(page, "**/api/v1/status", 503, UNAVAILABLE)
    has_status(page, "stale")
    expect(page.locator("#components")).to_contain_text("ingester-0")
    expect(page.locator("#notices .notice.bad")).to_be_visible()


def test_a_slow_request_shows_its_elapsed_time_and_can_be_cancelled(page: Page) -> None:
    held: list[Route] = []
    page.route("**/api/v1/status", lambda route: held.append(route))
    page.goto("/status")
    expect(page.locator("#components tbody")).to_have_class(re.compile("skeleton"))
    expect(page.locator(".waiting")).to_contain_text(re.compile(r"the status: \d+ s"))
    picture(page, "status-waiting")
    page.get_by_role("button", name=controls.CANCEL).click()
    expect(page.locator(".waiting")).to_have_count(0)
    has_status(page, "cancelled")
    assert held


def test_static_files_are_content_hashed_compressed_and_cached_indefinitely(open_page: OpenPage) -> None:
    page = open_page(is_own=True)  # a reused page may have the files cached
    found = {}

    def look(response) -> None:  # type: ignore[no-untyped-def]
        if "/static/" in response.url:
            found[Path(response.url).name] = response.headers

    page.on("response", look)
    page.goto("/status")
    has_status(page, "live")
    assert found
    for name, headers in found.items():
        assert re.fullmatch(r"[a-z_]+\.[0-9a-f]{12}\.(js|css|svg)", name), name
        assert "immutable" in headers["cache-control"]
    assert found[next(name for name in found if name.startswith("main."))]["content-encoding"] == "gzip"


@pytest.mark.parametrize("accept", ["application/json", "text/plain"])
def test_the_status_page_is_also_served_as_json_and_plain_text(page: Page, accept: str) -> None:
    response = page.request.get("/status", headers={"Accept": accept})
    assert response.ok
    assert response.headers["content-type"].startswith(accept)
    for name in ("redis", "database", "bucket", "beat and worker", "ingester-0", "ingester-1", "ingester-2"):
        assert name in response.text()
    assert "down" not in response.text().splitlines()[0]
