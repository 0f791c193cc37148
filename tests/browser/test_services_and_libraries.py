"""The services and libraries pages. Typing filters them, and each row links onwards, down to source lines."""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.explore_page import has_state
from tests.support.browser.screens import fits_its_width, picture, screens

pytestmark = pytest.mark.release


def test_a_library_leads_to_its_caller_in_the_source(page: Page) -> None:
    page.goto("/libraries")
    page.get_by_label("Filter").press_sequentially("python json")
    expect(page.get_by_role("rowheader")).to_have_text(["json Python"])
    page.get_by_role("link", name="json").click()
    expect(page.locator("#headline")).to_contain_text(re.compile(r"json takes 0\.\d+ cores in\s+\d+ service"))
    for name in screens(page):
        assert fits_its_width(page)
        assert violations(page) == []
        picture(page, f"library-{name}")
    page.locator("#callers-costs").get_by_role("link", name="render_json").click()
    expect(page.locator("#lines")).to_contain_text("python_checkout/app.py")


def test_a_function_of_all_services_leads_to_its_lines(page: Page) -> None:
    page.goto("/libraries")
    page.get_by_label("List").select_option("Functions")
    expect(page.get_by_label("List")).to_be_focused()
    page.get_by_role("link", name="edit_distance").click()
    page.locator("#services-costs").get_by_role("link", name="checkout").click()
    expect(page.locator(".sandwich-heading")).to_contain_text("edit_distance")
    expect(page.locator("#lines")).to_contain_text("python_checkout/app.py")


def test_the_service_filter_persists_when_the_sort_order_changes(page: Page) -> None:
    page.goto("/")
    expect(page.get_by_role("row", name="catalog").locator("path")).to_have_count(1)
    page.get_by_label("Filter").press_sequentially("C")
    page.get_by_role("link", name="Service", exact=True).click()
    has_state(page, q="C", sort="name")
    # Other tests add services to the same cluster.
    expect(page.get_by_role("rowheader")).to_contain_text(["catalog", "checkout"])
    expect(page.get_by_role("rowheader", name="storefront")).to_have_count(0)
    page.get_by_label("Filter").fill("nobody")
    expect(page.get_by_text("No service or release matches")).to_be_visible()
