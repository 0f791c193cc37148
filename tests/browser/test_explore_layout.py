"""The layout of the explore and diff pages: the flame graph is in the first screen and two tab stops away."""

import re
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser.axe import violations
from tests.support.browser.explore_page import CHECKOUT, CPU, explore
from tests.support.browser.pages import in_pixels
from tests.support.browser.screens import OpenPage, fits_its_width, picture
from tests.support.browser.status import has_status

pytestmark = pytest.mark.release

DESKTOP, PHONE = (1440, 900), (390, 844)
IN_USE = "memory:inuse_space:bytes:space:bytes"
PODS = [f"payments-7d9f8b6c5d-x{number}kqz" for number in range(6)]
MIB = 1 << 20


def graph_top(page: Page, selector: str = "#flame") -> float:
    top: float = page.locator(selector).evaluate("graph => graph.getBoundingClientRect().top + scrollY")
    return top


def six_pods(route: Route) -> None:
    """Respond with a timeline of six pods that use 160 MiB each. The last grows to 640 MiB."""
    response = route.fetch()
    document = response.json()
    times = document["series"][0]["timestamps_ms"][-5:]
    document["series"] = [
        {"labels": {"pod": pod}, "timestamps_ms": times, "values": [size * MIB for size in sizes]}
        | dict.fromkeys(("average", "contribution"), sum(sizes) * MIB / len(sizes))
        for pod, sizes in zip(PODS, [(160,) * 5] * 5 + [(160, 160, 400, 640, 640)], strict=True)
    ]
    route.fulfill(response=response, json=document)


def test_the_flame_graph_starts_in_the_first_screen(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.get_by_role("list", name="Releases")).to_be_visible()
    expect(page.locator("#labels")).to_contain_text("region")
    for size, limit in ((DESKTOP, 480), (PHONE, 520)):
        page.set_viewport_size(in_pixels(size))
        assert graph_top(page) < limit, size


def test_the_graph_of_a_comparison_starts_in_the_first_screen_and_has_a_skip_link(page: Page) -> None:
    page.goto(f"/diff?{urlencode({'left_query': CHECKOUT, 'right_query': CHECKOUT, 'type': CPU})}")
    has_status(page, "loaded")
    page.get_by_role("link", name="Skip to flame graph").press("Enter")
    expect(page.locator(".diff-overlay")).to_be_focused()
    for size, limit in ((DESKTOP, 520), (PHONE, 700)):
        page.set_viewport_size(in_pixels(size))
        assert graph_top(page, ".diff-overlay") < limit, size
    expect(page.get_by_label("From").first).to_be_hidden()
    page.get_by_role("button", name="Edit", exact=True).click()
    expect(page.get_by_label("From").first).to_be_visible()
    assert fits_its_width(page)


def test_the_pod_legend_shows_bytes_and_growth_on_one_line_per_pod(page: Page) -> None:
    page.route(re.compile(r"/api/v1/timeline\?.*group_by=pod"), six_pods)
    explore(page, query='{service_name="catalog"}', type=IN_USE, group="pod")
    rows = page.locator("#legend tbody tr")
    expect(rows.locator("th")).to_have_text([PODS[-1], *PODS[:-1]])
    expect(rows.first.locator(".number")).to_have_text(["400 MiB", "33.3 %", "640 MiB", "+480 MiB"])
    expect(page.locator("#labels")).to_contain_text("region")
    for size, limit in ((DESKTOP, 490), (PHONE, 640)):
        page.set_viewport_size(in_pixels(size))
        picture(page, f"explore-pods-{size[0]}", whole=False)
        assert max(rows.evaluate_all("rows => rows.map((row) => row.offsetHeight)")) < 30
        expect(rows.first.get_by_text("400 MiB")).to_be_in_viewport(ratio=1)
        expect(rows.first.get_by_text("+480 MiB")).to_be_in_viewport(ratio=1)
        assert graph_top(page) < limit, size
    assert violations(page) == []


def test_a_phone_shows_filters_at_once_and_optional_controls_on_request(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    explore(page, query='{service_name="checkout", region="eu-west"}', type=CPU)
    expect(page.locator("#service option:checked")).to_have_text("checkout")
    expect(page.locator("#type option:checked")).to_have_text("CPU")
    expect(page.locator("#labels .chip:visible")).to_have_text([re.compile("region = eu-west")])
    for expander, control in (("Query", page.get_by_label("Label selector")), ("Options", page.locator("#export"))):
        expect(control).to_be_hidden()
        page.get_by_role("button", name=expander, exact=True).click()
        expect(control).to_be_visible()
    assert fits_its_width(page)


def test_the_second_tab_stop_skips_to_the_flame_graph(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    for key in ("Tab", "Tab"):
        page.keyboard.press(key)
    expect(page.get_by_role("link", name="Skip to flame graph")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator("#flame")).to_be_focused()
