"""Fixtures of the browser tests: one cluster with the demo's profiles, one Chromium, and checked pages.

The tests use the system's Chromium (``PHLARE_CHROMIUM``, or found by name) and are skipped without one. A console error
or a request to another host fails the test. With ``PICTURES=1``, as in ``make pictures``, screenshots are saved in
``build/pictures``.
"""

import os
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, sync_playwright

from tests.support.browser.pages import PagePool
from tests.support.browser.screens import (
    CHROMIUM,
    WIDE,
    OpenPage,
)
from tests.support.browser.shared_cluster import SharedCluster
from tests.support.cluster.cluster import Cluster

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
