"""Checks the layout of the pages for metrics and alerts."""

from __future__ import annotations

from playwright.sync_api import Page

from tests.support.browser.axe import violations
from tests.support.browser.screens import fits_its_width, picture, screens


def check_layout(page: Page, name: str) -> None:
    for screen in screens(page):
        picture(page, f"{name}-{screen}")
        assert fits_its_width(page)
    assert violations(page) == []
