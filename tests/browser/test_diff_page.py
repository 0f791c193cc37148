"""The diff page against a real database: its main workflows and all its states, with pointer and keyboard."""

import json
import re
import time
from typing import Any
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.diff_ranges import EMPTY_RANGES
from tests.support.browser.screens import PHONE, OpenPage, answer_with, fits_its_width, picture, screens
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
CHECKOUT = '{service_name="checkout"}'
CATALOG = '{service_name="catalog"}'
LOADED = re.compile("^loaded")
#: The timeline's text once it has data to split.
CUT = re.compile(r"\d:\d")


def sides(**changes: str) -> dict[str, str]:
    """Return two services over one fixed range. The page and the API use the same parameter names."""
    until = int(time.time() * 1000)
    both = {f"{side}_from": str(until - 3_600_000) for side in ("left", "right")}
    both |= {f"{side}_until": str(until) for side in ("left", "right")}
    return {**both, "left_query": CHECKOUT, "right_query": CATALOG, **changes}


def visit(page: Page, state: dict[str, str] | None = None) -> None:
    page.goto(f"/diff?{urlencode(state or {})}")
    has_status(page, "loaded")


def url_parameters(page: Page) -> dict[str, str]:
    """Return the state in the page's URL."""
    return {name: values[0] for name, values in parse_qs(urlsplit(page.url).query).items()}


def api(cluster: Cluster, path: str, state: dict[str, str], **more: str) -> Any:
    query = urlencode({**state, "profile_type": CPU, **more})
    status, body, _ = cluster.request("GET", f"/api/v1/{path}?{query}")
    assert status == 200, body
    return json.loads(body)


def test_the_page_opens_with_a_labelled_comparison_that_has_data_on_both_sides(page: Page) -> None:
    visit(page)
    expect(page.locator("#notices .notice.info").first).to_be_visible()
    expect(page.locator("#notices .notice.warn")).to_have_count(0)
    for side in ("left", "right"):
        title = page.locator(f"#{side}-total").get_attribute("title") or ""
        assert int(title.split(" ")[0].replace(",", "")) > 0
    chosen = url_parameters(page)
    assert chosen["left_query"] == chosen["right_query"]
    page.reload()
    has_status(page, "loaded")
    assert url_parameters(page) == chosen
    expect(page.locator("#view canvas").first).to_be_visible()
    expect(page.locator("#view")).to_have_attribute("data-mode", "share")
    expect(page.locator("#profiles")).to_have_text(re.compile(r"^[1-9].* profiles?$"))
    picture(page, "diff")


def test_the_figures_on_the_page_match_the_api(page: Page, cluster: Cluster) -> None:
    state = sides()
    visit(page, {**state, "view": "table", "runtimes": "shown"})
    graph, top = api(cluster, "diff", state), api(cluster, "diff/top", state, limit="10")
    for side in ("left", "right"):
        assert graph[f"{side}_total"] > 0
        expect(page.locator(f"#{side}-total")).to_have_attribute("title", f"{graph[f'{side}_total']:,} nanoseconds")
    rows = page.locator(".changes tbody tr")
    expect(rows.nth(9)).to_be_visible()
    by_name = {
        row.locator("th").inner_text(): [row.locator("td").nth(at).get_attribute("title") for at in range(6)]
        for row in rows.all()[:20]
    }
    for one in top["functions"]:
        a_self, b_self, a_total, b_total = (
            one[key] for key in ("left_self", "right_self", "left_total", "right_total")
        )
        wanted = []
        for a, b in ((a_total, b_total), (a_self, b_self)):
            values = [f"{value:,} nanoseconds" for value in (a, b)]
            wanted += [f"A {values[0]}, B {values[1]}", *values]
        assert by_name[one["name"]] == wanted


