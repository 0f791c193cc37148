"""Every page in both themes, from phone to 4K: no serious axe violation, horizontal scrolling or console message."""

import json

import pytest
from playwright.sync_api import Page, ViewportSize, expect

from ingest.profiles.suspects import DEMO_CLIENT
from tests.support.browser.axe import COLOURS, in_light_colours, violations
from tests.support.browser.pages import in_pixels
from tests.support.browser.screens import HUGE, PHONE, OpenPage, fits_its_width, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release

PAGES = [
    "",
    "explore",
    "graph",
    "service?service=catalog",
    "libraries",
    "alerts",
    "report",
    "diff",
    "upload",
    "ring",
    "inbox",
    "start",
    "status",
    "limits",
    "api/docs",
    "accounts/login/",
]
SCREENS = (390, 844), (1440, 900)
#: Pages whose first heading is only for screen readers.
WITHOUT_TITLE = {"explore", "diff"}
#: Returns the texts of cells that overflow the window, or wrap to over three lines in under a third of its width.
MISPLACED = """cells => cells.filter((one) => {
  const { right, width, height } = one.getBoundingClientRect();
  return right > innerWidth || (width < innerWidth / 3 && height > 70);
}).map((one) => one.textContent)"""
#: Returns the page's height with an element empty, and with a long text in it.
HEIGHTS = """one => ['', 'a name and a number, '.repeat(9)].map((text) => {
  one.textContent = text;
  return document.body.scrollHeight;
})"""
#: Pages that use the full width of a 4K screen.
FILLED = {"explore", "status"}
#: 1280 pixels at 400 % zoom, where WCAG requires a single column (success criterion 1.4.10).
FOUR_TIMES: ViewportSize = {"width": 320, "height": 256}


@pytest.fixture(scope="module", autouse=True)
def _trouble(cluster: Cluster) -> None:
    """Send an invalid push, so that pages have a problem to show."""
    body = cluster.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=broken", b"no profile")
    assert body[0] == 400


def settled(page: Page, path: str) -> None:
    """Open a page and wait until it has requested its data."""
    page.goto(f"/{path}")
    if page.locator("#status").count() and path != "upload":  # upload has no status until a file is chosen
        has_status(page, "loaded", "live")


@pytest.mark.parametrize("path", PAGES)
def test_each_page_fits_every_screen_and_has_no_serious_axe_violation_in_either_theme(
    open_page: OpenPage, path: str
) -> None:
    name = path.partition("?")[0].replace("/", "-").strip("-") or "home"
    page = open_page(theme="dark", size=PHONE)
    settled(page, path)
    if path not in WITHOUT_TITLE:
        title = page.get_by_role("heading", level=1).bounding_box()
        assert title is not None
        assert title["height"] > 20
    assert "`" not in page.locator("main").inner_text()
    assert fits_its_width(page)
    page.set_viewport_size(FOUR_TIMES)
    assert fits_its_width(page)
    on_both_screens(page, f"{name}-dark")
    assert violations(page) == []
    in_light_colours(page)
    on_both_screens(page, f"{name}-light")
    assert violations(page, COLOURS) == []
    if path in FILLED:
        page.set_viewport_size(in_pixels(HUGE))
        main = page.locator("main").bounding_box()
        assert main is not None
        assert main["width"] > 3800
    assert [one.text for one in page.console_messages(filter="since-navigation")] == []


def on_both_screens(page: Page, name: str) -> None:
    """Show a page at phone size, then at desktop size, and assert that it fits the width of both."""
    for size in SCREENS:
        page.set_viewport_size(in_pixels(size))
        picture(page, f"{name}-{size[0]}")
        assert fits_its_width(page)


@pytest.mark.parametrize("path", ["alerts", "inbox", "limits", "status", "report"])
def test_on_a_phone_no_cell_is_cut_off_or_squeezed(open_page: OpenPage, path: str) -> None:
    page = open_page(size=SCREENS[0])
    settled(page, path)
    expect(page.locator("tbody td:visible").first).to_be_visible()
    assert page.locator("tbody th, tbody td").evaluate_all(MISPLACED) == []
    page.locator("#menu summary").click()
    assert fits_its_width(page)


@pytest.mark.parametrize(("path", "announcement"), [("ring", "#pointed"), ("status", ".own-metric output")])
def test_hover_details_appear_in_reserved_space(open_page: OpenPage, path: str, announcement: str) -> None:
    page = open_page(size=SCREENS[0])
    settled(page, path)
    expect(page.locator("canvas").first).to_be_visible()
    before, after = page.locator(announcement).first.evaluate(HEIGHTS)
    assert before == after


def test_the_inbox_flags_no_checkout_push_of_the_demo_as_suspect(cluster: Cluster) -> None:
    rows = json.loads(cluster.request("GET", "/api/v1/inbox?limit=200&service_name=checkout")[1])["rows"]
    assert {tuple(row["suspects"]) for row in rows if row["client"] == DEMO_CLIENT} == {()}
