"""In the demo shop the regression of a release is one click away from Explore."""

import json
import re
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.diff_ranges import RELEASES
from tests.support.browser.explore_page import CHECKOUT, loaded
from tests.support.browser.screens import PHONE, OpenPage, answer_with, fits_its_width, picture

CHANGE = {"change": "new", "left_share": 0.0, "right_share": 0.4, "points": 40.0, "callers": ["price_items"]}
FOUND = {
    "sentence": "load_tax_rate is new: 40 % of CPU, called from price_items.",
    "verdict": "slower",
    "why_unsure": "",
    "findings": [
        {"function": "load_tax_rate", "is_certain": True, "is_cause": True, **CHANGE},
        {"function": "price_items", "is_certain": False, "is_cause": False, **CHANGE},
    ],
    "smallest_change_points": 0.0,
}


@pytest.mark.parametrize("size", [(1440, 900), pytest.param(PHONE, marks=pytest.mark.release)], ids=["wide", "phone"])
def test_one_click_from_explore_shows_the_regression_of_a_release(open_page: OpenPage, size: tuple[int, int]) -> None:
    page = open_page("light", size)
    page.goto(f"/explore?{urlencode({'query': CHECKOUT})}")
    link = page.get_by_role("list", name="Releases").get_by_role("link", name="Compare 1.5.0 with 1.4.0").first
    expect(link).to_be_visible()
    picture(page, f"explore-releases-{size[0]}")
    assert violations(page) == []
    link.click()
    expect(page.locator("#cause").get_by_role("row", name="load_tax_rate")).to_contain_text("→")
    expect(page.locator("#cause details")).to_contain_text("load_tax_rate is new")
    expect(page.locator("#cause")).to_be_in_viewport()
    assert fits_its_width(page)
    picture(page, f"diff-cause-{size[0]}")
    assert violations(page) == []


def test_insignificant_changes_are_grey_in_the_table(page: Page) -> None:
    answer_with(page, "**/api/v1/compare?**", 200, json.dumps(FOUND))
    page.goto(f"/diff?{urlencode(RELEASES)}")
    expect(page.locator("#cause")).to_contain_text("0.0 % → 40.0 %")
    expect(page.locator(".changes tr", has_text="load_tax_rate")).not_to_have_class("chance")
    grey = page.locator(".changes tr.chance", has_text="price_items").first
    expect(grey).to_have_attribute("title", re.compile("not statistically significant"))
    assert violations(page) == []


def test_a_link_without_a_profile_type_compares_the_services_main_type(page: Page) -> None:
    page.goto(f"/diff?{urlencode({'query': CHECKOUT})}")
    loaded(page)
    expect(page.get_by_label("Profile type")).to_have_value(re.compile("^process_cpu:cpu:"))
    expect(page.locator("#notices .notice.bad")).to_have_count(0)


def test_the_comparison_is_complete_without_the_summary(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    answer_with(page, "**/api/v1/compare?**", 503, '{"message": "No ingester answers."}')
    page.goto(f"/diff?{urlencode(RELEASES)}")
    loaded(page)
    expect(page.locator("#cause")).to_be_hidden()
    expect(page.locator(".changes tbody tr").first).to_be_visible()
    expect(page.locator("#notices .notice.bad")).to_have_count(0)
