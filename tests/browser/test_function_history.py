"""The sandwich view shows a function's lines, and its share of its service by day and by release."""

from __future__ import annotations

import json
import re
import time

from playwright.sync_api import Page, expect

from tests.browser.conftest import PHONE, OpenPage, answer_with, fits_its_width, picture
from tests.support.browser import controls
from tests.support.browser.axe import COLOURS, in_light_colours, violations
from tests.support.browser.explore_page import CHECKOUT, CPU, explore, loaded

DAY_MS = 86_400_000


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
        explore(page, query=CHECKOUT, type=CPU, view="sandwich", fn="show_cart")
    assert "function=show_cart" in requested.value.url
    caption = page.locator("#history figcaption")
    expect(caption).to_have_text(re.compile(r"show_cart.*\b2\.0 %.*\b44\.0 %"))
    picture(page, "explore-function-history")
    chart = page.locator("#history canvas")
    box = chart.bounding_box()
    assert box is not None
    chart.hover(position={"x": box["width"] * 0.9, "y": box["height"] / 2})
    expect(caption).to_have_text(re.compile(r"show_cart[^%]*\b44\.0 %[^%]*$"))


def test_lines_link_to_the_repository_and_releases_show_when_the_share_changed(open_page: OpenPage) -> None:
    page = open_page(size=PHONE)
    url = "https://github.com/acme/shop/blob/3f2a9c1/cart.py#L14"
    line = {"file": "/srv/shop/cart.py", "line": 14, "self_value": 10, "total_value": 44, "url": url}
    function = {"unit": "nanoseconds", "total_value": 44, "whole": 100, "revision": "3f2a9c1", "lines": [line]}
    answer_with(
        page, "**/api/v1/function?**", 200, json.dumps({**function, "sources": {"missing": [], "complete": True}})
    )
    answer_with(page, "**/api/v1/history?**", 200, history([2, 44]))
    releases = json.loads(history([2, 44]))
    [both] = releases["series"]
    releases["series"] = [
        {"labels": {"version": version}, "points": [point]}
        for version, point in zip(("1.4.0", "1.5.0"), both["points"], strict=True)
    ]
    answer_with(page, "**/api/v1/history?*group_by=version*", 200, json.dumps(releases))
    explore(page, query=CHECKOUT, type=CPU, view="sandwich", fn="show_cart")
    lines = page.locator("#lines table")
    expect(lines).to_contain_text("Source lines at 3f2a9c1")
    expect(lines.get_by_role("link", name="Line 14")).to_have_attribute("href", url)
    expect(page.locator("#function-releases tbody tr").first).to_have_text(
        re.compile(r"1\.5\.0.*44\.0 %.*\+42\.0 points")
    )
    last_ms = int(time.time()) // 3600 * 3_600_000
    occurrence = {
        "function": "show_cart", "labels": {"service_name": "billing", "version": "2<b>"}, "profile_types": [CPU],
        "from_ms": last_ms - DAY_MS, "until_ms": last_ms, "profiles": 7,
    }  # fmt: skip
    answer_with(page, "**/api/v1/occurrences?**", 200, json.dumps({"missing": [], "occurrences": [occurrence]}))
    page.get_by_role("button", name="Where else does it run?").click()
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
    explore(page, query=CHECKOUT, type=CPU, view="sandwich", fn="show_cart")
    expect(page.locator("#notices .notice.bad")).to_contain_text("history")
    answer_with(page, "**/api/v1/history?**", 200, history([2, 3]))
    page.get_by_role("button", name=controls.RETRY).click()
    expect(page.locator("#history figcaption")).to_contain_text("3.0 %")
    expect(page.locator("#notices")).to_be_empty()
    assert len(requested) == 2
    page.get_by_role("button", name=controls.REFRESH).click()
    loaded(page)
    expect(page.locator("#history figcaption")).to_be_visible()
    assert len(requested) == 2


def test_no_history_is_shown_before_anything_is_stored(page: Page) -> None:
    with page.expect_response("**/api/v1/history?**") as response_info:
        explore(page, query=CHECKOUT, type=CPU, view="sandwich", fn="show_cart")
    assert response_info.value.status == 200
    assert response_info.value.json()["series"] == [], "profiles of the last hour are not summed up yet"
    expect(page.locator("#history figure")).to_be_hidden()
    expect(page.locator(".sandwich-heading")).to_contain_text("show_cart")
