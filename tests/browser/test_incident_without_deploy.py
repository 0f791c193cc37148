"""A downstream service slows down for one of two hosts. The pages lead to the line, the start and the host."""

import re
import subprocess
import sys
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest
from playwright.sync_api import expect

from tests.support.browser.home_page import is_listed
from tests.support.browser.screens import picture
from tests.support.browser.service_pages import check_layout, open_row
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import push
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.pprof_model import Profile, Sample
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

MINUTE_MS, USUAL_MINUTES, SLOW_MINUTES = 60_000, 20, 10
SERVICES, FINDINGS = 20, 14
PAY = Work("pay", 20, 1, 60, library="recv")
ORDER = View("POST /order", 0.5, (Work("load", 10, 5, 20), PAY))


def push_calls(cluster, start_ms, service, factor):
    """Push a service whose calls last ``factor`` times as long during the incident."""
    for minute in range(USUAL_MINUTES + SLOW_MINUTES):
        duration_ns = 60 * 10**8 * (factor if minute >= USUAL_MINUTES else 1)
        samples = [Sample((("/", "", 0),), (60, duration_ns), (("method", "GET"), ("route", "/")))]
        types, time_ns = (("calls", "count"), ("duration", "nanoseconds")), (start_ms + minute * MINUTE_MS) * 10**6
        profile = Profile(samples, types, ("", ""), 0, time_ns, MINUTE_MS * 10**6)
        assert push(cluster, profile.encode(), {"__name__": "calls", "service_name": service}) == 200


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
        for number in range(1, SERVICES):
            push_calls(cluster, traffic.start_ms, f"service-{number:02}", factor=3 if number < FINDINGS else 1)
        for service in ("shop", *(f"service-{number:02}" for number in range(1, FINDINGS))):
            wait_for(partial(is_listed, cluster, f"{service} got slower without a deploy"), f"a rise of {service}")
        wait_for(
            lambda: cluster.request("GET", "/overview?all=1")[1].count(b"<article") == FINDINGS,
            "an incident per rise",
        )
        yield cluster, traffic.start_ms + 1000 * start_s
    finally:
        cluster.kill_everything()


def test_the_first_screen_shows_the_worst_services_with_their_findings(open_page, incident):
    page = open_page(port=incident[0].port, size=(1440, 900))
    page.goto("/")
    expect(page.locator(".incident .finding")).to_have_count(10)
    expect(page.get_by_text(f"These are the 10 worst of {FINDINGS} incidents.")).to_be_visible()
    expect(page.locator("#services tbody th a").first).to_have_text("shop")
    expect(page.locator(".finding-cause").first).to_have_text("pay (views.py:20): recv, on host web-2")
    for rank in range(3):
        expect(page.locator(".incident").nth(rank)).to_be_in_viewport(ratio=1)
    page.locator(".finding summary").first.click()
    expect(page.get_by_role("button", name="Dismiss")).to_be_visible()
    picture(page, "incident-first-screen", whole=False)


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
    expect(page.locator(".line-head")).to_contain_text("web-2 others")


def test_narrow_charts_label_both_ends_of_their_time_axis(open_page, incident):
    page = open_page(port=incident[0].port)
    page.goto("/service?service=shop")
    expect(page.get_by_role("slider", name="Duration")).to_be_visible()
    clocks = page.evaluate(
        """() => {
            const written = [];
            document.querySelector('.time-chart canvas').getContext('2d').fillText = (text) => written.push(text);
            document.dispatchEvent(new Event('themechange'));
            return written.filter((text) => text.includes(':'));
        }"""
    )
    assert len(set(clocks)) == 2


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


def test_a_link_to_a_line_shows_the_title_and_the_slowdown(open_page, incident):
    cluster, since_ms = incident
    page = open_page(port=cluster.port, size=(1440, 700))
    page.goto(f"/endpoint?service=shop&route=/order&method=POST&baseline=@before&from={since_ms}&line=views.py:20")
    expect(page.locator("[data-figure=mean]")).to_have_class("failing")
    expect(page.locator("h1")).to_be_in_viewport(ratio=1)
    assert page.locator("main").inner_text().count("the time before") == 1


def test_a_refresh_keeps_the_readers_place(open_page, incident):
    page = open_page(port=incident[0].port, size=(1440, 400), is_own=True)
    page.clock.install()
    page.goto("/endpoint?service=shop&route=/order&method=POST")
    row = page.locator("#breakdown details").nth(1)
    row.locator("summary").click()
    place = row.bounding_box()["y"]
    page.locator("#breakdown").evaluate("table => table.classList.add('replaced')")
    page.clock.fast_forward(61_000)
    expect(page.locator(".replaced")).to_have_count(0)
    expect(row).to_have_attribute("open", "")
    expect(row.locator("summary")).to_be_focused()
    assert page.evaluate("scrollY") > 0
    assert row.bounding_box()["y"] == pytest.approx(place, abs=1)
    expect(page.get_by_role("slider", name="Duration")).not_to_have_attribute("aria-valuemax", "0")


def test_the_command_line_names_the_same_line_and_host(incident):
    cluster, since_ms = incident

    def phlare(*arguments):
        command = [Path(sys.executable).with_name("phlare"), *arguments, f"--url=http://127.0.0.1:{cluster.port}"]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    assert "The cause is pay (views.py:20): recv. The host web-2 accounts for it." in phlare("findings", "shop")
    assert "POST /order: calls " in phlare("endpoints", "shop")
    _, _, host, line, *_ = phlare("lines", "shop", "--base=before", f"--from={since_ms}").splitlines()
    assert host.startswith("The host web-2 is slower")
    assert re.match(r"  3\d\d ms \(was \d\d(\.\d)? ms\) pay \(views.py:20\): waiting", line)