def test_shares_are_relative_to_each_side_and_the_page_shows_the_mode(page: Page, cluster: Cluster) -> None:
    state = sides()
    visit(page, {**state, "view": "table"})
    (first,) = api(cluster, "diff/top", state, limit="1")["functions"]
    graph = api(cluster, "diff", state)
    page.get_by_label(controls.SEARCH).fill(f"^{re.escape(first['name'])}$")
    cells = page.locator(".changes tbody tr").first.locator("td")
    share = 100 * first["left_total"] / graph["left_total"]
    expect(cells.nth(1)).to_have_text(
        re.compile(rf"^{share:.1f}.* %$") if share >= 0.1 or share == 0 else re.compile(" %$")
    )
    share_text = page.get_by_role("status").filter(has_text="percent")
    expect(share_text).to_be_visible()
    page.get_by_role("button", name=controls.ABSOLUTE, exact=True).click()
    expect(share_text.get_by_text("percent")).to_be_hidden()
    assert url_parameters(page)["mode"] == "absolute"
    expect(cells.nth(1)).to_have_text(re.compile(r" (ns|µs|ms|s|min|h)$"))


def test_graph_table_and_search_use_the_same_comparison_mode(page: Page) -> None:
    visit(page, sides(left_query=CHECKOUT, right_query=CHECKOUT, right_from="now-15m", right_until="now"))
    for mode, is_shares in ((controls.PERCENT, True), (controls.ABSOLUTE, False)):
        page.get_by_role("button", name=mode, exact=True).click()
        page.get_by_role("searchbox", name=controls.SEARCH).locator("visible=true").fill("^serve$")
        change, a, b = page.locator(".changes tbody tr").first.locator("td").all_inner_texts()[:3]
        graph = page.locator(".diff-overlay")
        for _ in range(5):  # move down to the only frame of this function
            graph.press("ArrowDown")
        live_text = graph.locator(".flame-live")
        expect(live_text).to_contain_text(f"serve: total A {a}, B {b}, ")
        assert change.startswith(live_text.inner_text().split("; ")[0].split(", ")[2])
        expect(page.locator("#view output")).to_have_text(f"1 function, A {a}, B {b}")
        assert a.endswith("%") == is_shares


def test_a_function_is_shown_between_its_callers_and_callees_on_both_sides(page: Page) -> None:
    visit(page, sides(left_query=CHECKOUT, right_query=CHECKOUT, view="overlay", q="^show_cart$"))
    page.locator(".diff-overlay canvas").click(button="right", position={"x": 300, "y": 90})
    page.get_by_role("menuitem", name=controls.OPEN_FUNCTION).click()
    name = url_parameters(page)["fn"]
    expect(page.locator(".sandwich-heading")).to_have_text(
        re.compile(rf"callers · {name} · A .* %, B .* %, .* · callees")
    )
    expect(page.get_by_role("application", name=f"Callers of {name}")).to_be_visible()
    expect(page.locator("#function-panel")).to_be_focused()
    page.go_back()
    expect(page.locator("#function-panel")).to_be_hidden()
    visit(page, sides(left_query=CHECKOUT, right_query=CHECKOUT, view="sandwich"))
    expect(page.locator(".sandwich-heading")).to_contain_text("callees")


def test_views_filters_and_sort_order_are_restored_from_a_link(page: Page, open_page: OpenPage) -> None:
    visit(page, sides())
    page.get_by_role("button", name=controls.SIDE_BY_SIDE).click()
    expect(page.locator("figure canvas:visible")).to_have_count(2)
    page.get_by_role("button", name=controls.TABLE).click()
    expect(page.locator(".changes tbody tr").first).to_be_visible()
    page.get_by_role("button", name=controls.NEW_ONLY, exact=True).click()
    expect(page.locator(".changes tbody td.new").first).to_be_visible()
    assert page.locator(".changes tbody tr").first.locator("td").nth(4).get_attribute("title") == "0 nanoseconds"
    page.get_by_role("button", name=controls.TOTAL_B).click()
    expect(page.locator('th[aria-sort="descending"]')).to_have_text(re.compile(controls.TOTAL_B))
    picture(page, "diff-table")
    again = open_page("light")
    again.goto(page.url)
    expect(again.get_by_role("button", name=controls.NEW_ONLY, exact=True)).to_have_attribute("aria-pressed", "true")
    expect(again.locator(".changes tbody td.new").first).to_be_visible()


