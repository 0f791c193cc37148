"""The table of routes leads to flame graphs per call, and Explore opens a trace by its id."""

import re
import time

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.explore_page import CHECKOUT, explore, has_state, loaded
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import push
from tests.support.profiles.pprof_model import Profile, Sample

pytestmark = pytest.mark.release

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


def test_a_route_leads_to_its_queries_per_call(page: Page) -> None:
    page.goto("/service?service=tracking")
    row = page.get_by_role("row", name="/parcels/{number}")
    expect(row.locator("[data-figure=queries]")).to_have_text(re.compile(r"^(1|1\.0\d|0\.99\d)$"))
    row.get_by_role("link", name="/parcels/{number}").click()
    page.get_by_role("link", name="Flame graph", exact=True).click()
    loaded(page)
    page.get_by_label("Profile type", exact=True).select_option("SQL queries (count)")
    page.get_by_role("button", name="Per call", exact=True).click()
    expect(page.locator("#facts")).to_have_text(re.compile(r"^(1|1\.0\d|0\.99\d) per call in [\d,]+ calls"))
    page.get_by_role("button", name="Per call", exact=True).click()
    expect(page.locator("#facts")).to_contain_text("profiles")


def test_a_service_without_counts_shows_totals_and_the_reason(page: Page) -> None:
    explore(page, query=CHECKOUT, per="call")
    expect(page.locator("#notices")).to_contain_text("Showing totals. No calls were counted")
    expect(page.locator("#facts")).to_contain_text("profiles")


def test_a_trace_id_selects_its_samples(page: Page, cluster: Cluster) -> None:
    samples = [
        Sample(((name, "app.py", 1),), (value,), (("trace_id", trace),))
        for name, value, trace in (("traced", 3000, TRACE), ("other", 5000, "ab" * 16))
    ]
    # Other tests share this cluster and list its services, so the samples go to one that exists.
    labels = {"__name__": "process_cpu", "service_name": "tracking"}
    assert push(cluster, Profile(samples, time_ns=time.time_ns() - 60 * 10**9).encode(), labels) == 200
    explore(page, query=CHECKOUT)
    page.get_by_label("Label selector").fill(f"00-{TRACE}-00f067aa0ba902b7-01")
    page.get_by_label("Label selector").press("Enter")
    has_state(page, trace=TRACE)
    expect(page.locator("#facts")).to_contain_text("3 µs in this trace")
    explore(page, trace=TRACE)
    expect(page.locator("#facts")).to_contain_text("3 µs in this trace")
    explore(page, trace="cd" * 16)
    expect(page.locator("#notices")).to_contain_text("has no samples")
