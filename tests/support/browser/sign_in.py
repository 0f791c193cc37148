"""Signs a page in with a user's name and password."""

from __future__ import annotations

from playwright.sync_api import Page, expect

from tests.support.browser import controls


def sign_in(page: Page, name: str, path: str) -> None:
    page.goto(path)
    expect(page.get_by_role("heading", name=controls.SIGN_IN)).to_be_visible()
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill("right")
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name=controls.SIGN_OUT)).to_be_visible()
