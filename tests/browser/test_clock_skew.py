"""A browser's clock may be hours off. Ranges and ages are relative to the server's time."""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.explore_page import explore
from tests.support.browser.screens import OpenPage

pytestmark = pytest.mark.release

HOUR_MS = 3_600_000


def set_clock(page: Page, ahead_ms: int) -> None:
    """Make all scripts in the page read the same wrong clock."""
    page.add_init_script(f"{{ const real = Date.now.bind(Date); Date.now = () => real() + {ahead_ms}; }}")


@pytest.mark.parametrize("ahead_ms", [5 * HOUR_MS, -5 * HOUR_MS])
def test_the_last_hour_follows_the_server_clock(open_page: OpenPage, ahead_ms: int) -> None:
    page = open_page(is_own=True)
    set_clock(page, ahead_ms)
    explore(page)
    expect(page.locator("#facts")).to_contain_text(re.compile(r"in [1-9][\d,]* profiles?"))
    page.goto("/inbox")
    expect(page.locator("#inbox tbody td:first-child").first).to_have_text(
        re.compile(r"^(\d+\.\d s|\d+ min \d+ s|[0-2] h \d+ min) ago$")
    )
