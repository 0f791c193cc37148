"""The staff's ring page on a real cluster whose processes are suspended and killed: display, actions and
keyboard use.
"""

import json
import re
import urllib.parse

import pytest
from playwright.sync_api import Locator, Page, expect

from ring.core.replication import Replication
from ring.core.roster import Roster, RosterMember
from tests.support.browser import controls
from tests.support.browser.pages import in_pixels
from tests.support.browser.ring_documents import ring_document, show_ring
from tests.support.browser.screens import PHONE, OpenPage, answer_with, fits_its_width, picture
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster
from tests.support.ring.rings import instance, snapshot

CREATE_USER = (
    "from django.contrib.auth.models import User; User.objects.create_user('ada', password='right', is_staff=True)"
)
SERIES = 'process_cpu{service_name="web"}'


pytestmark = [pytest.mark.slow, pytest.mark.release]


@pytest.fixture(scope="module")
def cluster(harmed_cluster: Cluster) -> Cluster:
    harmed_cluster.manage("shell", "-c", CREATE_USER)
    return harmed_cluster


def signed_in(page: Page) -> Page:
    """Open the ring page through its own sign-in link."""
    page.goto("/ring")
    page.locator("main").get_by_role("link", name=controls.SIGN_IN).click()
    expect(page.get_by_text("phlareweb createsuperuser")).to_be_visible()
    page.get_by_label("Username").fill("ada")
    page.get_by_label("Password").fill("right")
    page.get_by_role("button", name="Log in").click()
    expect(page).to_have_url(re.compile("/ring$"))
    expect(page.locator("article")).to_have_count(3)
    return page


def card(page: Page, instance: str) -> Locator:
    return page.locator(f"article[data-id={instance}]")


def act(page: Page, instance: str, name: str) -> Locator:
    """Press a button on a card, and return the confirmation dialog."""
    card(page, instance).get_by_role("button", name=name).click()
    return page.get_by_role("dialog")


@pytest.mark.parametrize("theme", ["dark", "light"])
def test_an_action_needs_confirmation_shows_its_result_and_is_audited_on_the_card(
    open_page: OpenPage, theme: str
) -> None:
    page = signed_in(open_page(theme=theme, expected=("404",)))
    dialog = act(page, "ingester-1", controls.READ_ONLY)
    expect(dialog).to_contain_text("ingester-1")
    expect(dialog.locator(".notice.warn")).to_contain_text(["Pushes are accepted with fewer replicas", "is read-only"])
    picture(page, f"ring-confirm-{theme}", whole=False)
    dialog.get_by_role("button", name=controls.CANCEL).click()
    expect(page.locator("#outcome")).to_be_empty()
    act(page, "ingester-1", controls.READ_ONLY).get_by_role("button", name=controls.READ_ONLY).click()
    expect(page.locator("#outcome .ok")).to_contain_text("ingester-1")
    expect(card(page, "ingester-1").get_by_role("heading")).to_have_text("ingester-1ACTIVE · READ-ONLY")
    rejected = act(page, "ingester-2", controls.READ_ONLY)
    expect(rejected.locator(".notice.bad").first).to_have_text("All pushes are rejected, queries are answered.")
    rejected.get_by_role("button", name=controls.CANCEL).click()
    expect(page.locator("#history tbody tr").first).to_contain_text("read-only, by ada")
    expect(card(page, "ingester-1")).to_contain_text(re.compile("set-read-only by ada, .* ago: done"))
    act(page, "ingester-1", controls.READ_WRITE).get_by_role("button", name=controls.READ_WRITE).click()
    expect(card(page, "ingester-1").get_by_role("heading")).to_have_text("ingester-1ACTIVE")
    act(page, "ingester-0", controls.PREPARE_SHUTDOWN).get_by_role("button", name=controls.PREPARE_SHUTDOWN).click()
    expect(page.locator("#outcome .ok")).to_contain_text("ingester-0")
    planned = card(page, "ingester-0").locator("[data-text=nextStop]")
    expect(planned).to_be_visible()
    act(page, "ingester-0", controls.CLEAR_SHUTDOWN).get_by_role("button", name=controls.CLEAR_SHUTDOWN).click()
    expect(planned).to_be_hidden()
    picture(page, f"ring-staff-{theme}")


