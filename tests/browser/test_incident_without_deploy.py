"""A downstream service slows down for one of two hosts. The pages lead to the line, the start and the host."""

import time
from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import picture
from tests.browser.test_attention_page import is_listed
from tests.browser.test_real_service import check_layout, open_row
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster, wait_for
from tests.support.cluster.marked_profiles import push
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import Traffic

MINUTE_MS, USUAL_MINUTES, SLOW_MINUTES = 60_000, 20, 10
PAY = Work("pay", 20, 1, 60, library="recv")
ORDER = View("POST /order", 0.5, (Work("load", 10, 5, 20), PAY))


@pytest.fixture(scope="module")
def incident(tmp_path_factory):
    """The cluster, and the time at which the slowdown began."""
    traffic = Traffic(start_ms=(time.time_ns() // 10**6 // MINUTE_MS - USUAL_MINUTES - SLOW_MINUTES) * MINUTE_MS)
    start_s, end_s = 60 * USUAL_MINUTES, 60 * (USUAL_MINUTES + SLOW_MINUTES)
    serve(traffic, (0, end_s), [ORDER], host="web-1", version="1")
    serve(traffic, (0, start_s), [ORDER], host="web-2", version="1")
    slow = replace(ORDER, work=(ORDER.work[0], replace(PAY, wait_ms=600)))
    serve(traffic, (start_s, end_s), [slow], host="web-2", version="1")
    environment = {**OF_ANY_TIME, "PHLARE_TICK_SECONDS": "2"}
    arguments = "--ingesters=1", "--zones=1"
    cluster = Cluster(tmp_path_factory.mktemp("incident") / "data", arguments=arguments, environment=environment)
    cluster.start()
    try:
        # The counts come last, so that no check sees a rise before its stacks have arrived.
        for labels, profile in sorted(traffic.profiles, key=lambda pushed: pushed[0][0] == ("__name__", "calls")):
            assert push(cluster, profile, dict(labels)) == 200
        wait_for(lambda: is_listed(cluster, "without a deploy"), 300, "the rise is a finding")
        yield cluster, traffic.start_ms + 1000 * start_s
    finally:
        cluster.kill_everything()


def test_the_finding_leads_to_the_line_and_then_to_the_host(open_page, incident):
    cluster, since_ms = incident
    page = open_page(port=cluster.port)
    page.goto("/")
    check_layout(page, "incident-home")
    page.get_by_role("link", name="POST /order").click()
    assert dict(parse_qsl(urlsplit(page.url).query))["from"] == str(since_ms)
    expect(open_row(page).locator("summary")).to_contain_text("views.py:20")
    expect(page.locator("#outlier")).to_contain_text("The host web-2 is slower")
    check_layout(page, "incident-endpoint")
    page.get_by_role("link", name="Compare it with the others").click()
    expect(page.locator(".line-head")).to_contain_text("web-2every other host")


def test_dragging_over_a_bump_compares_it_with_the_time_before(open_page, incident):
    cluster, since_ms = incident
    page = open_page(port=cluster.port)
    page.goto("/service?service=shop")
    box = page.get_by_role("slider", name="Duration").bounding_box()
    left, width, y = box["x"] + 64, box["width"] - 74, box["y"] + box["height"] / 2  # the plot, without its margins
    page.mouse.move(left + 0.75 * width, y)
    expect(page.locator(".time-chart", has_text="Calls per second").locator(".reading")).not_to_be_empty()
    picture(page, "incident-service")
    page.mouse.down()
    page.mouse.move(left + 0.95 * width, y)
    with page.expect_navigation():
        page.mouse.up()
    chosen = dict(parse_qsl(urlsplit(page.url).query))
    assert since_ms < int(chosen["from"]) < int(chosen["until"]) <= since_ms + SLOW_MINUTES * MINUTE_MS
    expect(page.get_by_label("Compare with")).to_have_value("@before")
    expect(page.locator("#since")).to_have_text("Against the time before")
