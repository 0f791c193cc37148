"""A server of the flame graph test page, and a page that must not log errors or contact other hosts."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page

from tests.support.browser.flame.stage import serving
from tests.support.browser.pages import PagePool


@pytest.fixture(scope="package")
def address(kept_pages: PagePool) -> Iterator[str]:
    with serving() as started:
        kept_pages.shared.add(started)
        yield started


@pytest.fixture
def page(kept_pages: PagePool, address: str) -> Iterator[Page]:
    """A page with reduced motion, so that a zoom completes immediately."""
    opened = kept_pages.open(address, (1200, 900), reduced_motion="reduce")
    opened.goto(address)
    opened.wait_for_function("window.stage")
    yield opened
    kept_pages.take_back()