def test_everything_works_by_keyboard(open_page: OpenPage, cluster: Cluster) -> None:
    page = signed_in(open_page(expected=("404",)))
    assert cluster.request("POST", "/ingest?name=web&format=folded", b"main;work 5\n")[0] == 200
    expect(card(page, "ingester-2")).to_contain_text(re.compile(r"\d[\d.]* profiles/s"))
    flush = card(page, "ingester-2").get_by_role("button", name=controls.FLUSH)
    for _ in range(80):
        page.keyboard.press("Tab")
        if flush.evaluate("node => node === document.activeElement"):
            break
    expect(flush).to_be_focused()
    page.keyboard.press("Enter")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("button", name=controls.CANCEL)).to_be_focused()
    page.keyboard.press("Escape")
    expect(dialog).to_be_hidden()
    expect(flush).to_be_focused()
    before = page.locator("#status").inner_text()
    expect(page.locator("#status")).not_to_have_text(before)
    expect(flush).to_be_focused()
    page.keyboard.press("Enter")
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.locator("#outcome .ok")).to_contain_text("ingester-2")
    expect(card(page, "ingester-2")).to_contain_text(re.compile(r"Last upload\s*\d.* ago ✓"))


def test_the_owners_of_a_series_match_the_api_and_are_restored_from_a_link(
    open_page: OpenPage, cluster: Cluster
) -> None:
    page = open_page()
    page.goto("/ring")
    page.get_by_label(controls.SERIES).fill(SERIES)
    page.keyboard.press("Enter")
    _, body, _ = cluster.request("GET", f"/api/v1/ring/owners?labels={urllib.parse.quote(SERIES)}")
    response = json.loads(body)
    assert len(response["instances"]) == 3
    result = page.locator("#lookup-result")
    expect(result).to_contain_text(str(response["token"]))
    expect(result).to_contain_text(re.compile(rf"{', '.join(response['instances'])}.*\b1\b"))
    expect(card(page, response["instances"][0])).to_contain_text("yes")
    picture(page, "ring-needle", whole=False)
    other = open_page(size=PHONE)
    other.goto(page.url)
    expect(other.locator("#lookup-result")).to_contain_text(str(response["token"]))
    assert fits_its_width(other)
    picture(other, "ring-phone")
    page.get_by_role("button", name=controls.CLEAR).click()
    expect(result).to_be_empty()


def test_an_invalid_series_is_reported_at_its_field(open_page: OpenPage) -> None:
    page = open_page(expected=("400",))
    page.goto("/ring?series=%7Bservice_name%3D%22web%22%7D")
    expect(page.locator("#lookup-notices")).to_contain_text("__name__")


def test_a_suspended_ingester_goes_stale_builds_a_queue_and_is_forgotten_by_name(
    open_page: OpenPage, cluster: Cluster
) -> None:
    page = signed_in(open_page(expected=("404", "409")))
    two = card(page, "ingester-2")
    expect(two.get_by_role("button", name=controls.FORGET)).to_be_disabled()
    with cluster.halted("ingester-2"):
        for _ in range(3):  # the suspended process may already hold one message
            assert cluster.request("POST", "/ingest?name=web&format=folded", b"main;work 7\n")[0] == 200
        expect(two).to_contain_text(re.compile(r"Queue\s*\d · oldest \d"))
        expect(two.get_by_role("heading")).to_have_text("ingester-2UNHEALTHY")
        expect(page.get_by_role("alert")).to_contain_text(re.compile("ingester-2.*heartbeat"))
        expect(two.locator("dd").first).to_have_class("lost")
        expect(two.get_by_role("button", name=controls.FLUSH)).to_be_disabled()
        picture(page, "ring-halted")
        dialog = act(page, "ingester-2", controls.FORGET)
        go = dialog.get_by_role("button", name=controls.FORGET)
        expect(go).to_be_disabled()
        page.keyboard.type("ingester-1")
        expect(go).to_be_disabled()
        page.keyboard.press("Enter")
        expect(dialog).to_be_visible()
        page.keyboard.press("ControlOrMeta+a")
        page.keyboard.type("ingester-2")
        expect(go).to_be_enabled()
        picture(page, "ring-forget", whole=False)
        page.keyboard.press("Enter")
        expect(page.locator("#outcome .ok")).to_contain_text("ingester-2")
        expect(page.locator("article")).to_have_count(2)
        expect(page.locator("#history tbody tr").first).to_contain_text("ACTIVE → absent")
        expect(page.get_by_role("alert")).to_contain_text(re.compile(r"\b2\b"))
    expect(two.get_by_role("heading")).to_have_text("ingester-2ACTIVE")


