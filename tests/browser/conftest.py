"""Fixtures of the browser tests: one cluster with the demo's profiles, one Chromium, and checked pages.

The tests use the system's Chromium (``PHLARE_CHROMIUM``, or found by name) and are skipped without one. A console error
or a request to another host fails the test. With ``PICTURES=1``, as in ``make pictures``, screenshots are saved in
``build/pictures``.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, FloatRect, Page, Route, expect, sync_playwright

from tests.support.browser.pages import PATIENCE_MS, PagePool, in_pixels
from tests.support.browser.shared_cluster import SharedCluster
from tests.support.cluster.cluster import Cluster

#: Prefer Debian's headless shell, which needs a quarter of the CPU time per page.
_BUILDS = ("chromium-headless-shell", "chromium", "chromium-browser")
CHROMIUM = os.environ.get("PHLARE_CHROMIUM") or next(filter(None, map(shutil.which, _BUILDS)), None)
PICTURES = Path(__file__).resolve().parents[2] / "build" / "pictures"
WIDE, PHONE, HUGE = (1400, 900), (360, 740), (3840, 2160)
expect.set_options(timeout=PATIENCE_MS)
_QUIET = (
    "--no-sandbox",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark everything in this folder."""
    for item in items:
        if item.nodeid.startswith("tests/browser/"):
            item.add_marker(pytest.mark.browser)
            item.add_marker(pytest.mark.timeout(600))


@pytest.fixture(scope="session", autouse=True)
def one_cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> SharedCluster:
    """Shares one cluster between pytest-xdist workers. The worker that started it waits until all others
    have finished.
    """
    folder = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        folder = folder.parent
    own_metrics = {"PHLARE_OWN_METRICS_TENANT": "anonymous"}
    made = SharedCluster(folder / "browser", lambda data_dir: Cluster(data_dir, environment=own_metrics))
    request.config.add_cleanup(made.leave)
    return made


@pytest.fixture(scope="session")
def cluster(one_cluster: SharedCluster, kept_pages: PagePool) -> Cluster:
    """A cluster with an hour of the demo's profiles, during which a release starts. Many tests use it concurrently."""

    def start(made: Cluster) -> None:
        made.start()
        made.wait_until_whole(3)
        interval = 30 if "PICTURES" in os.environ else 60  # in pictures, every bar of the timeline has data
        made.manage("demo", f"--url=http://127.0.0.1:{made.port}", f"--interval={interval}")

    shared = one_cluster.get(start)
    kept_pages.shared.add(f"http://127.0.0.1:{shared.port}")
    return shared


@pytest.fixture(scope="session")
def harmed_cluster(tmp_path_factory: pytest.TempPathFactory, kept_pages: PagePool) -> Iterator[Cluster]:
    """A cluster for tests that suspend and kill its processes. They run in sequence, and each restores the cluster."""
    # Short enough to detect a suspended ingester soon, and long enough for a busy machine.
    beats = {"PHLARE_RING_HEARTBEAT_PERIOD_SECONDS": "1s", "PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS": "12s"}
    made = Cluster(tmp_path_factory.mktemp("harmed") / "data", environment=beats)
    made.start()
    try:
        made.wait_until_whole(3)
        made.manage("demo", f"--url=http://127.0.0.1:{made.port}", "--hours=0.1")
        yield made
    finally:
        made.kill_everything()


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    """Headless Chromium without background network traffic."""
    if CHROMIUM is None:
        pytest.skip("no Chromium on this machine; install it or set PHLARE_CHROMIUM")
    with sync_playwright() as playwright:
        started = playwright.chromium.launch(executable_path=CHROMIUM, args=list(_QUIET))
        yield started
        started.close()


@pytest.fixture(scope="session")
def kept_pages(browser: Browser) -> PagePool:
    """The page pool of all tests."""
    return PagePool(browser)


#: Makes a page: ``open_page(theme="light", size=PHONE, expected=("503",))``.
OpenPage = Callable[..., Page]


@pytest.fixture
def open_page(kept_pages: PagePool, cluster: Cluster) -> Iterator[OpenPage]:
    """Open pages with a theme and size. Each page is checked when the test ends."""

    def make(
        theme: str = "dark", size: tuple[int, int] = WIDE, expected: tuple[str, ...] = (), port: int = 0, **more: Any
    ) -> Page:
        return kept_pages.open(f"http://127.0.0.1:{port or cluster.port}", size, expected, color_scheme=theme, **more)

    yield make
    kept_pages.take_back()


@pytest.fixture
def page(open_page: OpenPage) -> Page:
    """A dark page of the usual size."""
    return open_page()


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
