"""With thousands of services, hundreds of labels and ten thousand values, the page is as compact and fast as with a
few.
"""

import json

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.explore_page import CHECKOUT, CPU, explore, has_state, loaded
from tests.support.browser.pages import in_pixels
from tests.support.browser.screens import PHONE, WIDE, answer_with, picture

pytestmark = pytest.mark.release

SERVICES = 2000
LABELS = 500
VALUES = 10_000


def series(page: Page, pattern: str, listed: list[dict[str, str]]) -> None:
    """Respond to one of the two series requests, selected by ``pattern``."""
    sources = {"asked": [], "missing": [], "complete": True}
    answer_with(page, pattern, 200, json.dumps({"series": listed, "sources": sources}))


def test_only_visible_services_are_rendered_and_a_phone_offers_all_in_a_select(page: Page) -> None:
    names = [f"service-{number:04d}" for number in range(SERVICES)]
    series(page, "**/api/v1/series?*labels=*", [{"service_name": name, "__profile_type__": CPU} for name in names])
    explore(page, query=CHECKOUT, type=CPU)
    rows = page.locator("#services [role=row]")
    expect(page.locator("#services")).to_have_attribute("aria-rowcount", str(SERVICES + 1))
    assert rows.count() < 60
    assert page.locator("#services").evaluate("list => list.clientHeight") <= WIDE[1]
    page.locator("#services").focus()
    page.keyboard.press("End")
    last = rows.filter(has_text="service-1999")
    expect(page.locator("#services")).to_have_attribute("aria-activedescendant", last.get_attribute("id") or "")
    expect(last).to_be_in_viewport(ratio=0.9)
    assert rows.count() < 60
    page.set_viewport_size(in_pixels(PHONE))
    page.get_by_label("Service", exact=True).select_option(label="service-1999")
    has_state(page, query='{service_name="service-1999"}')


def test_many_labels_do_not_push_the_timeline_out_of_the_viewport(page: Page) -> None:
    labels = {f"label_{number:03d}": "x" for number in range(LABELS)}
    series(page, "**/api/v1/series?*profile_type=*", [labels])
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.locator("#labels .label")).to_have_count(LABELS)
    expect(page.locator("#timeline")).to_be_in_viewport()
    last = page.locator("#labels .label").last
    last.focus()
    expect(last).to_be_in_viewport()
    picture(page, "explore-many-labels")


def test_any_of_ten_thousand_values_is_found_by_typing(page: Page) -> None:
    series(page, "**/api/v1/series?*profile_type=*", [{"pod": f"pod-{number:05d}"} for number in range(VALUES)])
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#labels .label", has_text="pod").click()
    panel = page.locator(".menu")
    expect(panel.locator("li").last).to_contain_text(f"{VALUES - 200} more")
    page.keyboard.type("09999")
    panel.get_by_role("button", name="Include pod pod-09999").click()
    expect(page.locator("#query-text")).to_have_value('{service_name="checkout", pod="pod-09999"}')
    loaded(page)


def test_labels_are_listed_one_by_one_if_there_are_too_many_series(page: Page) -> None:
    sources = {"asked": [], "missing": [], "complete": True}
    truncated = {"series": [], "names": ["a", "b"], "is_truncated": True, "sources": sources}
    for pattern in ("**/api/v1/series?*profile_type=*limit=10000*", "**/api/v1/labels/region/values?*limit=10000*"):
        answer_with(page, pattern, 200, json.dumps(truncated))
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.locator("#labels .label", has_text="service_name")).to_have_text("service_name 1")
    page.locator("#labels .label", has_text="region 2+").click()
    expect(page.locator(".menu")).to_contain_text("Not all values are listed")
    expect(page.locator(".menu")).not_to_contain_text("series")


def test_the_limits_page_names_a_label_with_many_values_and_its_sender(page: Page) -> None:
    row = {"label": "<b>id", "service_name": "shop", "senders": ["pyroscope-go 1.2.3"], "min_values": 88_000}
    answer_with(page, "**/api/v1/limits/labels?*", 200, json.dumps({"labels": [row], "advice": "Remove it."}))
    page.goto("/limits")
    expect(page.locator("#cardinalities tbody tr > *")).to_have_text(
        ["<b>id", "shop", "pyroscope-go 1.2.3", "at least 88,000"]
    )


def test_near_the_series_limit_the_limits_page_names_the_largest_services(page: Page) -> None:
    document = page.request.get("/api/v1/limits").json()
    (limit,) = [row for row in document["limits"] if row["name"] == "max_global_series_per_tenant"]
    document["largest_services"] = [
        {"service_name": "<b>mailer", "series": 99_000, "label": "request_id"},
        {"service_name": "checkout", "series": 1_500, "label": None},
    ]
    for used, is_listed in ((1_000, False), (100_500, True)):
        limit["used"] = used
        answer_with(page, "**/api/v1/limits", 200, json.dumps(document))
        page.goto("/limits")
        expect(page.locator("#largest-services tbody tr > *")).to_have_text(
            ["<b>mailer", "request_id", "99,000", "checkout", "—", "1,500"]
        )
        expect(page.locator("#largest")).to_be_visible(visible=is_listed)
