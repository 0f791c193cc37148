"""The ring page for rings that are large, empty, single, too small, starting or unreadable."""

import re
from typing import Any

import pytest
from playwright.sync_api import Page, Route, expect

from ring.core.hashring import Snapshot
from ring.core.states import InstanceState
from tests.support.browser import controls
from tests.support.browser.axe import in_light_colours
from tests.support.browser.pages import in_pixels
from tests.support.browser.ring_documents import ring_document, show_ring
from tests.support.browser.screens import HUGE, PHONE, OpenPage, fits_its_width, picture
from tests.support.browser.status import has_status
from tests.support.ring.rings import instance, random_ring, snapshot

pytestmark = pytest.mark.release


def open_ring(page: Page, document: dict[str, Any], query: str = "") -> Page:
    show_ring(page, document)
    page.goto(f"/ring{query}")
    has_status(page, "live", "stale")
    return page


def large() -> Snapshot:
    return snapshot(random_ring(32, ("zone-a", "zone-b", "zone-c"), tokens=512), zones=True)


def hues(page: Page) -> set[str]:
    """Return the dominant colour channels of the ring's pixels, without the faint ones at the edges of arcs."""
    found = page.locator("#donut").evaluate(
        """canvas => {
            const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
            const found = new Set();
            for (let at = 0; at < data.length; at += 4) {
                const channels = [data[at], data[at + 1], data[at + 2]];
                if (data[at + 3] > 100) found.add(['red', 'green', 'blue'][channels.indexOf(Math.max(...channels))]);
            }
            return [...found];
        }"""
    )
    return set(found)


def greyed(page: Page) -> bool:
    return bool(page.locator("#figures").evaluate("node => getComputedStyle(node).filter.includes('grayscale')"))


def test_thirty_two_ingesters_of_512_tokens_are_drawn(open_page: OpenPage) -> None:
    page = open_ring(open_page(size=(1440, 960)), ring_document(large()))
    expect(page.locator("article")).to_have_count(32)
    expect(page.locator("#donut-description")).to_contain_text(re.compile("32 of 32.*i000"))
    picture(page, "ring-large", whole=False)
    assert hues(page) == {"green"}


def test_the_table_view_has_the_same_ingesters_and_is_stored_in_the_url(open_page: OpenPage) -> None:
    page = open_ring(open_page(size=(1440, 960)), ring_document(large()))
    page.get_by_role("button", name=controls.TABLE).click()
    expect(page).to_have_url(re.compile("view=table"))
    expect(page.locator(".members tbody tr")).to_have_count(32)
    expect(page.locator(".members tbody tr").first).to_contain_text("30 MiB")
    picture(page, "ring-table", whole=False)
    page.get_by_role("button", name=controls.BY_ZONE).click()
    expect(page.locator("section.zone")).to_have_count(3)
    expect(page.get_by_role("region", name="zone-a")).to_contain_text("11 of 11 healthy")
    page.go_back()
    expect(page.locator("section.zone")).to_have_count(0)
    page.go_back()
    expect(page.locator("article")).to_have_count(32)


@pytest.mark.parametrize(("state", "hue"), [("S", "red"), ("J", "blue")])
def test_the_ring_colour_reflects_the_ingester_state(open_page: OpenPage, state: str, hue: str) -> None:
    members = [instance(f"i{number}", (number << 30,), state) for number in range(4)]
    page = open_ring(open_page(), ring_document(snapshot(members)))
    expect(page.locator("article")).to_have_count(4)
    assert hues(page) == {hue}


def test_the_legend_has_every_state_in_its_own_colour(open_page: OpenPage) -> None:
    entries = open_ring(open_page(), ring_document(snapshot([instance("i0", (1,), "A")]))).locator(".states span")
    expect(entries).to_have_text([*(state.capitalize() for state in InstanceState), "Unhealthy"])
    colours = entries.locator(".dot").evaluate_all("dots => dots.map(dot => getComputedStyle(dot).backgroundColor)")
    assert len(set(colours)) == len(colours)


