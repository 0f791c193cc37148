"""Pages without JavaScript, in forced-colours mode, and in print."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect

from tests.support.browser.explore_page import CHECKOUT, CPU, explore, loaded
from tests.support.browser.screens import PHONE, OpenPage, fits_its_width, picture
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release

PAGES = ["explore", "diff", "upload", "ring", "inbox", "start", "status", "limits"]


@pytest.fixture
def scriptless(browser: Browser, cluster: Cluster) -> Iterator[BrowserContext]:
    """A browser without JavaScript."""
    context = browser.new_context(java_script_enabled=False, base_url=f"http://127.0.0.1:{cluster.port}")
    yield context
    context.close()


def background(page: Page, selector: str) -> str:
    return str(page.locator(selector).first.evaluate("one => getComputedStyle(one).backgroundColor"))


def test_without_javascript_a_page_points_to_an_alternative(scriptless: BrowserContext) -> None:
    page = scriptless.new_page()
    notice = page.locator("noscript .notice")
    for path in PAGES:
        page.goto(f"/{path}")
        expect(notice, path).to_be_visible()
        expect(notice.get_by_role("link"), path).to_have_attribute("href", "/api/docs")
    notice.get_by_role("link").click()
    expect(page.get_by_role("heading", level=1, name="API")).to_be_visible()
    expect(notice).to_have_count(0)


def test_the_selection_is_visible_in_forced_colours_mode(page: Page) -> None:
    page.emulate_media(forced_colors="active")
    explore(page, query=CHECKOUT, type=CPU)
    assert background(page, '#views [aria-pressed="true"]') != background(page, '#views [aria-pressed="false"]')
    assert background(page, "nav [aria-current]") != background(page, "nav a:not([aria-current])")
    swatches = page.locator(".function-swatch").evaluate_all(
        "all => all.map(one => getComputedStyle(one).backgroundColor)"
    )
    assert len(set(swatches)) > 3
    picture(page, "explore-forced-colours")


#: Records in ``printed`` how the graphs look just before and just after printing.
KEPT = """() => {
  const all = document.querySelectorAll('#timeline canvas, #flame canvas');
  const next = () => new Promise(requestAnimationFrame);
  window.pictures = () => Array.from(all, (one) => one.toDataURL());
  window.drawn = () => next().then(next).then(pictures);
  matchMedia('print').addEventListener('change', () => { window.printed = pictures(); });
}"""


def test_print_uses_the_light_theme_whatever_the_screen_theme(open_page: OpenPage) -> None:
    page = open_page(theme="dark")
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.locator("#releases li").first).to_be_visible()  # drawn last, like the timeline's marks
    page.evaluate(KEPT)
    dark = page.evaluate("drawn()")
    page.emulate_media(media="print")
    expect(page.locator("html")).to_have_attribute("data-theme", "light")
    light = page.evaluate("printed")
    assert light == page.evaluate("drawn()"), "nothing waits for a next picture, which paper has not"
    assert len(dark) == len(light) == 2
    assert not set(dark) & set(light)
    expect(page.locator("nav[aria-label=Pages]")).to_be_hidden()
    expect(page.locator("#facts")).to_be_visible()
    picture(page, "explore-on-paper")
    page.emulate_media(media="screen")
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
    assert page.evaluate("printed") == dark


def test_a_long_value_does_not_widen_a_small_window(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    page.goto(f"/explore?group={'g' * 3000}")
    loaded(page)
    expect(page.locator("#group")).to_have_value(re.compile("^g+$"))
    assert fits_its_width(page)


def test_the_not_found_page_has_links(open_page: OpenPage) -> None:
    page = open_page(expected=("404",))
    page.goto("/no/such/page")
    expect(page.get_by_role("heading", level=1)).to_be_visible()
    page.locator("#menu summary").click()
    page.get_by_role("link", name="Status", exact=True).click()
    expect(page).to_have_url(re.compile("/status$"))
