"""The explore page's messages while Redis or an ingester hangs, and before its scripts have loaded."""

import re

import pytest
from playwright.sync_api import CDPSession, Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.explore_page import CHECKOUT, CPU, api, explore, loaded
from tests.support.browser.screens import OpenPage, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

#: 400 kbit/s.
SLOW = {"offline": False, "latency": 400, "downloadThroughput": 50_000, "uploadThroughput": 50_000}


pytestmark = [pytest.mark.slow, pytest.mark.release]


@pytest.fixture(scope="module")
def cluster(harmed_cluster: Cluster) -> Cluster:
    return harmed_cluster


def test_while_redis_hangs_one_message_is_shown_and_the_old_graph_stays(open_page: OpenPage, cluster: Cluster) -> None:
    page = open_page(expected=("503", "504"))
    explore(page, query=CHECKOUT, type=CPU)
    facts = page.locator("#facts").inner_text()
    # For one second after this call, the next query needs no Redis request before it waits for ingesters.
    api(cluster, "series")
    with cluster.halted("redis"):
        page.get_by_role("button", name=controls.REFRESH).click()
        everything = re.compile("services, the timeline and the flame graph.*Redis")
        expect(page.locator("#notices")).to_contain_text(everything)
        expect(page.locator("#notices .notice")).to_have_count(1)
        has_status(page, "stale")
        assert page.locator("#facts").inner_text() == facts
        picture(page, "explore-redis-away")
    cluster.wait_until_whole(3)
    page.get_by_role("button", name=controls.RETRY).click()
    loaded(page)
    expect(page.locator("#notices")).to_be_empty()


def test_while_one_ingester_hangs_its_replicas_serve_the_query_with_a_notice(page: Page, cluster: Cluster) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    with cluster.halted("ingester-1"):
        page.get_by_role("button", name=controls.REFRESH).click()
        expect(page.locator("#notices .notice.info")).to_contain_text(re.compile("ingester-1.*complete"))
        loaded(page)
    cluster.wait_until_whole(3)
    page.get_by_role("button", name=controls.REFRESH).click()
    expect(page.locator("#notices")).to_be_empty()


def test_a_missing_response_is_not_shown_as_no_data(page: Page) -> None:
    def by_nobody(route: Route) -> None:
        response = route.fetch()
        document = response.json()
        document |= {"series": []} if "series" in document else {"total": 0, "levels": [[0, 0, 0, 0]]}
        document["sources"] |= {"complete": False, "missing": [{"name": "ingester-1", "reason": "timeout"}]}
        route.fulfill(response=response, json=document)

    for path in ("series", "flamegraph"):
        page.route(f"**/api/v1/{path}?**", by_nobody)
        page.goto("/explore")
        loaded(page)
        expect(page.locator("#notices .notice")).to_have_count(1)
        expect(page.locator("#notices .notice.warn")).to_contain_text("ingester-1 (timeout)")
        expect(page.locator("#empty")).to_be_hidden()
        page.unroute(f"**/api/v1/{path}?**")
        page.get_by_role("button", name=controls.RETRY).click()
        expect(page.locator("#notices")).to_be_empty()
        expect(page.locator("#facts")).to_contain_text("profiles")


def test_on_a_slow_network_a_loading_message_appears_before_the_scripts(open_page: OpenPage) -> None:
    page = open_page(is_own=True)
    network: CDPSession = page.context.new_cdp_session(page)
    network.send("Network.enable")
    network.send("Network.emulateNetworkConditions", SLOW)
    held: list[Route] = []
    scripts = re.compile(r"/static/phlare/main\.")
    page.route(scripts, lambda route: held.append(route))
    with page.expect_request(scripts):
        page.goto("/explore", wait_until="commit")
    has_status(page, "loading")
    for waited_for in ("#services", "#chart", "#graph-views"):
        expect(page.locator(waited_for)).to_have_class(re.compile(r"\bskeleton\b"))
    picture(page, "explore-no-scripts-yet")
    held[0].continue_()
    loaded(page)
    expect(page.locator(".skeleton")).to_have_count(0)
