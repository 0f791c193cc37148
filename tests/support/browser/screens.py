"""The browser's location, screen sizes, screenshots and checks of a page's layout."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

from playwright.sync_api import FloatRect, Page, Route

from tests.support.browser.pages import in_pixels

#: Prefer Debian's headless shell, which needs a quarter of the CPU time per page.
_BUILDS = ("chromium-headless-shell", "chromium", "chromium-browser")
CHROMIUM = os.environ.get("PHLARE_CHROMIUM") or next(filter(None, map(shutil.which, _BUILDS)), None)
PICTURES = Path(__file__).resolve().parents[3] / "build" / "pictures"
WIDE, PHONE, HUGE = (1400, 900), (360, 740), (3840, 2160)

#: Makes a page: ``open_page(theme="light", size=PHONE, expected=("503",))``.
OpenPage = Callable[..., Page]


def picture(page: Page, name: str, *, whole: bool = True, clip: FloatRect | None = None) -> None:
    """Save a screenshot as ``build/pictures/<name>.png`` if ``PICTURES`` is set."""
    if "PICTURES" not in os.environ:
        return
    PICTURES.mkdir(parents=True, exist_ok=True)
    page.screenshot(path=PICTURES / f"{name}.png", full_page=whole, clip=clip)


def screens(page: Page) -> Iterator[str]:
    """Show a page at phone and desktop size in both themes, and yield a name for each combination."""
    for size, theme in product((PHONE, WIDE), ("light", "dark")):
        page.set_viewport_size(in_pixels(size))
        page.emulate_media(color_scheme=theme)
        yield f"{theme}-{size[0]}"


def fits_its_width(page: Page) -> bool:
    """Return whether the page has no horizontal scrolling."""
    return bool(page.evaluate("document.documentElement.scrollWidth <= document.documentElement.clientWidth"))


def answer_with(page: Page, path: str, status: int, body: str) -> None:
    """Intercept a page's requests that match a path glob, and respond in place of the server."""

    def fulfil(route: Route) -> None:
        headers = {"X-Request-ID": "feedc0de", "Content-Type": "application/json"}
        route.fulfill(status=status, body=body, headers=headers)

    page.route(path, fulfil)
