"""The diff, upload and inbox pages have no serious axe violation in either theme. ``test_page_layout.py`` covers their
initial states, and this file covers the others.
"""

import re
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import controls
from tests.support.browser.axe import COLOURS, in_light_colours, violations
from tests.support.browser.diff_ranges import EMPTY_RANGES
from tests.support.browser.screens import OpenPage, answer_with
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.release

UNAVAILABLE = '{"message": "No ingester answers.", "reason": "ingester_unavailable"}'
LOADED = re.compile("^loaded")
STACKS = {
    "one.folded": "main;work 30\nmain;rest 5\n",
    "two.folded": "main;work 20\nmain;new 9\n",
    "bad.folded": "a x\n",
}


@pytest.fixture
def files(tmp_path: Path) -> dict[str, Path]:
    for name, text in STACKS.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    return {name: tmp_path / name for name in STACKS}


@pytest.fixture(scope="module", autouse=True)
def _reject_a_push(cluster: Cluster) -> None:
    """A rejected push, so that pages have a problem to show."""
    body = cluster.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=broken", b"no profile")
    assert body[0] == 400


def diff(page: Page, **state: str) -> None:
    page.goto(f"/diff?{urlencode(state)}")
    has_status(page, "loaded")


def diff_as_a_table(page: Page, _files: dict[str, Path]) -> None:
    """The table loads after the graph, and is dimmed until then."""
    diff(page, view="table")
    expect(page.locator("#view tbody tr").first).to_be_visible()
    expect(page.locator("[aria-busy=true]")).to_have_count(0)


def diff_with_one_side(page: Page, _files: dict[str, Path]) -> None:
    diff(page, left_query='{service_name="nobody"}', right_from="now-6h", right_query='{service_name="checkout"}')
    expect(page.locator("#notices .notice.warn")).to_be_visible()


def diff_of_nothing(page: Page, _files: dict[str, Path]) -> None:
    page.goto(f"/diff?{urlencode(EMPTY_RANGES)}")
    has_status(page, "empty")


def diff_that_failed(page: Page, _files: dict[str, Path]) -> None:
    answer_with(page, "**/api/v1/diff?**", 503, UNAVAILABLE)
    page.goto("/diff")
    expect(page.locator("#notices")).to_contain_text("No ingester answers.")


def diff_of_labels(page: Page, _files: dict[str, Path]) -> None:
    diff(page)
    page.get_by_text(controls.COMPARE_LABELS).click()
    expect(page.locator("select[name=left_value] option").first).to_be_attached()


def upload(page: Page, *paths: Path) -> None:
    page.goto("/upload")
    page.locator("#picker").set_input_files(list(paths))
    has_status(page, "loaded", "failed")


def upload_being_saved(page: Page, files: dict[str, Path]) -> None:
    upload(page, files["one.folded"])
    page.get_by_role("button", name=controls.SAVE_FILE).click()
    expect(page.get_by_role("dialog")).to_be_visible()


def inbox_with_details(page: Page, _files: dict[str, Path]) -> None:
    page.goto("/inbox?show=rejected")
    page.locator("#inbox").get_by_text(controls.MORE, exact=True).first.click()
    expect(page.locator("#inbox dl").first).to_be_visible()


def inbox_without_matches(page: Page, _files: dict[str, Path]) -> None:
    page.goto("/inbox?service_name=nobody")
    expect(page.locator("#empty section")).to_be_visible()


def failing(path: str, api: str) -> Callable[[Page, dict[str, Path]], None]:
    def show(page: Page, _files: dict[str, Path]) -> None:
        answer_with(page, f"**{api}**", 503, UNAVAILABLE)
        page.goto(path)
        expect(page.locator("#notices")).to_contain_text("No ingester answers.")
        expect(page.locator("#notices code")).to_have_text("feedc0de")
        expect(page.get_by_role("button", name=controls.RETRY)).to_be_visible()

    return show


STATES: dict[str, Callable[[Page, dict[str, Path]], None]] = {
    "diff side by side": lambda page, _: diff(page, view="side"),
    "diff as a table": diff_as_a_table,
    "diff with one side": diff_with_one_side,
    "diff of nothing": diff_of_nothing,
    "diff that failed": diff_that_failed,
    "diff of two values of a label": diff_of_labels,
    "upload of a file": lambda page, files: upload(page, files["one.folded"]),
    "upload of two files": lambda page, files: upload(page, files["one.folded"], files["two.folded"]),
    "upload, refused": lambda page, files: upload(page, files["bad.folded"]),
    "upload, to be kept": upload_being_saved,
    "inbox with details": inbox_with_details,
    "inbox without matches": inbox_without_matches,
    "inbox that failed": failing("/inbox", "/api/v1/inbox?"),
    "limits that failed": failing("/limits", "/api/v1/limits"),
    "status that failed": failing("/status", "/api/v1/status"),
    "start that failed": failing("/start", "/api/v1/inbox?"),
}


@pytest.mark.parametrize("state", STATES)
def test_no_state_has_a_serious_axe_violation_in_either_theme(
    open_page: OpenPage, files: dict[str, Path], state: str
) -> None:
    page = open_page("dark", expected=("503", "400"))
    STATES[state](page, files)
    assert violations(page) == []
    in_light_colours(page)
    assert violations(page, COLOURS) == []