def test_an_ambiguous_time_is_reported_at_its_field(page: Page) -> None:
    visit(page, sides())
    field, before = page.locator("[name=left_from]"), page.url
    field.fill("01/02/2027")
    field.press("Enter")
    assert "write 2027-02-01 or 2027-01-02" in field.evaluate("field => field.validationMessage")
    expect(field).to_have_value("01/02/2027")
    assert page.url == before


def test_presets_swap_and_halves_change_both_sides_and_back_undoes_them(page: Page) -> None:
    visit(page, {"right_from": "now-25m", "right_until": "now", "right_query": CHECKOUT})
    page.get_by_role("button", name=controls.PREVIOUS_PERIOD).click()
    expect(page).to_have_url(re.compile("left_from=now-50m"))
    assert (url_parameters(page)["left_until"], url_parameters(page)["left_query"]) == ("now-25m", CHECKOUT)
    page.get_by_role("button", name=controls.SWAP).click()
    expect(page).to_have_url(re.compile("right_from=now-50m"))
    page.go_back()
    expect(page).to_have_url(re.compile("left_from=now-50m"))
    expect(page.locator("input[name=left_from]")).to_have_value("now-50m")
    page.get_by_role("button", name=controls.HALVES).click()
    has_status(page, "loaded")
    state = url_parameters(page)
    assert int(state["right_from"]) == int(state["left_until"])
    page.get_by_role("button", name=controls.DAY_EARLIER).click()
    expect(page.locator("#notices .notice.warn")).to_have_count(1)


def test_a_click_splits_the_timeline_and_a_drag_selects_a_range(page: Page) -> None:
    visit(page, sides(left_query=CHECKOUT, right_query=CHECKOUT))
    expect(page.locator("#timeline canvas")).to_have_attribute("aria-valuetext", CUT)
    box = page.locator("#timeline canvas").bounding_box()
    assert box is not None
    middle = box["y"] + box["height"] / 2
    page.mouse.click(box["x"] + box["width"] * 0.8, middle)
    has_status(page, "loaded")
    cut = url_parameters(page)
    assert int(cut["left_until"]) == int(cut["right_from"])
    page.get_by_role("radio", name="A", exact=True).check()
    page.mouse.move(box["x"] + box["width"] * 0.5, middle)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] * 0.6, middle, steps=4)
    page.mouse.up()
    expect(page).not_to_have_url(re.compile(f"left_until={cut['left_until']}"))
    dragged = url_parameters(page)
    assert int(cut["left_from"]) < int(dragged["left_from"]) < int(dragged["left_until"]) < int(cut["left_until"])
    assert dragged["right_from"] == cut["right_from"]


def test_two_values_of_a_label_are_compared(page: Page) -> None:
    visit(page)
    page.get_by_text(controls.COMPARE_LABELS).click()
    page.locator("select[name=label]").select_option("service_name")
    details = page.locator("#label-details")
    details.locator("select[name=left_value]").select_option("billing")
    details.locator("select[name=right_value]").select_option("catalog")
    details.get_by_role("button", name=controls.COMPARE_VALUES).click()
    expect(page).to_have_url(re.compile("billing.*catalog"))
    has_status(page, "loaded")
    assert url_parameters(page)["left_query"] == '{service_name="billing"}'


def test_the_offered_label_values_are_those_of_b_in_natural_order(page: Page, cluster: Cluster) -> None:
    for version in ("1.10", "1.9"):
        name = urlencode({"name": f"numbered.cpu{{version={version}}}", "format": "folded"})
        assert cluster.request("POST", f"/ingest?{name}", b"main 5\n")[0] == 200
    visit(page, {"type": CPU, "left_query": CHECKOUT, "right_query": '{service_name="numbered", version="1.9"}'})
    page.get_by_text(controls.COMPARE_LABELS).click()
    page.locator("select[name=label]").select_option("version")
    expect(page.locator("select[name=left_value] option")).to_have_text(["1.9", "1.10"])
    picture(page, "diff-label-values")
    page.locator("input[name=right_query]").fill(CHECKOUT)
    page.get_by_role("button", name=controls.COMPARE, exact=True).click()
    expect(page.locator("select[name=left_value] option")).to_have_text(["1.4.0", "1.5.0"])


