"""The function panel: source text with the cost of each line, callers and callees, history and other services."""

import hashlib
import json
import re
import time

import pytest
from playwright.sync_api import Page, expect

from phlareweb.agent import schemas
from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples
from tests.support.browser import controls
from tests.support.browser.axe import COLOURS, in_light_colours, violations
from tests.support.browser.explore_page import CHECKOUT, CPU, explore, loaded
from tests.support.browser.screens import PHONE, OpenPage, answer_with, fits_its_width, picture
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import push

pytestmark = pytest.mark.release

DAY_MS = 86_400_000
MARKUP = "<img src=x onerror=alert(1)><b>&amp;"


def history(shares: list[int]) -> str:
    """Return a response with one point per day, in percent, ending today."""
    today_ms = time.time_ns() // 1_000_000 // DAY_MS * DAY_MS
    start_ms = today_ms - (len(shares) - 1) * DAY_MS
    points = [
        {"timestamp_ms": start_ms + day * DAY_MS, "self_value": 0, "total_value": share, "whole": 100, "profiles": 9}
        for day, share in enumerate(shares)
    ]
    series = [{"labels": {}, "points": points}] if points else []
    span = {"from_ms": today_ms - 29 * DAY_MS, "until_ms": today_ms + DAY_MS, "step_ms": DAY_MS}
    return json.dumps({"unit": "nanoseconds", **span, "missing": [], "series": series})


def test_the_share_of_a_function_is_stated_and_charted(page: Page) -> None:
    answer_with(page, "**/api/v1/history?**", 200, history([2] * 20 + [44] * 5))
    with page.expect_request("**/api/v1/history?**") as requested:
        explore(page, query=CHECKOUT, type=CPU, fn="show_cart")
    assert "function=show_cart" in requested.value.url
    caption = page.locator("#history figcaption")
    expect(caption).to_have_text(re.compile(r"30 days.*\b2\.0 %.*\b44\.0 %"))
    picture(page, "explore-function-history", whole=False)
    chart = page.locator("#history canvas")
    box = chart.bounding_box()
    assert box is not None
    chart.hover(position={"x": box["width"] * 0.9, "y": box["height"] / 2})
    expect(caption).to_have_text(re.compile(r"30 days[^%]*\b44\.0 %[^%]*$"))


