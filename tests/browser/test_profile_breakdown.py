"""Heatmap areas, libraries, side-by-side values, source lines in Diff, and a file's flame chart."""

import json
import re
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.browser import controls
from tests.support.browser.axe import violations
from tests.support.browser.diff_ranges import RELEASES
from tests.support.browser.explore_page import CHECKOUT, CPU, api, explore, has_state, loaded
from tests.support.browser.screens import OpenPage, fits_its_width, picture
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release

PHONE = (390, 800)


def state_of(page: Page) -> dict[str, str]:
    return dict(parse_qsl(urlsplit(page.url).query))


def point(page: Page, chart: Locator, right: float, down: float) -> None:
    """Move the pointer to a position in a chart, given in fractions of its size."""
    box = chart.bounding_box()
    assert box is not None
    page.mouse.move(box["x"] + right * box["width"], box["y"] + down * box["height"], steps=2)


def test_a_heatmap_area_shows_the_flame_graph_of_its_profiles(page: Page, cluster: Cluster) -> None:
    explore(page, query=CHECKOUT, type=CPU, chart="profiles")
    chart = page.locator("#heatmap canvas")
    point(page, chart, 0.1, 0.02)
    page.mouse.down()
    point(page, chart, 0.95, 0.6)
    page.mouse.up()
    expect(page.locator("#graph-notices")).to_contain_text("Showing the profiles of the selected area")
    state = state_of(page)
    heatmap = api(cluster, "heatmap", query=CPU + CHECKOUT, **{edge: state[edge] for edge in ("from", "until")})
    (first, last), least = map(int, state["sel"].split("-")), int(state["band"].removesuffix("-"))
    slots = [slot["counts"] for slot in heatmap["slots"] if first < slot["timestamp_ms"] <= last]
    count = sum(sum(counts[heatmap["floors"].index(least) :]) for counts in slots)
    assert 0 < count < sum(map(sum, slots))
    expect(page.locator("#facts")).to_contain_text(f" in {count} profile")
    page.reload()
    expect(page.locator("#facts")).to_contain_text(f" in {count} profile")
    picture(page, "explore-heatmap-area")
    assert violations(page) == []
    page.get_by_role("button", name=controls.ALL_PROFILES).click()
    expect(page).not_to_have_url(re.compile("band=|sel="))
    chart.press("Shift+ArrowDown")
    expect(page).to_have_url(re.compile(r"sel=.*band=\d+-"))