def test_both_sides_can_be_changed_together(page: Page) -> None:
    visit(page, {"sync": "on", "left_query": CHECKOUT, "right_query": CHECKOUT})
    page.locator("input[name=left_query]").fill(CATALOG)
    page.locator("input[name=left_from]").fill("now-50m")
    page.get_by_role("button", name=controls.COMPARE, exact=True).click()
    expect(page).to_have_url(re.compile("now-50m"))
    state = url_parameters(page)
    assert (state["left_query"], state["right_query"]) == (CATALOG, CATALOG)
    assert (state["right_from"], state.get("right_until", "now")) == ("now-20m", "now")


@pytest.mark.parametrize(("letter", "query"), [("A", CHECKOUT), ("B", CATALOG)])
def test_each_side_can_be_opened_in_explore(page: Page, letter: str, query: str) -> None:
    state = sides()
    visit(page, state)
    link = page.get_by_role("link", name=f"Open {letter}").get_attribute("href")
    assert link is not None
    carried = {name: values[0] for name, values in parse_qs(urlsplit(link).query).items()}
    assert (carried["query"], carried["type"], carried["from"]) == (query, CPU, state["left_from"])
    page.get_by_role("link", name=f"Open {letter}").click()
    expect(page).to_have_url(re.compile("/explore"))
    expect(page.locator("#flame canvas, .flame-canvas").first).to_be_visible()


def test_an_empty_side_is_reported_with_suggestions(page: Page) -> None:
    visit(page, sides(left_query='{service_name="nobody"}'))
    expect(page.locator("#notices .notice.warn")).to_contain_text('service_name="nobody"')
    picture(page, "diff-empty-side")
    page.get_by_role("button", name=controls.USE_LABELS_OF_B).click()
    has_status(page, "loaded")
    expect(page.locator("#notices .notice.warn")).to_have_count(0)
    assert url_parameters(page)["left_query"] == CATALOG


def test_an_empty_database_links_to_the_setup_page(page: Page) -> None:
    page.goto(f"/diff?{urlencode(EMPTY_RANGES)}")
    has_status(page, "empty")
    expect(page.locator("#notices").get_by_role("link")).to_have_attribute("href", re.compile("/start"))


@pytest.mark.parametrize(
    ("state", "side"),
    [
        ({"left_from": "yesterday"}, "A"),
        ({"right_from": "now", "right_until": "now-1h"}, "B"),
    ],
)
def test_an_invalid_range_is_reported_with_its_side(page: Page, state: dict[str, str], side: str) -> None:
    page.goto(f"/diff?{urlencode(state)}")
    expect(page.locator("#notices .notice.bad")).to_contain_text(re.compile(rf"\b{side}\b"))
    has_status(page, "failed")


def test_an_invalid_selector_shows_the_error_message_of_the_server(open_page: OpenPage) -> None:
    page = open_page(expected=("400",))
    page.goto(f"/diff?{urlencode({'left_query': '{service_name='})}")
    expect(page.locator("#notices")).to_contain_text("left")
    has_status(page, "failed")