def test_an_ingester_keeps_its_shade_while_others_come_and_go(open_page: OpenPage) -> None:
    page = open_page()
    members = random_ring(4, tokens=16)

    def colours() -> dict[str, str]:
        found: dict[str, str] = page.locator("article").evaluate_all(
            """all => Object.fromEntries(all.map(one => [
                one.dataset.id, getComputedStyle(one.querySelector('.swatch')).backgroundColor,
            ]))"""
        )
        return found

    open_ring(page, ring_document(snapshot(members[1:])))
    expect(page.locator("article")).to_have_count(3)
    before = colours()
    assert len(set(before.values())) == 3
    for present in (members, members[2:]):
        show_ring(page, ring_document(snapshot(present)))
        expect(page.locator("article")).to_have_count(len(present))
        now = colours()
        assert all(now[name] == colour for name, colour in before.items() if name in now)


def test_upload_status_is_shown_and_failures_are_marked(open_page: OpenPage) -> None:
    said = {
        "i001": {"is_upload_failing": True, "last_error": "StorageError: the bucket is away"},
        "i002": {"is_upload_failing": True, "last_upload_seconds": None},
        "i003": {"last_upload_seconds": None, "stored_profiles_per_second": 0.01},
    }
    page = open_ring(open_page(), ring_document(snapshot(random_ring(4)), said=said))
    words = {
        "i000": r"161 profiles/s.*Last upload\s*2 min \d+ s ago ✓",
        "i001": r"Last upload\s*2 min \d+ s ago ✗.*the bucket is away",
        "i002": r"Last upload\s*none.*fail",
        "i003": r"under 0\.1 profiles/s.*Last upload\s*none",
    }
    for name, pattern in words.items():
        expect(page.locator(f"article[data-id={name}]")).to_contain_text(re.compile(pattern, re.DOTALL))
    assert page.locator("article dd.lost").count() == 2
    expect(page.locator("#figures")).to_contain_text("482/s")


def test_tokens_are_listed_on_request(open_page: OpenPage) -> None:
    page = open_ring(open_page(), ring_document(snapshot(random_ring(3, tokens=16))), "?tokens=true")
    expect(page.get_by_text("i000: 16 tokens")).to_be_visible()
    expect(page.locator(".token-list").first).to_have_text(re.compile(r"^\d+( \d+){15}$"))
    page.get_by_role("button", name=controls.SHOW_TOKENS).click()
    expect(page.locator("#tokens-panel")).to_be_hidden()


@pytest.mark.parametrize(
    ("name", "ring", "sentence"),
    [
        pytest.param("empty", snapshot([]), "No ingester has joined the ring", id="empty"),
        pytest.param("alone", snapshot(random_ring(1), 1), "i000 is the only instance", id="single node"),
        pytest.param("few", snapshot(random_ring(1)), "2 replicas are needed for a quorum", id="too few instances"),
        pytest.param("two", snapshot(random_ring(2)), "only 2 replicas of each series are stored", id="one too few"),
        pytest.param(
            "zones",
            snapshot(random_ring(6, ("a",)), zones=True),
            "there is 1 zone, and a zone holds one replica",
            id="zone",
        ),
    ],
)
def test_current_failures_are_summarized(open_page: OpenPage, name: str, ring: Snapshot, sentence: str) -> None:
    page = open_ring(open_page(), ring_document(ring))
    expect(page.get_by_role("alert")).to_contain_text(sentence)
    picture(page, f"ring-{name}")


def test_an_empty_ring_explains_how_to_start_an_ingester(open_page: OpenPage) -> None:
    page = open_ring(open_page(), ring_document(snapshot([])))
    expect(page.locator("#members article")).to_have_count(0)
    expect(page.locator("#members pre")).to_have_text("make up")


def test_states_are_text_and_heartbeat_ages_change_colour_before_the_timeout(open_page: OpenPage) -> None:
    half_late = instance("late", (10,), heartbeat_ms=1_000_000_000 - 40_000)
    members = [
        instance("fine", (1,)), half_late, instance("gone", (20,), "S"), instance("joins", (30,), "J"),
        instance("leaves", (40,), "L"), instance("reads", (50,), read_only=True, read_only_updated_ms=1),
    ]  # fmt: skip
    said = {"joins": {"phase": "starting", "replayed_bytes": 3 << 20, "replay_total_bytes": 12 << 20}}
    page = open_ring(open_page(size=(1440, 960)), ring_document(snapshot(members), said=said))
    for name, state in {
        "fine": "ACTIVE", "gone": "UNHEALTHY", "joins": "JOINING", "leaves": "LEAVING", "reads": "ACTIVE · READ-ONLY"
    }.items():  # fmt: skip
        expect(page.get_by_role("heading", name=f"{name} {state}", exact=True)).to_be_visible()
    heartbeat = "article[data-id={}] dd"
    expect(page.locator(heartbeat.format("fine")).first).to_have_class("fine")
    expect(page.locator(heartbeat.format("late")).first).to_have_class("late")
    expect(page.locator(heartbeat.format("gone")).first).to_have_class("lost")
    expect(page.get_by_text("3 MiB of 12 MiB")).to_be_visible()
    expect(page.get_by_role("progressbar", name="Replay of joins")).to_have_attribute("value", "0.25")
    picture(page, "ring-states")


