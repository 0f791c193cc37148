"""A pool of browser pages. Navigating an existing page costs a third as much as opening a new page."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Browser, Page, ViewportSize, expect

from tests.support.waiting import HANG_SECONDS

_HANG_MS = HANG_SECONDS * 1000
expect.set_options(timeout=_HANG_MS)


def in_pixels(size: tuple[int, int]) -> ViewportSize:
    """Return a viewport size in the browser's format."""
    return {"width": size[0], "height": size[1]}


@dataclass
class TrackedPage:
    """A page, and the errors and external requests that it has made."""

    page: Page
    address: str
    complaints: list[str] = field(default_factory=list)
    strangers: list[str] = field(default_factory=list)
    #: Errors that the test expects, such as the browser's console message for a 503 response.
    expected: tuple[str, ...] = ()
    is_own: bool = False

    def __post_init__(self) -> None:
        self.page.set_default_timeout(_HANG_MS)
        self.page.on("console", lambda one: self.complaints.append(one.text) if one.type == "error" else None)
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("request", lambda one: self._look_at(one.url))

    def forget(self) -> None:
        """Navigate to an empty page of the same origin, even if the server is down, and clear the browser's storage."""
        self.page.unroute_all(behavior="ignoreErrors")
        self.page.route("**", lambda route: route.fulfill(body="", content_type="text/html"))
        self.page.goto(self.address)
        self.page.evaluate("localStorage.clear(); sessionStorage.clear()")
        self.page.unroute_all()
        self.page.context.clear_cookies()
        self.page.context.clear_permissions()
        self.page.mouse.move(0, 0)

    def verdict(self) -> None:
        """Fail on unexpected errors and on requests to other origins, then reset the records."""
        unexpected = [one for one in self.complaints if not any(text in one for text in self.expected)]
        strangers = self.strangers[:]
        self.complaints.clear()
        self.strangers.clear()
        assert unexpected == [], unexpected
        assert strangers == []

    def _look_at(self, url: str) -> None:
        parts = urlsplit(url)
        if parts.scheme not in ("data", "blob") and f"{parts.scheme}://{parts.netloc}" != self.address:
            self.strangers.append(url)


class PagePool:
    """A pool of pages, each with its own cookies. Tests acquire pages, which are released after each test."""

    def __init__(self, browser: Browser) -> None:
        self._browser = browser
        #: URLs of servers that many tests share. Pages of other servers are closed after their test, as those servers
        #: stop.
        self.shared: set[str] = set()
        self._given: list[TrackedPage] = []
        self._pages: list[TrackedPage] = []

    def open(
        self, address: str, size: tuple[int, int], expected: tuple[str, ...] = (), is_own: bool = False, **media: Any
    ) -> Page:
        """Return a page for a server, with this window size. ``media`` is passed to ``Page.emulate_media``.

        Set ``is_own`` if the test changes the page permanently, with a fake clock, an init script or a slow network.
        """
        is_own = is_own or address not in self.shared
        one = None if is_own else next((one for one in self._pages if one.address == address), None)
        if one is None:
            one = TrackedPage(self._browser.new_page(base_url=address), address, is_own=is_own)
        else:
            self._pages.remove(one)
        self._given.append(one)
        one.expected = expected
        one.page.set_viewport_size(in_pixels(size))
        one.page.emulate_media(
            **{"media": "null", "color_scheme": "null", "reduced_motion": "null", "forced_colors": "null", **media}
        )
        return one.page

    def take_back(self) -> None:
        """Release a test's pages. Fails if a page had unexpected errors or requests."""
        given, self._given = self._given, []
        for one in given:
            if one.is_own:
                one.page.close()
            else:
                one.forget()
                self._pages.append(one)
        for one in given:
            one.verdict()