def test_a_failure_shows_its_request_id_and_can_be_retried(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    answer_with(page, "**/api/v1/diff?**", 503, '{"message": "No ingester answers.", "reason": "ingester_unavailable"}')
    page.goto(f"/diff?{urlencode(sides())}")
    expect(page.locator("#notices")).to_contain_text("No ingester answers.")
    expect(page.locator("#notices code")).to_have_text("feedc0de")
    picture(page, "diff-failed")
    page.unroute("**/api/v1/diff?**")
    page.get_by_role("button", name=controls.RETRY).click()
    has_status(page, "loaded")
    expect(page.locator("#notices")).to_be_empty()


def test_data_still_shown_after_a_failure_is_marked_stale(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    visit(page, sides())
    answer_with(page, "**/api/v1/diff?**", 503, '{"message": "No ingester answers.", "reason": "ingester_unavailable"}')
    page.get_by_role("button", name=controls.SWAP).click()
    has_status(page, "stale")
    expect(page.locator("#notices code")).to_have_text("feedc0de")


def test_a_long_wait_is_shown_and_can_be_cancelled(page: Page) -> None:
    held: list[Route] = []
    page.route("**/api/v1/diff?**", lambda route: held.append(route))
    page.goto(f"/diff?{urlencode(sides())}")
    expect(page.locator("#view")).to_have_attribute("aria-busy", "true")
    expect(page.locator(".waiting")).to_contain_text("Comparing")
    page.locator(".waiting").get_by_role("button", name=controls.CANCEL).click()
    expect(page.locator("#view")).not_to_have_attribute("aria-busy", "true")
    has_status(page, "cancelled")
    page.unroute("**/api/v1/diff?**")
    page.get_by_role("button", name=controls.RETRY).click()
    has_status(page, "loaded")
    expect(page.locator("#notices")).to_be_empty()


def test_a_newer_query_cancels_the_previous_query(page: Page) -> None:
    held: list[Route] = []
    page.route("**/api/v1/diff?**", lambda route: held.append(route) if not held else route.continue_())
    with page.expect_request("**/api/v1/diff?**"):  # the page is already busy before it sends this request
        page.goto(f"/diff?{urlencode(sides())}")
    expect(page.locator("#view")).to_have_attribute("aria-busy", "true")
    with page.expect_event("requestfailed", lambda request: "/api/v1/diff?" in request.url):
        page.get_by_role("button", name=controls.SWAP).click()
    has_status(page, "loaded")
    assert url_parameters(page)["left_query"] == CATALOG


def test_a_partial_result_is_labelled(page: Page) -> None:
    def without_one(route: Route) -> None:
        response = route.fetch()
        document = response.json()
        document["sources"] |= {"complete": False, "missing": [{"name": "ingester-2", "reason": "deadline"}]}
        route.fulfill(response=response, json=document)

    page.route("**/api/v1/diff?**", without_one)
    visit(page)
    expect(page.locator("#notices .notice.warn")).to_contain_text("ingester-2 (deadline)")


def test_every_control_is_reachable_by_keyboard(page: Page) -> None:
    visit(page, sides(left_query=CHECKOUT, right_query=CHECKOUT))
    expect(page.locator("#timeline canvas")).to_have_attribute("aria-valuetext", CUT)
    page.locator("#timeline canvas").focus()
    page.keyboard.press("ArrowRight")
    expect(page.locator("#timeline canvas")).to_have_attribute("aria-valuetext", CUT)
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("left_until"))
    has_status(page, "loaded")
    assert int(url_parameters(page)["left_until"]) == int(url_parameters(page)["right_from"])
    page.locator("h1").evaluate("() => document.activeElement.blur()")
    page.keyboard.press("/")
    page.keyboard.type("place_order")
    expect(page.locator("#view output")).to_have_text(re.compile(r"^\d+ functions?, .* %$"))
    assert url_parameters(page)["q"] == "place_order"
    page.locator(".diff-overlay").focus()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name=controls.UNDO)).to_be_enabled()
    page.get_by_role("button", name=controls.UNDO).press("Enter")
    expect(page.get_by_role("button", name=controls.UNDO)).to_be_disabled()


@pytest.mark.parametrize("view", ["overlay", "side", "table"])
def test_every_view_fits_every_screen(open_page: OpenPage, view: str) -> None:
    page = open_page(size=PHONE)
    visit(page, {"view": view})
    shown = {"overlay": ".diff-overlay canvas", "side": "figure canvas", "table": ".changes tbody tr"}[view]
    expect(page.locator(shown).first).to_be_visible()
    for screen in screens(page):
        assert fits_its_width(page), screen
        picture(page, f"diff-{view}-{screen}")