def test_an_ingester_without_a_ring_entry_is_counted_and_can_be_forgotten(open_page: OpenPage) -> None:
    page = signed_in(open_page())
    lost = RosterMember("process", zone="c", replications=frozenset({Replication(3, True)}))
    ring = snapshot([instance("a0", [1], zone="a"), instance("b0", [2**31], zone="b")])
    show_ring(page, ring_document(ring, roster=Roster("id", 1, {"c0": lost})))
    page.goto("/ring?group=zone#c0")
    expect(card(page, "c0").get_by_role("heading")).to_have_text("c0ABSENT")
    expect(page.locator("#healthy")).to_have_text("2 / 3")
    expect(card(page, "c0").locator("button:enabled:visible")).to_have_text([re.compile("Forget")])
    expect(card(page, "c0").get_by_role("button", name="Forget")).to_be_focused()
    picture(page, "ring-absent")


def test_an_action_is_confirmed_again_if_its_consequences_have_changed(open_page: OpenPage) -> None:
    page = signed_in(open_page())
    dialog = act(page, "ingester-0", controls.SHUT_DOWN)
    expect(dialog).not_to_contain_text("Checking which requests")
    forecast = page.request.get("/api/v1/ring/instances/ingester-0/forecast?action=shutdown").json()
    answer_with(page, "**/forecast?*", 200, json.dumps({**forecast, "loss": "It now has the last copy."}))

    dialog.get_by_role("button", name=controls.SHUT_DOWN).click()

    expect(dialog).to_contain_text("the consequences have changed")
    expect(dialog).to_contain_text("It now has the last copy.")
    expect(page.locator("#outcome")).to_be_empty()


def test_an_ingester_that_was_shut_down_can_be_restarted(open_page: OpenPage) -> None:
    page = signed_in(open_page(expected=("404",)))
    act(page, "ingester-0", controls.SHUT_DOWN).get_by_role("button", name=controls.SHUT_DOWN).click()
    expect(page.locator("article")).to_have_count(2)
    left = page.locator("#shut-down")
    expect(left).to_contain_text("ingester-0 was shut down")
    picture(page, "ring-shut-down")
    left.get_by_role("button", name=controls.RESTART).click()
    expect(card(page, "ingester-0").get_by_role("heading")).to_have_text("ingester-0ACTIVE")
    expect(left).to_be_hidden()


def test_a_killed_ingester_is_shown_returning(open_page: OpenPage, cluster: Cluster) -> None:
    page = open_page()
    page.goto("/ring")
    expect(page.locator("article")).to_have_count(3)
    lines = page.locator("#history tbody tr", has_text="ingester-1")
    expect(lines.first).to_be_visible()
    before = lines.count()
    cluster.kill("ingester-1")
    expect(lines.nth(before)).to_be_visible()
    expect(card(page, "ingester-1").get_by_role("heading")).to_have_text("ingester-1ACTIVE")


def test_while_redis_hangs_the_last_ring_stays_grey_and_then_recovers(open_page: OpenPage, cluster: Cluster) -> None:
    page = open_page(expected=("503", "504"))
    page.goto("/ring")
    has_status(page, "live")
    with cluster.halted("redis"):
        expect(page.get_by_role("alert")).to_contain_text("Redis")
        has_status(page, "stale")
        expect(page.locator("article")).to_have_count(3)
        expect(page.locator("body")).to_have_class(re.compile("stale"))
    has_status(page, "live")
    expect(page.locator("body")).not_to_have_class(re.compile("stale"))


def test_staff_sees_the_queries_on_the_status_page_and_cancels_one(open_page: OpenPage) -> None:
    page = open_page()
    page.goto("/status")
    expect(page.get_by_text("as a staff user to see and cancel queries")).to_be_visible()
    query = {
        "id": "0b5c1f0e-5f0c-4c39-8a43-6a5f0f3a4d11",
        "tenant": "analytics",
        "route": "/prometheus/api/v1/query_range",
        "address": "192.0.2.7",
        "user_agent": "<script>alert(1)</script>",
        "query": 'topk(5, quantile_over_time(0.99, profile_value{pod="<b>"}[1d]))',
        "is_queued": False,
        "age_seconds": 12,
    }
    queue = {"tenant": "analytics", "running": 8, "queued": 256, "longest_wait_seconds": 41, "has_rejections": True}
    answer_with(page, "**/api/v1/status/queries", 200, json.dumps({"queues": [queue], "queries": [query]}))
    signed_in(page).goto("/status")

    expect(page.locator("#query-queues tbody")).to_contain_text("256")
    for text in (query["query"], query["user_agent"], "running"):
        expect(page.locator("#queries tbody")).to_contain_text(text)
    picture(page, "status-queries")
    with page.expect_response(f"**/api/v1/status/queries/{query['id']}") as cancellation:
        page.locator("#queries").get_by_role("button", name="Cancel").click()
    assert cancellation.value.status == 204
    expect(page.locator("#queries button")).to_be_disabled()
    page.set_viewport_size(in_pixels(PHONE))
    assert fits_its_width(page)
    picture(page, "status-queries-phone")