def test_the_history_lists_the_releases_that_changed_the_share_and_other_services(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    answer_with(page, "**/api/v1/history?**", 200, history([2, 44]))
    releases = json.loads(history([2, 44]))
    [both] = releases["series"]
    releases["series"] = [
        {"labels": {"version": version}, "points": [point]}
        for version, point in zip(("1.4.0", "1.5.0"), both["points"], strict=True)
    ]
    answer_with(page, "**/api/v1/history?*group_by=version*", 200, json.dumps(releases))
    explore(page, query=CHECKOUT, type=CPU, fn="show_cart")
    expect(page.locator("#function-releases tbody tr").first).to_have_text(
        re.compile(r"1\.5\.0.*44\.0 %.*\+42\.0 points")
    )
    last_ms = int(time.time()) // 3600 * 3_600_000
    occurrence = {
        "function": "show_cart", "labels": {"service_name": "billing", "version": "2<b>"}, "profile_types": [CPU],
        "from_ms": last_ms - DAY_MS, "until_ms": last_ms, "profiles": 7,
    }  # fmt: skip
    answer_with(page, "**/api/v1/occurrences?**", 200, json.dumps({"missing": [], "occurrences": [occurrence]}))
    page.get_by_role("button", name=controls.WHERE_ELSE).click()
    link = page.locator("#where").get_by_role("link", name="billing 2<b>")
    expect(link).to_have_attribute("href", re.compile(rf"service_name.*billing.*&until={last_ms}&.*fn=show_cart"))
    assert fits_its_width(page)
    assert violations(page) == []
    in_light_colours(page)
    assert violations(page, COLOURS) == []


def test_a_retry_reloads_the_history_but_a_refresh_does_not(open_page: OpenPage) -> None:
    page = open_page(expected=("500",))
    requested: list[str] = []
    page.on(
        "request",
        lambda one: requested.append(one.url) if re.search(r"/api/v1/history\?(?!.*group_by)", one.url) else None,
    )
    answer_with(page, "**/api/v1/history?**", 500, "{}")
    explore(page, query=CHECKOUT, type=CPU, fn="show_cart")
    expect(page.locator("#function-notices .notice.bad")).to_contain_text("history")
    answer_with(page, "**/api/v1/history?**", 200, history([2, 3]))
    page.get_by_role("button", name=controls.RETRY).click()
    expect(page.locator("#history figcaption")).to_contain_text("3.0 %")
    expect(page.locator("#function-notices")).to_be_empty()
    assert len(requested) == 2
    page.get_by_role("button", name=controls.REFRESH).click()
    loaded(page)
    expect(page.locator("#history figcaption")).to_be_visible()
    assert len(requested) == 2


def test_history_and_other_services_are_shown_before_the_first_compaction(page: Page) -> None:
    with page.expect_response("**/api/v1/history?**") as response_info:
        explore(page, query=CHECKOUT, type=CPU, fn="show_cart")
    assert response_info.value.json()["series"] == [], "profiles of the last hour have no roll-ups yet"
    expect(page.locator("#recent figcaption")).to_contain_text("Share in the selected range")
    expect(page.locator("#history figure")).to_be_hidden()
    page.get_by_role("button", name=controls.WHERE_ELSE).click()
    for release in ("1.4.0", "1.5.0"):
        expect(page.locator("#where").get_by_role("link", name=f"checkout {release}")).to_be_visible()
    expect(page.locator("#where")).not_to_contain_text("billing")


def test_a_click_on_a_frame_opens_its_function_with_all_callers(page: Page) -> None:
    now_ms = time.time_ns() // 10**6  # a relative range would lose profiles between the two visits
    state = {"query": CHECKOUT, "type": CPU, "from": str(now_ms - DAY_MS // 24), "until": str(now_ms)}
    explore(page, **state, view="flame", steps='[{"kind": "focus", "name": "place_order"}]')
    canvas, tooltip = page.locator("#flame canvas"), page.locator("#flame .flame-tooltip strong")
    for x in range(20, 1000, 40):  # move the pointer along the callees of place_order
        canvas.hover(position={"x": x, "y": 50})
        if tooltip.all_inner_texts() == ["show_cart"]:
            break
    canvas.click(position={"x": x, "y": 50})
    expect(page.locator("#function-name")).to_have_text("show_cart")
    expect(page.locator("#lines .hottest")).to_contain_text("return render_json(")
    heading = page.locator(".sandwich-heading").inner_text()
    callers = page.get_by_role("application", name="Callers of show_cart").get_attribute("aria-label") or ""
    assert " in 0 frames" not in callers

    page.get_by_role("button", name=controls.CLOSE_FUNCTION).click()
    page.locator("#flame").press("s")
    expect(page.get_by_role("application", name=callers, exact=True)).to_be_visible()

    explore(page, **state, fn="show_cart")  # without focus and zoom
    expect(page.locator(".sandwich-heading")).to_have_text(heading)
    expect(page.get_by_role("application", name=callers, exact=True)).to_be_visible()


def push_price(cluster: Cluster, labels: dict[str, str], text: str, values_ms: dict[int, int]) -> None:
    """Push a profile of the function ``price``, whose text starts at line 10, with a value per line."""
    frames = {line: ("price", f"/app/{MARKUP}.py", line) for line in values_ms}
    samples: Samples = {((frames[line],), ()): [value * 10**6, 1] for line, value in values_ms.items()}
    source = f"source:{hashlib.sha256(text.encode()).hexdigest()[:16]}:10\n{text}"
    start_ns = time.time_ns() - 60 * 10**9
    profile = ProcessProfile(schemas.CPU, start_ns, start_ns + 10**9, samples)
    assert push(cluster, encode_pprof(profile, dict.fromkeys(frames.values(), source)), labels) == 200


def test_each_version_of_the_source_has_its_own_costs_and_markup_is_escaped(page: Page, cluster: Cluster) -> None:
    service = {"service_name": f"shop-{time.time_ns()}", "service_repository": "https://github.com/acme/shop"}
    old, new = "def price():\n    return 1", f"def price():\n    note = '{MARKUP}'\n    return 2"
    push_price(cluster, {**service, "version": "1", "service_git_ref": "3f2a9c1"}, old, {11: 100})
    push_price(cluster, {**service, "version": MARKUP, "service_git_ref": "77b0e4d"}, new, {11: 300, 12: 600})
    explore(page, query=f'{{service_name="{service["service_name"]}"}}', type=CPU, fn="price")
    source = page.locator("#lines")
    expect(source.locator("summary")).to_have_text([f"/app/{MARKUP}.py · {total} ms" for total in (900, 100)])
    expect(source.locator("[open] tbody tr")).to_have_text(
        ["10def price():", f"11300 ms 30.0 %300 ms    note = '{MARKUP}'", "12600 ms 60.0 %600 ms    return 2"]
    )
    expect(source.get_by_role("link")).to_have_count(0)  # the lines come from two revisions
    source.get_by_label("Release").select_option(label=MARKUP)
    expect(source.locator("summary")).to_have_count(1)
    expect(source.get_by_role("link", name="Line 12")).to_have_attribute(
        "href", re.compile(r"^https://github\.com/acme/shop/blob/77b0e4d/[^<>]*\.py#L12$")
    )
    with page.expect_request(re.compile(r"/api/v1/function\?.*version")):  # the release stays selected
        page.get_by_role("button", name=controls.REFRESH).click()
    page.get_by_role("button", name=controls.WHERE_ELSE).click()
    expect(page.locator("#where").get_by_role("link", name=f"{service['service_name']} {MARKUP}")).to_be_visible()
    expect(page.locator("#function-panel :is(img, b)")).to_have_count(0)
    assert violations(page) == []


def test_lines_without_source_code_explain_how_to_link_a_repository(page: Page) -> None:
    explore(page, query='{service_name="billing"}', type=CPU, fn="Billing.packInvoice")
    expect(page.locator("#lines tbody tr").first).to_be_visible()
    expect(page.locator("#lines")).to_contain_text("To link these lines to a repository, send the labels")