def test_while_redis_is_unavailable_the_last_ring_is_grey_and_dated(open_page: OpenPage) -> None:
    page = open_ring(open_page(), ring_document(snapshot(random_ring(3)), stale_seconds=42))
    expect(page.get_by_role("alert")).to_contain_text("Redis does not respond")
    has_status(page, "stale")
    expect(page.locator("#status")).to_contain_text(re.compile(r"\b4\d\.\d s\b"))
    expect(page.locator("#figures")).to_contain_text("unknown")
    assert greyed(page)
    picture(page, "ring-redis-away")


def test_a_server_failure_leaves_the_last_ring_with_its_age_and_a_retry_button(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    document = ring_document(snapshot(random_ring(3)))
    open_ring(page, document)
    assert not greyed(page)
    # The server recovers only with the click. Otherwise the page's own retry could remove the button first.
    page.evaluate("addEventListener('click', () => { document.cookie = 'clicked=1'; }, { capture: true })")

    def reject(route: Route) -> None:
        if "clicked=1" in route.request.headers.get("cookie", ""):
            route.fallback()
        else:
            route.fulfill(status=503, json={"message": "Not now."}, headers={"X-Request-ID": "feedc0de"})

    page.route("**/api/v1/ring", reject)
    expect(page.get_by_role("alert")).to_contain_text("Not now.")
    expect(page.get_by_role("alert")).to_contain_text("feedc0de")
    has_status(page, "stale")
    expect(page.locator("article")).to_have_count(3)
    assert greyed(page)
    in_light_colours(page)
    assert greyed(page)
    picture(page, "ring-stale", whole=False)
    page.get_by_role("button", name=controls.RETRY).click()
    has_status(page, "live")
    expect(page.locator("#notices")).not_to_contain_text("Not now.")


def test_a_failed_first_request_is_reported(open_page: OpenPage) -> None:
    page = open_page(expected=("503",))
    page.route("**/api/v1/ring", lambda route: route.fulfill(status=503, json={"message": "Not now."}))
    page.goto("/ring")
    expect(page.get_by_role("alert")).to_contain_text("Not now.")
    has_status(page, "failed")
    expect(page.locator("#waiting")).to_be_empty()


def test_a_hidden_page_sends_no_requests(open_page: OpenPage) -> None:
    page = open_page()
    requested: list[str] = []
    page.on("request", lambda one: requested.append(one.url) if one.url.endswith("/api/v1/ring") else None)
    open_ring(page, ring_document(snapshot(random_ring(3))))
    hide = """hidden => {
        Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
        document.dispatchEvent(new Event('visibilitychange'));
    }"""
    page.evaluate(hide, True)
    has_status(page, "stale")
    assert greyed(page), "what is old looks old, whether or not anybody said why"
    seen = len(requested)
    expect(page.locator("#status")).to_contain_text(re.compile(r"\b(1[3-9]|[2-9]\d)\.\d s\b"))
    assert len(requested) == seen, "three periods went by without a request"
    with page.expect_request("**/api/v1/ring"):
        page.evaluate(hide, False)
    has_status(page, "live")


def test_a_user_who_is_not_staff_sees_no_action_buttons(open_page: OpenPage) -> None:
    page = open_ring(open_page(), ring_document(snapshot(random_ring(3))))
    expect(page.locator("main").get_by_role("link", name=controls.SIGN_IN)).to_be_visible()
    expect(page.locator(".actions, #confirm")).to_have_count(0)


@pytest.mark.parametrize("query", ["", "?view=table", "?group=zone"])
def test_the_ring_page_fits_the_screen(open_page: OpenPage, query: str) -> None:
    page = open_ring(open_page(size=PHONE), ring_document(large()), query)
    expect(page.locator("article, .members tbody tr")).to_have_count(32)
    for size in (PHONE, HUGE):
        page.set_viewport_size(in_pixels(size))
        assert fits_its_width(page), size
        picture(page, f"ring-{size[0]}{query.replace('?', '-')}", whole=False)
