"""Five incidents. The first page reports each, and one or two clicks lead to the cause and the remedy."""

import time
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Page, expect

from ingest.ui.services import MAX_ROWS
from tests.support.browser.axe import violations
from tests.support.browser.explore_page import has_state
from tests.support.browser.home_page import is_listed
from tests.support.browser.screens import OpenPage, fits_its_width, picture, screens
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import marked_profile, push
from tests.support.cluster.nearly_full_disk import may_fill_up
from tests.support.profiles.pprof import pprof
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

#: Services are checked one by one, so another service's finding of the same kind may be listed earlier.
FINDINGS = (
    "ingester-1 stores no pushes",
    "SlowTaxes is firing",
    "checkout 1.5.0 got slower",
    "Memory of sessions-a",
    "Profiles of billing are rejected",
)
MINUTES_NS = 60 * 10**9
#: The hourly memory growth of one pod, over a day.
LEAK, DAY_MINUTES = 0.01, 25 * 60


@pytest.fixture(scope="module")
def troubled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with the demo, a slower release, a firing alert and three more problems."""
    folder = tmp_path_factory.mktemp("troubled")
    full = folder / "full"
    made = Cluster(
        folder / "data", environment={**OF_ANY_TIME, **may_fill_up(folder, full), "PHLARE_TICK_SECONDS": "2"}
    )
    made.start()
    try:
        made.wait_until_whole(3)
        leak(made)
        open_shop(made)
        assert push(made, b"no profile", {"service_name": "billing"}) == 400
        full.write_text("ingester-1")
        for text in FINDINGS:
            wait_for(partial(is_listed, made, text), f"the home page lists {text!r}")
        yield made
    finally:
        made.kill_everything()


def open_shop(cluster: Cluster) -> None:
    cluster.manage("demo", f"--url=http://127.0.0.1:{cluster.port}", "--interval=60")


def leak(cluster: Cluster) -> None:
    """Store the memory of two pods over a day, of which one grows."""
    now_ns = time.time_ns()
    for minutes in range(DAY_MINUTES, 0, -15):
        for pod, by_hour in (("sessions-a", LEAK), ("sessions-b", 0.0)):
            held = round((200 << 20) * by_hour * (DAY_MINUTES - minutes) / 60)
            stacks = {("main", "load_config"): 200 << 20, ("main", "remember_session"): held + 1}
            profile = pprof(stacks, now_ns - minutes * MINUTES_NS, (("inuse_space", "bytes"),), ("space", "bytes"))
            labels = {"__name__": "memory", "service_name": "sessions", "pod": pod}
            assert push(cluster, profile, labels) == 200


@pytest.fixture
def first_page(open_page: OpenPage, troubled: Cluster) -> Page:
    page = open_page(port=troubled.port)
    page.goto("/")
    return page


def test_a_slower_release_leads_to_its_source_text_in_one_click(first_page: Page) -> None:
    first_page.locator(".finding", has_text="checkout 1.5.0 got slower").get_by_role(
        "link", name="Release 1.5.0"
    ).click()
    expect(first_page.locator("#lines")).to_contain_text("python_checkout/app.py")
    hottest = first_page.locator("#lines .hottest")
    expect(hottest.get_by_role("rowheader")).to_have_text("78")
    expect(hottest.locator("code")).to_have_text("rates: dict[str, int] = json.loads(json.dumps(RATES))")
    expect(hottest).to_be_in_viewport(ratio=1)


def test_a_leaking_pod_leads_to_the_allocating_function_on_a_phone(open_page: OpenPage, troubled: Cluster) -> None:
    page = open_page(size=(390, 844), port=troubled.port)
    page.goto("/")
    assert fits_its_width(page)
    page.get_by_role("link", name="Memory of sessions-a").click()
    expect(page.get_by_title("Remove this filter")).to_contain_text('pod="sessions-a"')
    expect(page.locator("main")).to_contain_text("remember_session")
    assert fits_its_width(page)
    page.go_back()
    leak = page.locator(".finding", has_text="Memory of sessions-a")
    leak.locator("summary").click()
    leak.get_by_role("link", name="Flame graph of the average").click()
    panel = page.get_by_role("region", name="remember_session")
    expect(panel.get_by_role("heading", name="remember_session")).to_be_in_viewport(ratio=1)
    expect(panel.locator("#function-scope")).to_contain_text('pod="sessions-a"')
    expect(panel.locator("#function-scope")).to_be_in_viewport(ratio=1)
    expect(panel.locator(".sandwich-heading")).to_contain_text("remember_session")
    assert fits_its_width(page)


def test_an_alert_leads_to_the_profiles_of_that_time(first_page: Page) -> None:
    since = first_page.locator(".finding", has_text="SlowTaxes is firing").locator("time").get_attribute("datetime")
    fired = datetime.fromisoformat(since or "")
    first_page.get_by_role("link", name="SlowTaxes is firing").click()
    expect(first_page.locator("#status")).to_have_attribute("data-state", "loaded")
    expect(first_page.locator("#functions")).to_contain_text("load_tax_rate")
    has_state(first_page, query='service_name="checkout"')
    [start] = parse_qs(urlsplit(first_page.url).query)["from"]
    assert int(start) <= fired.timestamp() * 1000


def test_a_rejected_client_leads_to_the_cause(first_page: Page) -> None:
    first_page.get_by_role("link", name="Profiles of billing are rejected").click()
    expect(first_page.locator("#inbox tbody tr")).to_have_count(1)
    expect(first_page.locator("#inbox")).to_contain_text("not a pprof message")


def test_a_nearly_full_disk_leads_to_the_remedy(first_page: Page) -> None:
    expect(first_page.locator(".finding").first).to_contain_text("Free up space on the disk, or replace the disk")
    first_page.get_by_role("link", name="ingester-1 stores no pushes").click()
    expect(first_page.locator("main")).to_contain_text("Free up space on the disk, or replace the disk")


def test_the_page_is_accessible_and_works_without_scripts(first_page: Page) -> None:
    for name in screens(first_page):
        assert fits_its_width(first_page)
        assert violations(first_page) == []
        picture(first_page, f"today-{name}")


def test_the_filter_finds_a_service_that_is_not_among_the_first_of_many(open_page: OpenPage, troubled: Cluster) -> None:
    earlier_ms, count = time.time_ns() // 10**6 - 3 * 86_400_000, MAX_ROWS + 5
    for number in range(count):
        assert push(troubled, marked_profile("work", earlier_ms * 10**6), {"service_name": f"job{number:02}"}) == 200
    page = open_page(port=troubled.port)
    page.goto(f"/overview?from={earlier_ms - 60_000}&until={earlier_ms + 60_000}")
    names = page.locator("#services tbody th a")
    expect(names).to_have_count(MAX_ROWS)
    page.get_by_label("Filter").press_sequentially(f"JOB{count - 1}")
    expect(names).to_have_text([f"job{count - 1}"])
    expect(page.get_by_label("Filter")).to_be_focused()
    page.get_by_label("Filter").fill("")
    page.locator("#unlisted").get_by_role("link", name="Show all").click()
    expect(names).to_have_count(count)
