"""Checks the status indicator in the page header."""

from __future__ import annotations

import re

from playwright.sync_api import Page, expect


def has_status(page: Page, *states: str) -> None:
    """Expect the page header to show one of these states (see showStatus in static/phlare/lib/notices.js)."""
    pattern = re.compile(f"^({'|'.join(states)})$")
    expect(page.locator("#status")).to_have_attribute("data-state", pattern)
