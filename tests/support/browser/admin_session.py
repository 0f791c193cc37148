"""Signs a page in to the admin."""

from __future__ import annotations

from playwright.sync_api import Page, expect


def signed_in(page: Page) -> Page:
    page.goto("/admin/")
    page.get_by_label("Username").fill("operator")
    page.get_by_label("Password").fill("right")
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    return page
