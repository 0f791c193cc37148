"""Every page in both themes, on a phone and on a wall: nothing serious for axe, no sideways scroll, pictures kept."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, ViewportSize

from tests.browser.conftest import HUGE, PHONE, WIDE, OpenPage, fits_its_width, in_pixels, picture
from tests.support.browser.axe import COLOURS, in_light_colours, violations
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

PAGES = [
    "",
    "explore",
    "overview",
    "libraries",
    "alerts",
    "diff",
    "upload",
    "ring",
    "inbox",
    "start",
    "status",
    "limits",
    "api/docs",
    "accounts/login/",
]
#: Pages that use all of a wall of 4K.
FILLED = {"explore", "status"}
#: 1280 pixels at 400 %, where WCAG asks for one column (success criterion 1.4.10).
FOUR_TIMES: ViewportSize = {"width": 320, "height": 256}


@pytest.fixture(scope="module", autouse=True)
def _trouble(cluster: Cluster) -> None:
    """Something to show where trouble is shown."""
    answer = cluster.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=broken", b"no profile")
    assert answer[0] == 400


def settled(page: Page, path: str) -> None:
    """Open a page and wait until it has asked for what it shows."""
    page.goto(f"/{path}")
    if page.locator("#status").count() and path != "upload":  # which has no status before there is a file
        has_status(page, "loaded", "live")


@pytest.mark.parametrize("path", PAGES)
def test_it_fits_every_screen_and_nothing_is_serious_for_axe_in_either_theme(open_page: OpenPage, path: str) -> None:
    name = path.replace("/", "-").strip("-") or "today"
    page = open_page(theme="dark", size=PHONE)
    settled(page, path)
    picture(page, f"{name}-phone", whole=False)
    assert fits_its_width(page)
    page.set_viewport_size(FOUR_TIMES)
    assert fits_its_width(page)
    page.set_viewport_size(in_pixels(WIDE))
    picture(page, f"{name}-dark")
    assert violations(page) == []
    in_light_colours(page)
    picture(page, f"{name}-light")
    assert violations(page, COLOURS) == []
    if path in FILLED:
        page.set_viewport_size(in_pixels(HUGE))
        main = page.locator("main").bounding_box()
        assert main is not None
        assert main["width"] > 3800
