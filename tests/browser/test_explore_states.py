"""The explore page's loading, empty, error and partial states."""

import json
import re

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.explore_page import CHECKOUT, CPU, explore, loaded
from tests.support.browser.screens import OpenPage, answer_with, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release


def test_an_invalid_selector_shows_the_error(open_page: OpenPage) -> None:
    page = open_page(expected=("400",))  # the rejected request correctly logs a console error
    page.goto("/explore?query=%7Bservice_name%3D")
    expect(page.locator("#notices")).to_contain_text(re.compile("selector|expected", re.IGNORECASE))
    expect(page.locator("#notices .request-id").first).to_have_text(re.compile(r"\w+"))
    has_status(page, "failed")
    expect(page.get_by_role("button", name=controls.RETRY)).to_have_count(0)  # a retry would be rejected again
    picture(page, "explore-bad-selector")


def test_an_empty_range_explains_how_to_push(page: Page, cluster: Cluster) -> None:
    explore(page, **{"from": "now-3d", "until": "now-2d"})
    expect(page.locator("#empty")).to_be_visible()
    expect(page.locator("pre code")).to_contain_text(f"127.0.0.1:{cluster.port}")
    expect(page.locator("#flame")).to_be_hidden()
    picture(page, "explore-empty")


def test_a_selector_without_matches_suggests_what_to_do(page: Page) -> None:
    explore(page, query='{service_name="checkout", region="mars"}', type=CPU)
    expect(page.locator("#notices .notice.info")).to_be_visible()


def test_a_failure_shows_the_request_id_and_can_be_retried(open_page: OpenPage) -> None:
    page = open_page(expected=("500",))
    answer_with(
        page, "**/api/v1/flamegraph**", 500, json.dumps({"message": "Internal server error; see the server's log."})
    )
    page.goto("/explore")
    expect(page.locator("#notices .notice.bad")).to_contain_text(re.compile("flame graph.*Internal server error"))
    expect(page.locator("#notices .request-id")).to_have_text("feedc0de")
    has_status(page, "failed")
    picture(page, "explore-error")
    page.unroute("**/api/v1/flamegraph**")
    page.get_by_role("button", name=controls.RETRY).click()
    loaded(page)
    expect(page.locator("#notices")).to_be_empty()


def test_after_a_failed_refresh_the_old_graph_shows_its_age(open_page: OpenPage) -> None:
    page = open_page(expected=("500",))
    explore(page, query=CHECKOUT, type=CPU)
    facts = page.locator("#facts").inner_text()
    answer_with(page, "**/api/v1/flamegraph**", 500, "{}")
    page.get_by_role("button", name=controls.REFRESH).click()
    has_status(page, "stale")
    assert page.locator("#facts").inner_text() == facts


def test_a_partial_result_is_labelled(page: Page) -> None:
    def without_an_ingester(route: Route) -> None:
        response = route.fetch()
        document = response.json()
        document["sources"]["missing"] = [{"name": "ingester-1", "reason": "timeout"}]
        document["sources"]["complete"] = False
        route.fulfill(response=response, json=document)

    page.route("**/api/v1/flamegraph**", without_an_ingester)
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.locator("#notices .notice.warn")).to_contain_text("ingester-1 (timeout)")
    picture(page, "explore-partial")


def test_a_slow_query_shows_its_elapsed_time_and_can_be_cancelled(page: Page) -> None:
    held: list[Route] = []
    page.route("**/api/v1/flamegraph**", lambda route: held.append(route))
    answer_with(page, "**/api/v1/queries/*", 200, json.dumps({"blocks_read": 40, "blocks": 120}))
    page.goto("/explore")
    waiting = page.locator(".waiting")
    expect(waiting).to_contain_text(re.compile(r"Merging profiles: \d+ s, 40 of 120 blocks"))
    picture(page, "explore-loading")
    with page.expect_event("requestfailed", lambda request: "/flamegraph" in request.url):
        waiting.get_by_role("button", name=controls.CANCEL).click()
    expect(waiting).to_have_count(0)
    has_status(page, "cancelled")
    page.unroute("**/api/v1/flamegraph**")
    page.get_by_role("button", name=controls.REFRESH).click()
    loaded(page)


def test_a_superseded_request_is_aborted_and_its_response_not_shown(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    held: list[Route] = []
    superseded = re.compile(r"/api/v1/flamegraph\?.*catalog")
    page.route(superseded, lambda route: held.append(route))
    with page.expect_request(superseded):
        page.locator("#services .pick", has_text="catalog").click()
    has_status(page, "loading")
    with page.expect_event("requestfailed", lambda request: bool(superseded.search(request.url))) as aborted:
        page.locator("#services .pick", has_text="billing").click()
    assert aborted.value.failure == "net::ERR_ABORTED"
    loaded(page)
    held[0].fulfill(response=page.request.get(held[0].request.url))
    expect(page.locator("#functions")).to_contain_text("sha256")
    assert page.title().startswith("billing")


def test_an_unnamed_function_has_a_sandwich_and_is_searchable(page: Page) -> None:
    payload = {
        "unit": "nanoseconds", "total": 4, "max_self": 3, "profiles": 1, "hidden": 0, "hidden_nodes": 0,
        "names": ["total", "main", ""], "levels": [[0, 4, 0, 0], [0, 4, 3, 1], [3, 1, 1, 2]],
        "sources": {"asked": [], "missing": [], "complete": True},
    }  # fmt: skip
    answer_with(page, "**/api/v1/flamegraph**", 200, json.dumps(payload))
    explore(page, query=CHECKOUT, type=CPU, view="table")
    page.locator("#functions .function-grid").get_by_role("row").filter(has_text="(no name)").click()
    announcement = re.compile(r"callers · \(no name\) · 1 ns, 25\.0 %")
    expect(page.locator(".sandwich-heading")).to_have_text(announcement)
    page.reload()
    loaded(page)
    expect(page.locator(".sandwich-heading")).to_have_text(announcement)
    page.locator("#search").fill("^$")
    expect(page.locator("#search-result")).to_have_text("1 function · 25.0 %")


def test_a_name_from_a_profile_is_escaped(page: Page, cluster: Cluster) -> None:
    payload = {
        "unit": "nanoseconds", "total": 4, "max_self": 4, "profiles": 1, "hidden": 0, "hidden_nodes": 0,
        "names": ["total", "<img src=x onerror=alert(1)>"], "levels": [[0, 4, 0, 0], [0, 4, 4, 1]],
        "sources": {"asked": [], "missing": [], "complete": True},
    }  # fmt: skip
    answer_with(page, "**/api/v1/flamegraph**", 200, json.dumps(payload))
    for view in ("both", "sandwich", "tree"):
        explore(page, query=CHECKOUT, type=CPU, view=view)
        expect(page.locator("#function-panel" if view == "sandwich" else "#graph-views")).to_contain_text("<img src=x")
        assert page.locator("main img").count() == 0