def test_libraries_are_hidden_focused_on_and_grouped(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    table = page.locator("#functions")
    expect(table).to_contain_text("raw_decode")
    page.get_by_role("button", name="Libraries").click()
    page.get_by_role("button", name="Hide json").click()
    expect(table).not_to_contain_text("raw_decode")
    page.get_by_role("button", name="Focus random").click()
    page.get_by_label("Group frames by this list").check()
    # Until the response arrives, the table has several functions of that library.
    expect(table.get_by_role("row").filter(has_text="random")).to_have_text([re.compile(r"100\.0 %")])
    has_state(page, hide="library:json", focus="library:random", frames="library")
    picture(page, "explore-libraries")
    assert violations(page) == []
    page.locator(".origins select").select_option("file")
    expect(page.locator(".origins li").first).to_contain_text("python_checkout/app.py")
    page.keyboard.press("Escape")
    expect(page.locator("#graph-notices")).to_contain_text("Each frame is a file. Only stacks through random")
    page.get_by_role("button", name="Show all functions").click()
    expect(table).to_contain_text("raw_decode")


def test_three_values_are_shown_side_by_side_and_a_row_leads_to_its_lines(
    open_page: OpenPage, cluster: Cluster
) -> None:
    page = open_page("light", PHONE)
    explore(page, query=CHECKOUT, type=CPU)
    page.get_by_role("button", name=controls.SIDE_BY_SIDE).click()
    expect(page.locator("#across thead strong")).to_have_text(["1.4.0", "1.5.0"])
    page.get_by_label("Compare by").select_option("route")
    expect(page.locator("#across figcaption")).to_have_text(["/cart", "/checkout", "/search"])
    rows = page.locator("#across tbody tr")
    # Each of these functions accounts for nearly all of one route.
    expect(rows.first).to_contain_text(re.compile("search_products|place_order"))
    row = rows.filter(has_text="search_products")
    top = api(cluster, "top", query=CPU + '{service_name="checkout", route="/search"}')
    share = next(one["total"] for one in top["functions"] if one["name"] == "search_products") / top["total"]
    assert abs(float(row.locator("td").nth(2).inner_text().removesuffix(" %")) - 100 * share) < 1
    row.scroll_into_view_if_needed()
    expect(row.locator("td").nth(2)).to_be_in_viewport(ratio=0.9)
    picture(page, "explore-side-by-side")
    assert fits_its_width(page)
    assert violations(page) == []
    page.get_by_role("group", name="Values to compare").get_by_role("button", name="/cart").click()
    page.reload()
    expect(page.locator("#across figcaption")).to_have_text(["/checkout", "/search"])
    row.get_by_role("button").click()
    expect(page.locator("#lines")).to_contain_text("python_checkout/app.py")


def test_headline_and_rows_of_a_diff_lead_to_the_lines_of_each_side(open_page: OpenPage) -> None:
    page = open_page("dark", PHONE)
    page.goto(f"/diff?{urlencode(RELEASES)}")
    row = page.locator(".changes tbody tr", has_text="load_tax_rate")
    headline = page.locator("#cause").get_by_role("button", name="load_tax_rate")
    expect(headline).to_be_visible()  # this also re-renders the table
    expect(row.locator("th, td")).to_have_count(7)
    for cell in row.locator("th, td").all():
        box = cell.bounding_box()
        assert box is not None
        assert box["x"] + box["width"] <= PHONE[0], "name and all numbers are seen without scrolling sideways"
    headline.click()
    before, after = (page.locator(f"#lines .side-{side}") for side in (0, 1))
    expect(before).to_contain_text("This function is not in these profiles.")
    expect(after.get_by_text("json.loads(json.dumps(RATES))")).to_be_in_viewport()
    expect(page.locator(".sandwich-heading")).to_contain_text("load_tax_rate")
    picture(page, "diff-lines")
    assert violations(page) == []
    page.go_back()
    loaded(page)
    page.locator(".changes").get_by_role("button", name="price_items", exact=True).click()
    expect(before).to_contain_text("python_checkout/app.py")
    page.get_by_role("button", name=controls.CLOSE_FUNCTION).click()
    page.get_by_role("button", name="Libraries").click()
    page.get_by_label("Group frames by this list").check()
    page.keyboard.press("Escape")
    page.locator(".changes").get_by_role("button", name="json", exact=True).click()
    expect(page.locator(".sandwich-heading")).to_contain_text("json")
    expect(page.locator("#lines")).to_have_text("Only named functions have source lines and a history.")


def test_the_width_hint_stays_until_closed_and_hovering_shifts_no_layout(open_page: OpenPage) -> None:
    page = open_page("light", PHONE)
    # Over an hour, bars are shorter than the interval between profiles, so every second bar would be empty.
    explore(page, query=CHECKOUT, type=CPU, **{"from": "now-3h"})
    expect(page.get_by_role("list", name="Releases")).to_be_visible()
    expect(page.locator("#labels")).to_contain_text("region")
    chart, graph = page.locator("#timeline canvas"), page.locator("#flame")
    chart.scroll_into_view_if_needed()
    before = chart.bounding_box(), graph.bounding_box()
    point(page, chart, 0.85, 0.5)
    expect(page.locator("#timeline-value")).not_to_be_empty()
    assert (chart.bounding_box(), graph.bounding_box()) == before
    expect(page.get_by_text("Each bar is a function")).to_be_visible()
    page.get_by_role("button", name="Got it").click()
    expect(graph).to_be_focused()
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.get_by_text("Each bar is a function")).to_be_hidden()


def test_a_file_is_shown_as_a_flame_chart_per_thread(page: Page) -> None:
    calls = [("main", 0, 1000, 1), ("query", 100, 100, 1), ("query", 600, 300, 1), ("flush", 500, 200, 2)]
    events = [
        {"ph": "X", "name": name, "pid": 1, "tid": thread, "ts": 1000 * start_ms, "dur": 1000 * length_ms}
        for name, start_ms, length_ms, thread in calls
    ]
    page.goto("/upload")
    trace = json.dumps({"traceEvents": events}).encode()
    page.locator("#picker").set_input_files({"name": "trace.json", "mimeType": "application/json", "buffer": trace})
    page.get_by_role("button", name="Over time").click()
    expect(page.locator(".threads figcaption")).to_have_text(
        [re.compile("thread 1 1 s"), re.compile("thread 2 200 ms")]
    )
    first, second = page.locator(".threads canvas").all()
    live_text, ticks = page.locator("#time-order output"), page.locator(".time-axis span")
    point(page, first, 0.7, 0.4)
    expect(live_text).to_have_text("At 600 ms for 300 ms: query")
    picture(page, "upload-time-order")
    assert violations(page) == []
    page.mouse.down()
    page.mouse.up()
    expect(ticks.first).to_have_text("600 ms")
    point(page, second, 0.1, 0.25)
    expect(live_text).to_have_text("At 500 ms for 200 ms: flush")
    page.get_by_role("button", name=controls.UNDO).click()
    expect(ticks.first).to_have_text("0 ms")
    page.get_by_role("button", name="Remove trace.json").click()
    page.locator("#picker").set_input_files({"name": "sums.txt", "mimeType": "text/plain", "buffer": b"main;work 3\n"})
    expect(page.locator("#flame")).to_be_visible()
    expect(page.get_by_role("button", name="Over time")).to_be_hidden()
