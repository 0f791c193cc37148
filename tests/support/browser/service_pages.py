"""Follows links, reads rows and checks the layout of a service's pages."""

from __future__ import annotations

from playwright.sync_api import Locator, Page

from phlareweb.common.text.units import parse_stored_duration
from tests.support.browser.axe import violations
from tests.support.browser.screens import fits_its_width, picture, screens


def follow(page: Page, link: str) -> None:
    with page.expect_navigation():
        page.get_by_role("link", name=link, exact=True).click()


def open_row(page: Page) -> Locator:
    return page.locator(".line-table details[open]").first


def seconds(text: str) -> float:
    size = parse_stored_duration(text.lstrip("~\N{MINUS SIGN}").replace("\N{EN DASH}", "0"))
    assert size is not None, text
    return -size if text.startswith("\N{MINUS SIGN}") else size


def check_layout(page: Page, name: str) -> None:
    for screen in screens(page):
        assert fits_its_width(page)
        if screen in ("light-360", "dark-1400"):
            assert violations(page) == []
        picture(page, f"{name}-{screen}")
