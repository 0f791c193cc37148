"""The table of functions, the call tree and the sandwich beside a flame graph, in Chromium."""

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import controls
from tests.support.browser.flame import graphs
from tests.support.browser.flame.stage import graph, show
from tests.support.browser.service_pages import seconds


def sums(name: str) -> dict[str, tuple[int, int]]:
    """Return self and total by function, counted stack by stack."""
    found: dict[str, tuple[int, int]] = {}
    for path, value in graphs.stacks_of(graph(name)):
        for one in set(path):
            own, total = found.get(one, (0, 0))
            found[one] = (own + value * (path[-1] == one), total + value)
    return found


@pytest.fixture
def table(page: Page, address: str) -> Page:
    show(page, address, "java")
    return page


def test_the_largest_functions_match_the_sums_of_the_stacks(table: Page) -> None:
    rows = table.evaluate("stage.table.rows.slice(0, 10).map(({ name, self, total }) => [name, self, total])")
    expected = sums("java")
    assert [(own, total) for _, own, total in rows] == [expected[name] for name, _, _ in rows]
    assert [own for _, own, _ in rows] == sorted((own for own, _ in expected.values()), reverse=True)[:10]
    whole = sum(value for _, value in graphs.stacks_of(graph("java")))
    first = table.locator("#functions .list-body [role=row]").first
    expect(first).to_contain_text(rows[0][0])
    expect(first.locator("small").first).to_have_text(f"{100 * rows[0][1] / whole:.1f} %")
    shown = [seconds(text) for text in first.locator("[role=gridcell] > span:has(+ small)").all_inner_texts()]
    assert shown == pytest.approx([value / 1e9 for value in rows[0][1:]], rel=0.01)


def test_only_visible_rows_are_rendered_and_scrolling_renders_others(table: Page) -> None:
    count = table.evaluate("stage.table.rows.length")
    body = table.locator("#functions .list-body")
    assert body.locator("[role=row]").count() < count
    table.evaluate("document.querySelector('#functions .function-grid').scrollTop = 1e6")
    last = table.evaluate("stage.table.rows.at(-1).name")
    expect(body).to_contain_text(last)
    expect(table.get_by_role("grid", name="Functions")).to_have_attribute("aria-rowcount", str(count + 1))


def test_a_column_sorts_both_ways_and_shows_its_direction(table: Page) -> None:
    head = table.locator("#functions [role=columnheader]")
    expect(head.nth(1)).to_have_attribute("aria-sort", "descending")
    table.locator("#functions").get_by_role("button", name="Total").click()
    expect(head.nth(2)).to_have_attribute("aria-sort", "descending")
    totals = table.evaluate("stage.table.rows.map(({ total }) => total)")
    assert totals == sorted(totals, reverse=True)
    table.locator("#functions").get_by_role("button", name="Function").click()
    names = table.evaluate("stage.table.rows.map(({ name }) => name)")
    assert names == sorted(names)


def test_a_filter_keeps_the_rows_that_a_search_matches(table: Page) -> None:
    found = table.evaluate("stage.flame.search('java.util').functions")
    table.evaluate("stage.table.filter('java.util')")
    assert table.evaluate("stage.table.rows.length") == found > 0
    table.evaluate("stage.table.filter('')")
    assert table.evaluate("stage.table.rows.length") > found


def test_hovering_highlights_the_function_in_graph_and_table(table: Page) -> None:
    row = table.locator("#functions .list-body [role=row]").nth(2)
    row.hover()
    name = table.evaluate("stage.table.rows[2].name")
    assert table.evaluate("stage.flame.graph.names[stage.flame.hovered]") == name
    table.mouse.move(5, 5)
    assert table.evaluate("stage.flame.hovered") == -1
    table.evaluate(
        "(name) => stage.flame.point(stage.flame.graph.name.indexOf(stage.flame.graph.names.indexOf(name)))", name
    )
    expect(table.locator("#functions .hovered")).to_contain_text(name)


