"""The views that the README shows, each with data."""

from __future__ import annotations

from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import OpenPage, picture
from tests.support.browser.status import has_status

#: Two releases of a service.
SIDES = {
    "left_query": '{service_name="checkout", version="1.4.0"}',
    "right_query": '{service_name="checkout", version="1.5.0"}',
    **dict.fromkeys(("left_from", "right_from"), "now-1h"),
    **dict.fromkeys(("left_until", "right_until"), "now"),
}


@pytest.mark.parametrize(
    ("name", "address", "shown", "status"),
    [
        ("explore", "/explore", "#flame canvas", "loaded"),
        ("ring", "/ring", "text=ingester-2", "live"),
        ("diff", f"/diff?{urlencode(SIDES)}", "text=load_tax_rate is new", "loaded"),
    ],
)
def test_each_readme_view_shows_its_subject(
    open_page: OpenPage, name: str, address: str, shown: str, status: str
) -> None:
    page = open_page()
    page.goto(address)
    has_status(page, status)
    expect(page.locator(shown).first).to_be_visible()
    expect(page.locator(".notice.bad")).to_have_count(0)
    picture(page, f"readme-{name}", whole=False)
