"""A real FastAPI service with a bad release. From the home page, two clicks lead to the cause of each problem.

Lines are checked by position, because the uploader omits source text if a busy machine delays reading it.
"""

import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.explore_page import has_state, loaded
from tests.support.browser.library_service import position, serve
from tests.support.browser.screens import OpenPage, picture
from tests.support.browser.service_pages import check_layout, follow, open_row, seconds
from tests.support.cluster.cluster import Cluster
from tests.support.site.page_text import figures
from tests.support.waiting import wait_for

SECONDS = 15
SERVICE = "/service?service=library"


class Library(NamedTuple):
    """A server with the profiles of both releases, and the responses that the client got from the second."""

    cluster: Cluster
    responses: Counter[tuple[str, int]]


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Library]:
    folder = tmp_path_factory.mktemp("library")
    cluster = Cluster(folder / "data", arguments=("--ingesters=1", "--zones=1"))
    cluster.start()
    try:
        url = f"http://127.0.0.1:{cluster.port}"
        serve(url, folder, "1.4.0", SECONDS)
        responses = serve(url, folder, "1.5.0", SECONDS)

        def stored() -> str:
            return figures(cluster.request("GET", f"{SERVICE}&tab=releases")[1].decode(), "1.5.0")["calls"]

        wait_for(lambda: stored() == f"{responses.total():,}", "every request is counted")
        yield Library(cluster, responses)
    finally:
        cluster.kill_everything()


@pytest.fixture
def service(open_page: OpenPage, library: Library) -> Page:
    """The service's page, after the first click."""
    page = open_page(port=library.cluster.port)
    page.goto("/")
    follow(page, "library")
    return page


def test_the_slow_endpoint_opens_at_its_line_and_its_rows_add_up(service: Page) -> None:
    expect(service.locator("#endpoints .worse", has_text="+25 queries")).to_be_visible()
    check_layout(service, "endpoints")
    follow(service, "GET /books/{book_id}")
    row = open_row(service)
    expect(row.locator("summary")).to_contain_text(position("time.sleep(0.3)"))
    mean = seconds(service.locator("[data-figure=mean]").inner_text())
    assert 0.2 < seconds(row.locator(".line-value").inner_text()) <= mean
    assert 0 < seconds(row.locator(".line-before").inner_text()) < 0.2
    assert sum(map(seconds, service.locator(".line-value").all_inner_texts())) == pytest.approx(mean, rel=0.01)


@pytest.mark.release
def test_an_n_plus_one_shows_its_statement(service: Page) -> None:
    follow(service, "GET /books")
    expect(open_row(service).locator("summary")).to_contain_text(position("book.author.name"))
    expect(open_row(service).locator(".badge")).to_have_text("N+1: 25 queries")
    expect(open_row(service).locator(".statement")).to_contain_text("FROM author WHERE author.id = ?")
    check_layout(service, "endpoint")


@pytest.mark.release
def test_the_slowest_calls_show_what_they_did(service: Page) -> None:
    service.get_by_role("row", name="/search").get_by_title("What the slowest 1 % did").click()
    expect(open_row(service).locator("summary")).to_contain_text(position("time.sleep(1.5)"))
    assert seconds(open_row(service).locator(".line-value").inner_text()) > 1
    picture(service, "slowest")


def test_failures_show_their_exception_line_and_exact_count(service: Page, library: Library) -> None:
    service.get_by_role("row", name="/loans").get_by_title("Where these calls failed").click()
    failed = library.responses["/loans?member={}", 500]
    expect(open_row(service)).to_contain_text(f"KeyError not seen in 1.4.0 {position('FINES[')} in lend {failed} calls")
    expect(service.locator("#breakdown")).to_contain_text(position("time.sleep(0.03)"))
    check_layout(service, "failures")


@pytest.mark.release
def test_the_releases_tab_lists_what_got_worse_and_links_to_the_line(service: Page) -> None:
    follow(service, "Releases")
    expect(service.locator("#verdict-title")).to_have_text("1.5.0 against 1.4.0 worse")
    worse = service.locator(".changes .worse")
    expect(worse.filter(has_text="POST /loans")).to_contain_text("KeyError")
    check_layout(service, "releases")
    worse.get_by_role("link", name="26 queries").click()
    expect(open_row(service).locator("summary")).to_contain_text(position("book.author.name"))


@pytest.mark.release
def test_the_memory_tab_opens_at_the_line_that_grows(service: Page) -> None:
    follow(service, "Memory")
    expect(open_row(service).locator("summary")).to_contain_text(position("COVERS.append"))
    expect(open_row(service).locator(".line-change")).to_have_text(re.compile(r"\+[\d.]+ MiB"))
    check_layout(service, "memory")


def test_the_first_flame_graph_has_only_own_code_until_the_switch_is_used(service: Page) -> None:
    service.goto("/explore")
    loaded(service)
    has_state(service, code="own")
    service.get_by_label("Search functions").fill("list_books|Session")
    expect(service.locator("#functions")).to_contain_text("list_books")
    expect(service.locator("#functions")).not_to_contain_text("Session.")
    service.get_by_role("button", name="Everything").click()
    expect(service.locator("#functions")).to_contain_text("Session.")
