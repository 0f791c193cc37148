"""Pages that go from test to test: to open another address in one costs a third of a new page."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Browser, Page, ViewportSize

#: How long a page is given for what a test waits for: a busy machine may need it, and what is there costs no time.
PATIENCE_MS = 60_000


def in_pixels(size: tuple[int, int]) -> ViewportSize:
    """Return a width and a height as the browser takes them."""
    return {"width": size[0], "height": size[1]}


@dataclass
class TrackedPage:
    """A page and what it did that it should not."""

    page: Page
    address: str
    complaints: list[str] = field(default_factory=list)
    strangers: list[str] = field(default_factory=list)
    #: Texts of complaints that the test is about, such as the browser's line on an answer of 503.
    expected: tuple[str, ...] = ()
    is_own: bool = False

    def __post_init__(self) -> None:
        self.page.set_default_timeout(PATIENCE_MS)
        self.page.on("console", lambda one: self.complaints.append(one.text) if one.type == "error" else None)
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("request", lambda one: self._look_at(one.url))

    def forget(self) -> None:
        """Leave for an empty page of the same server, whether that runs or not, with nothing that a browser keeps."""
        self.page.unroute_all(behavior="ignoreErrors")
        self.page.route("**", lambda route: route.fulfill(body="", content_type="text/html"))
        self.page.goto(self.address)
        self.page.evaluate("localStorage.clear(); sessionStorage.clear()")
        self.page.unroute_all()
        self.page.context.clear_cookies()
        self.page.context.clear_permissions()
        self.page.mouse.move(0, 0)

    def verdict(self) -> None:
        """Fail for complaints that were not expected and for requests to anybody else, and begin anew."""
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
    """Gives a test as many pages as it wants, each with cookies of its own, and takes them back."""

    def __init__(self, browser: Browser) -> None:
        self._browser = browser
        #: Addresses of servers that many tests share. The pages of any other end with their test, as it does soon.
        self.shared: set[str] = set()
        self._given: list[TrackedPage] = []
        self._kept: list[TrackedPage] = []

    def open(
        self, address: str, size: tuple[int, int], expected: tuple[str, ...] = (), is_own: bool = False, **media: Any
    ) -> Page:
        """Return a page for a server, in a window of this size. ``media`` is what ``Page.emulate_media`` takes.

        One that a test changes beyond its visit has to be ``is_own``: by a clock, an initial script, a slow network.
        """
        is_own = is_own or address not in self.shared
        one = None if is_own else next((one for one in self._kept if one.address == address), None)
        if one is None:
            one = TrackedPage(self._browser.new_page(base_url=address), address, is_own=is_own)
        else:
            self._kept.remove(one)
        self._given.append(one)
        one.expected = expected
        one.page.set_viewport_size(in_pixels(size))
        one.page.emulate_media(
            **{"media": "null", "color_scheme": "null", "reduced_motion": "null", "forced_colors": "null", **media}
        )
        return one.page

    def take_back(self) -> None:
        """End the visits of a test; fails if a page did what it should not."""
        given, self._given = self._given, []
        for one in given:
            if one.is_own:
                one.page.close()
            else:
                one.forget()
                self._kept.append(one)
        for one in given:
            one.verdict()
