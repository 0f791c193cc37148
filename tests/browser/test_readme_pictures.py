"""The views that the README and the manual show, each with data."""

from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from tests.support.browser.explore_page import CHECKOUT, CPU, explore
from tests.support.browser.screens import OpenPage, picture
from tests.support.browser.status import has_status

pytestmark = pytest.mark.release

#: Two releases of a service.
SIDES = {
    "left_query": '{service_name="checkout", version="1.4.0"}',
    "right_query": '{service_name="checkout", version="1.5.0"}',
    **dict.fromkeys(("left_from", "right_from"), "now-1h"),
    **dict.fromkeys(("left_until", "right_until"), "now"),
}


def test_the_function_panel_shows_the_source_of_the_regression_below_the_flame_graph(open_page: OpenPage) -> None:
    page = open_page(size=(1400, 1330))  # tall enough for the whole graph above the panel
    explore(page, query=CHECKOUT, type=CPU, fn="load_tax_rate")
    for part in ("#releases", "#flame canvas", "#lines .hottest code", "#sandwich canvas", "#recent canvas"):
        expect(page.locator(part).first).to_be_in_viewport()
    expect(page.locator(".notice.bad")).to_have_count(0)
    picture(page, "readme-explore", whole=False, clip={"x": 0, "y": 0, "width": 1400, "height": 1090})


def test_the_demo_endpoint_shows_its_n_plus_one_with_source_and_statement(open_page: OpenPage) -> None:
    page = open_page(theme="light", size=(1280, 800))
    page.goto("/")
    page.get_by_role("link", name="tracking", exact=True).click()
    page.get_by_role("link", name="GET /orders", exact=True).click()
    row = page.locator("#breakdown details[open]")
    expect(row).to_contain_text("N+1")
    for part in (".excerpt .marked", ".statement"):
        expect(row.locator(part).first).to_be_in_viewport()
    picture(page, "readme-endpoint")


@pytest.mark.parametrize(
    ("name", "address", "shown", "status"),
    [
        ("ring", "/ring", "text=ingester-2", "live"),
        ("diff", f"/diff?{urlencode(SIDES)}", "#cause table >> text=load_tax_rate", "loaded"),
    ],
)
def test_each_view_of_the_manual_shows_its_subject(
    open_page: OpenPage, name: str, address: str, shown: str, status: str
) -> None:
    page = open_page()
    page.goto(address)
    has_status(page, status)
    expect(page.locator(shown).first).to_be_visible()
    expect(page.locator(".notice.bad")).to_have_count(0)
    picture(page, f"readme-{name}", whole=False)
