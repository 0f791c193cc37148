"""When an element closes, disappears or is re-rendered, the keyboard focus moves to a nearby element."""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import controls
from tests.support.browser.explore_page import CHECKOUT, CPU, explore, loaded
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import push

pytestmark = pytest.mark.release


def test_a_row_of_the_inbox_keeps_the_focus_while_the_inbox_is_refreshed(page: Page, cluster: Cluster) -> None:
    assert push(cluster, b"no profile", {"service_name": "focus"}) == 400
    page.goto("/inbox?show=rejected&service_name=focus")  # other tests push to the same cluster
    more = page.locator("#inbox summary").first
    more.press("Enter")
    expect(page.locator("#inbox details[open]")).to_have_count(1)
    more.evaluate("one => { one.dataset.old = 'yes'; }")
    expect(page.locator("#inbox summary[data-old]")).to_have_count(0)  # the row was re-rendered
    expect(more).to_be_focused()


def test_the_limits_keep_the_focus_while_they_are_refreshed(page: Page) -> None:
    page.goto("/limits")
    second = page.locator("#limits .scrolls").nth(1)
    second.focus()
    second.evaluate("one => { one.dataset.old = 'yes'; }")
    expect(page.locator("#limits [data-old]")).to_have_count(0)
    expect(second).to_be_focused()


def test_removing_a_matcher_leaves_the_focus_among_the_labels(page: Page) -> None:
    explore(page, query='{service_name="checkout", region="eu"}', type=CPU)
    page.get_by_role("button", name="Remove region = eu").press("Enter")
    loaded(page)
    assert page.evaluate("document.activeElement.closest('#labels') !== null")


def test_undoing_steps_leaves_the_focus_on_the_graph(page: Page) -> None:
    for button in (controls.UNDO, controls.ALL_FRAMES):
        explore(page, query=CHECKOUT, type=CPU, view="flame", steps='[{"kind": "collapse"}]')
        page.get_by_role("button", name=button, exact=True).press("Enter")
        expect(page.locator("#flame")).to_be_focused()


def test_switching_views_moves_the_focus_to_the_new_view(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU, view="flame")
    page.locator("#flame").press("2")
    expect(page.locator("#functions .function-grid")).to_be_focused()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("fn="))
    expect(page.locator("#function-panel")).to_be_focused()
    page.keyboard.press("Escape")
    expect(page.locator("#function-panel")).to_be_hidden()
    expect(page.locator("#functions .function-grid")).to_be_focused()
