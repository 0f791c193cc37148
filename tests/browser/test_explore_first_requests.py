"""The requests before the first flame graph. ``make bench-ui`` measures how long they take."""

from collections import Counter
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser.explore_page import CHECKOUT, CPU, api_path, explore

pytestmark = pytest.mark.release


def test_the_first_queries_are_sent_once_each_before_the_page_has_loaded(page: Page) -> None:
    requested: list[str] = []
    page.on("request", lambda one: requested.append(one.url))
    with page.expect_response(lambda response: "/api/v1/timeline" in response.url and "group_by" in response.url):
        explore(page)
    api_requests = [url for url in requested if api_path(url)]
    assert max(Counter(api_requests).values()) == 1
    assert Counter(map(api_path, api_requests)) == {
        "series": 2,
        "flamegraph": 1,
        "timeline": 2,
        "releases": 1,
        "limits": 1,
    }


EXPLORE = {"query": CHECKOUT, "type": CPU, "from": "now-1h", "until": "now"}
DIFF = {"type": CPU, "left_query": CHECKOUT, "right_query": CHECKOUT}


@pytest.mark.parametrize(
    ("path", "state", "graph", "lists"),
    [
        ("explore", EXPLORE, "flamegraph", "**/api/v1/series?**"),
        ("explore", {**EXPLORE, "refresh": "30"}, "flamegraph", "**/api/v1/series?**"),
        ("diff", DIFF, "diff", "**/api/v1/profile-types?**"),
    ],
)
def test_a_complete_link_requests_its_graph_immediately(
    page: Page, path: str, state: dict[str, str], graph: str, lists: str
) -> None:
    requested: list[str] = []
    page.on("request", lambda one: requested.append(api_path(one.url)))
    held: list[Route] = []
    page.route(lists, lambda route: held.append(route))
    page.goto(f"/{path}?{urlencode(state)}")
    expect(page.locator("#facts, #profiles").first).to_contain_text("profile")
    assert held, "the lists are still waited for"
    assert next(filter(None, requested)) == graph
    for one in held:
        one.continue_()
