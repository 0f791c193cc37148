"""Common navigation paths, against a real cluster. Each ends on a page with data."""

import json
import re
import time
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.explore_page import CHECKOUT, CPU, explore, has_state, loaded
from tests.support.browser.screens import PHONE, OpenPage, answer_with

WALL = "wall:wall:nanoseconds:wall:nanoseconds"
SIDES = {"left": "checkout", "right": "catalog"}
SOME_PROFILES = re.compile(r"in [1-9]\d* profiles?")


def test_a_service_without_the_current_type_opens_with_a_type_that_it_has(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#services .pick", has_text="storefront").click()
    has_state(page, query='{service_name="storefront"}', type=WALL)
    loaded(page)
    expect(page.locator("#facts")).to_have_text(SOME_PROFILES)


def test_the_page_opens_with_a_service_that_has_data_though_another_comes_first(page: Page) -> None:
    def with_an_old_one(route: Route) -> None:
        """A service is listed if one of its stored parts overlaps the range, even if its profiles are all older."""
        response = route.fetch()
        document = response.json()
        document["series"].append({"service_name": "a-night-job", "__profile_type__": CPU})
        route.fulfill(response=response, json=document)

    page.route(re.compile(r"/api/v1/series\?.*labels="), with_an_old_one)
    explore(page)
    expect(page.locator("#services .name").nth(1)).to_have_text("a-night-job")
    has_state(page, query='{service_name="billing"}', type=CPU)
    expect(page.locator("#facts")).to_have_text(SOME_PROFILES)


@pytest.mark.release
def test_the_menu_returns_to_the_last_viewed_selection(page: Page) -> None:
    query = '{service_name="storefront"}'
    explore(page, query=query, type=WALL, **{"from": "now-30m"})
    menu = page.get_by_role("navigation", name="Pages")
    page.get_by_role("link", name="Diff", exact=True).click()
    has_state(page, left_query=query, right_query=query, type=WALL)
    loaded(page)
    expect(page.locator("#notices .notice.warn")).to_have_count(0)
    menu.locator("summary").click()
    menu.get_by_role("link", name="Inbox").click()
    expect(page).to_have_url(re.compile("/inbox$"))
    menu.get_by_role("link", name="Explore").click()
    has_state(page, query=query, type=WALL)
    loaded(page)
    expect(page.locator("#facts")).to_have_text(SOME_PROFILES)


def test_a_service_on_the_services_page_leads_to_its_graph(page: Page) -> None:
    # The demo deploys and reverts 1.5.0 by the clock, so the page and the API must query the same hour.
    until_ms = time.time_ns() // 10**6
    hour = urlencode({"from": until_ms - 3_600_000, "until": until_ms})
    services = page.request.get(f"/api/v1/overview?{hour}").json()["services"]
    [release] = [one["release"] for one in services if one["name"] == "checkout"]
    assert release in ("1.4.0", "1.5.0")
    page.goto(f"/overview?{hour}")
    checkout = page.get_by_role("row", name="checkout")
    expect(checkout).to_contain_text(release)
    checkout.get_by_role("link", name="checkout").click()
    expect(page.locator("#breakdown")).to_contain_text("authorize_payment")
    page.get_by_role("link", name="Flame graph", exact=True).click()
    has_state(page, query=CHECKOUT, type=CPU, until=str(until_ms))
    loaded(page)
    expect(page.locator("#facts")).to_have_text(SOME_PROFILES)


@pytest.mark.release
def test_the_time_range_follows_the_user_across_pages(page: Page) -> None:
    page.goto("/")
    page.get_by_role("button", name="Last hour").click()
    page.get_by_role("button", name="Last 3 hours").click()
    has_state(page, **{"from": "now-3h"})
    for name in ("tracking", "Queries", "Explore", "Metrics", "Services", "Libraries"):
        with page.expect_navigation():
            page.get_by_role("link", name=name, exact=True).first.click()
        expect(page.locator("#range")).to_have_text("Last 3 hours")


def test_table_and_tree_follow_the_zoomed_frame(page: Page) -> None:
    name = "Billing.packInvoice"
    steps = json.dumps([{"kind": "zoom", "path": ["Billing.main", "Billing.invoiceOrder", name]}])
    explore(page, query='{service_name="billing"}', type=CPU, view="table", steps=steps, q="Billing")
    rows = page.locator("#functions .list-body [role=row]")
    expect(rows).to_have_count(1)
    expect(rows).to_contain_text("packInvoice")
    page.get_by_role("button", name=controls.CALL_TREE).click()
    expect(page.get_by_role("treegrid").locator("[aria-level='1']")).to_contain_text("packInvoice")


@pytest.mark.release
def test_two_groups_are_chosen_for_a_comparison_on_a_phone(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    explore(page, query=CHECKOUT, type=CPU, group="region")
    buttons = page.locator("#legend tbody").get_by_role("button")
    expect(buttons).to_have_count(6)
    page.locator("#legend").scroll_into_view_if_needed()
    for button in buttons.all():
        expect(button).to_be_in_viewport(ratio=1)


def test_only_ranges_that_the_limits_allow_are_offered(page: Page) -> None:
    limits = [{"name": "max_query_length", "in_force": 3 * 3600.0}, {"name": "max_query_lookback", "in_force": 0}]
    answer_with(page, "**/api/v1/limits", 200, json.dumps({"limits": limits}))
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#range").click()
    offered = page.get_by_role("dialog", name=controls.TIME_RANGE)
    expect(offered).to_contain_text("Limit: 3 h")
    expect(offered.get_by_role("button", name="Last 3 hours")).to_be_visible()
    expect(offered.get_by_role("button", name="Last 6 hours")).to_have_count(0)
    day = offered.get_by_label(controls.TO, exact=True).input_value()[:11]
    offered.get_by_label(controls.FROM, exact=True).fill(f"{day}00:00:00")
    offered.get_by_label(controls.TO, exact=True).fill(f"{day}12:00:00")
    offered.get_by_role("button", name=controls.APPLY).click()
    expect(offered.get_by_role("alert")).to_contain_text("longer than the limit, 3 h")
    expect(page.locator("#wider")).to_be_enabled()
    explore(page, query=CHECKOUT, type=CPU, **{"from": "now-2h"})
    expect(page.locator("#wider")).to_be_disabled()


@pytest.mark.release
def test_a_comparison_reaches_back_as_far_as_the_limits_allow(page: Page) -> None:
    limits = [{"name": "max_query_length", "in_force": 0}, {"name": "max_query_lookback", "in_force": 2 * 86_400.0}]
    answer_with(page, "**/api/v1/limits", 200, json.dumps({"limits": limits}))
    page.goto("/diff")
    loaded(page)
    expect(page.get_by_role("button", name="1 week ago")).to_have_count(0)
    expect(page.get_by_role("button", name=controls.DAY_EARLIER)).to_be_visible()


def test_two_queries_over_one_range_have_an_unshaded_timeline(page: Page) -> None:
    both = {f"{side}_query": f'{{service_name="{name}"}}' for side, name in SIDES.items()}
    page.goto(f"/diff?{urlencode({**both, 'left_from': 'now-1h', 'left_until': 'now', 'right_from': 'now-1h'})}")
    loaded(page)
    chart = page.locator("#timeline canvas")
    expect(chart).to_have_attribute("aria-valuetext", re.compile(r"\d:\d"))
    # A line can cross any one pixel, but shading covers the whole row.
    row = "(canvas) => [...canvas.getContext('2d').getImageData(canvas.width / 3, 25, 40, 1).data]"
    page.wait_for_function("() => new Promise(requestAnimationFrame)")  # the chart draws in the next frame
    assert min(chart.evaluate(row)[3::4]) == 0
