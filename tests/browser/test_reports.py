"""The report of the demo, and a comparison, saved as a file and opened from disk without network and scripts."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.explore_page import CHECKOUT, CPU, explore
from tests.support.browser.screens import fits_its_width, picture

pytestmark = pytest.mark.release


@pytest.fixture
def offline(browser: Browser) -> Iterator[Page]:
    """A phone-sized page without network or JavaScript. The document must request no other resource."""
    page = browser.new_page(offline=True, java_script_enabled=False, viewport={"width": 390, "height": 844})
    requested: list[str] = []
    page.on("request", lambda one: requested.append(one.url))
    page.on("console", lambda one: requested.append(one.text))
    yield page
    assert requested == [page.url]
    page.close()


def saved(page: Page, folder: Path) -> str:
    with page.expect_download() as download:
        page.get_by_role("link", name="HTML file").click()
    path = folder / download.value.suggested_filename
    download.value.save_as(path)
    return path.as_uri()


def shows_cause_picture_and_line(page: Page) -> None:
    change = page.locator(
        "section", has_text=re.compile(r"load_tax_rate is new: \d+ % of CPU, called from price_items")
    )
    expect(change.get_by_role("cell", name="python_checkout/app.py:78").first).to_be_visible()
    before, after = change.first.get_by_role("img", name="Flame graph").all()
    expect(before.locator(".box-grew", has_text="load_tax_rate")).to_have_count(0)
    boxes = after.locator(".box-grew", has_text="load_tax_rate").locator("rect")
    expect(boxes.first).to_have_css("fill", "rgb(166, 45, 26)")
    whole, widths = after.bounding_box(), [one.bounding_box() for one in boxes.all()]
    assert whole is not None
    assert 0.3 < sum(one["width"] for one in widths if one) / whole["width"] < 0.6
    assert fits_its_width(page)


def test_the_demo_report_shows_the_regressed_function_its_flame_graphs_and_its_source_line(
    page: Page, offline: Page, tmp_path: Path
) -> None:
    page.goto("/")
    page.get_by_role("link", name="Report", exact=True).click()
    page.get_by_label("Service").select_option("checkout")
    page.get_by_role("button", name="Show").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("checkout: a week")
    assert violations(page) == []
    offline.goto(saved(page, tmp_path))
    shows_cause_picture_and_line(offline)
    expect(offline.get_by_role("list", name="Summary")).to_contain_text("checkout 1.5.0: load_tax_rate is new")
    picture(offline, "report-file")
    page.emulate_media(media="print")
    expect(page.locator("html")).to_have_attribute("data-theme", "light")
    expect(page.locator("select[name=service]")).to_be_hidden()
    shows_cause_picture_and_line(page)


def test_a_comparison_is_exported_from_its_page(page: Page, offline: Page, tmp_path: Path) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.get_by_role("link", name="Compare 1.5.0 with 1.4.0").first.click()
    page.get_by_role("link", name="Export").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Comparison")
    picture(page, "comparison")
    offline.goto(saved(page, tmp_path))
    shows_cause_picture_and_line(offline)