def test_the_table_works_by_keyboard(table: Page) -> None:
    table.locator("#functions .function-grid").focus()
    table.keyboard.press("ArrowDown")
    table.keyboard.press("ArrowDown")
    table.keyboard.press("Enter")
    name = table.evaluate("stage.table.rows[1].name")
    assert table.evaluate("stage.actions") == [["select", name]]
    active = table.locator("#functions .function-grid").get_attribute("aria-activedescendant")
    expect(table.locator(f"#{active}")).to_contain_text(name)
    table.keyboard.press("End")
    expect(table.locator("#functions .active")).to_contain_text(table.evaluate("stage.table.rows.at(-1).name"))


def test_the_call_tree_expands_the_heaviest_path_and_works_by_keyboard(page: Page, address: str) -> None:
    show(page, address, "go")
    grid = page.get_by_role("treegrid", name=controls.CALL_TREE)
    first = grid.locator(".list-body [role=row]").first
    expect(first).to_contain_text("runtime.main")
    expect(first).to_have_attribute("aria-expanded", "true")
    grid.focus()
    page.keyboard.press("ArrowDown")
    before = page.evaluate("stage.tree.rows.length")
    page.keyboard.press("ArrowLeft")
    expect(first).to_have_attribute("aria-expanded", "false")
    assert page.evaluate("stage.tree.rows.length") < before
    page.keyboard.press("ArrowRight")
    page.keyboard.press("ArrowRight")
    page.keyboard.press("Enter")
    assert page.evaluate("stage.flame.zoomed") == ["runtime.main", "main.main"]


def test_the_sandwich_has_callers_above_and_callees_below(page: Page, address: str) -> None:
    show(page, address, "go")
    name = "runtime.mallocgc"
    page.evaluate("(name) => stage.sandwich.show(stage.flame.graph, name, { unit: 'nanoseconds' })", name)
    total = sums("go")[name][1]
    assert (
        page.evaluate("[stage.sandwich.callers, stage.sandwich.callees].map(({ graph }) => graph.total[0])")
        == [total] * 2
    )
    expect(page.locator(".sandwich-heading")).to_contain_text(f"{name} · {total / 1e9:.3g} s")
    expect(page.get_by_role("application", name=f"Callers of {name}")).to_be_visible()
    expect(page.get_by_role("application", name=f"Callees of {name}")).to_be_visible()


def test_a_truncated_name_keeps_its_end_and_its_full_accessible_name(table: Page) -> None:
    table.evaluate("document.querySelector('#functions').style.width = '460px'")
    names = table.evaluate("stage.table.rows.slice(0, 12).map(({ name }) => name)")
    row = table.locator("#functions .list-body [role=row]").nth(
        next(at for at, name in enumerate(names) if name.startswith("java.util.regex."))
    )
    name = row.locator("[role=gridcell]").first
    expect(row.locator(".name-package")).to_have_text("java.util.regex.")
    widths = "(element) => [element.clientWidth, element.scrollWidth, element.getBoundingClientRect().right]"
    package, function = (row.locator(f".name-{part}").evaluate(widths) for part in ("package", "function"))
    assert package[0] < package[1], "the package gives way"
    assert function[0] >= function[1] > 0, "the function is whole"
    assert function[2] <= name.evaluate(widths)[2]
    assert name.inner_text().replace("\n", "") == name.get_attribute("title") in names


@pytest.mark.parametrize("width", [440, 480, 520])
def test_a_type_name_is_truncated_only_after_its_package(table: Page, width: int) -> None:
    table.evaluate("(width) => { document.querySelector('#functions').style.width = `${width}px`; }", width)
    rows = table.locator("#functions .list-body .frame-name")
    expect(rows.first).to_be_visible()
    widths = rows.evaluate_all("""(names) => names.map((name) => ['package', 'owner', 'function'].map((part) => {
      const span = name.querySelector(`.name-${part}`);
      return [span, span.firstChild].map((one) => one.getBoundingClientRect().width);
    }))""")
    is_cut = [[shown < whole - 0.01 for shown, whole in parts] for parts in widths]
    assert any(package for package, _, _ in is_cut)
    for (package, _, _), (_, owner, function) in zip(widths, is_cut, strict=True):
        assert package[0] < 1 or not (owner or function)
