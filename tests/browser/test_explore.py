"""Explore in Chromium against a real cluster with the demo's profiles: clicks, typing, links and the back button."""

import json
import re
import time
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Locator, Page, Request, expect

from tests.support.browser import controls
from tests.support.browser.explore_page import CHECKOUT, CPU, api_path, explore, has_state, loaded
from tests.support.browser.pages import in_pixels
from tests.support.browser.screens import HUGE, PHONE, WIDE, OpenPage, fits_its_width, picture

pytestmark = pytest.mark.release


def record_requests(page: Page) -> list[str]:
    """Return a list that collects the path of every later API request of the page."""
    paths: list[str] = []

    def note(request: Request) -> None:
        if path := api_path(request.url):
            paths.append(path)

    page.on("request", note)
    return paths


def drag(page: Page, chart: Locator, start: float, end: float) -> None:
    """Drag across a chart from ``start`` to ``end``, given as fractions of its width."""
    box = chart.bounding_box()
    assert box is not None
    middle = box["y"] + box["height"] / 2
    page.mouse.move(box["x"] + start * box["width"], middle)
    page.mouse.down()
    page.mouse.move(box["x"] + end * box["width"], middle, steps=4)
    page.mouse.up()


def test_explore_opens_with_the_flame_graph_of_the_first_service(page: Page) -> None:
    explore(page)
    # The order is fixed, but services that other tests have pushed may appear in between.
    expect(page.locator("#services .name")).to_contain_text(
        ["All services", "billing", "catalog", "checkout", "gateway", "payments", "storefront"]
    )
    expect(page.locator("#services [aria-pressed=true] .name")).to_have_text("billing")
    expect(page.locator("#facts")).to_have_text(re.compile(r"\d.* in \d+ profiles? · [\d,]+ frames"))
    expect(page.locator("#flame canvas")).to_be_visible()
    expect(page.locator("#functions [role=row]").nth(3)).to_be_visible()
    expect(page.locator("#services .total").nth(1)).to_have_text(re.compile(r"(s|min)$"))
    has_state(page, query='{service_name="billing"}', type=CPU)
    picture(page, "explore-landed")


def test_service_type_and_range_can_be_selected_and_browser_history_restores_type_and_range(page: Page) -> None:
    explore(page)
    page.get_by_role("button", name="catalog", exact=False).first.click()
    has_state(page, query='{service_name="catalog"}')
    loaded(page)
    page.locator("#type").select_option("memory:inuse_space:bytes:space:bytes")
    expect(page.locator("#facts")).to_contain_text("iB")
    page.locator("#range").click()
    page.get_by_role("button", name=controls.LAST_15_MINUTES).click()
    has_state(page, **{"from": "now-15m"})
    loaded(page)
    page.go_back()
    page.go_back()
    expect(page.locator("#facts")).to_contain_text(re.compile(r"(s|min) in"))
    page.go_forward()
    expect(page.locator("#facts")).to_contain_text("iB")
    expect(page.locator("#range")).to_have_text("Last hour")


def test_a_custom_range_is_applied_and_an_invalid_range_is_rejected(page: Page) -> None:
    explore(page)
    page.locator("#range").click()
    until = page.get_by_label(controls.TO, exact=True).input_value()
    box = page.get_by_role("dialog", name=controls.TIME_RANGE).bounding_box()
    assert box is not None
    assert box["width"] < WIDE[0] / 3, "it leaves the page in view"
    page.get_by_label(controls.FROM, exact=True).fill(until)
    page.get_by_role("button", name=controls.APPLY).click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
    page.get_by_label(controls.FROM, exact=True).fill(until[:11] + "00:00:00")
    page.get_by_role("button", name=controls.APPLY).click()
    expect(page).to_have_url(re.compile(r"[?&]from=\d{13}&until=\d{13}"))
    loaded(page)


def test_selecting_part_of_the_timeline_reloads_only_the_graph(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    whole = page.locator("#facts").inner_text()
    expect(page.locator("#services .total").nth(1)).to_have_text(re.compile(r"(s|min)$"))
    paths = record_requests(page)
    drag(page, page.locator("#timeline canvas"), 0.7, 0.9)
    expect(page).to_have_url(re.compile(r"sel=\d{13}-\d{13}"))
    expect(page.locator("#facts")).not_to_have_text(whole)
    loaded(page)
    assert paths == ["flamegraph"]
    expect(page.locator("#inner-text")).to_contain_text("–")
    page.locator("#timeline canvas").focus()
    page.keyboard.press("Escape")
    expect(page.locator("#facts")).to_have_text(whole)


def test_a_selection_is_the_same_when_its_link_is_opened_later(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    drag(page, page.locator("#timeline canvas"), 0.6, 0.8)
    expect(page).to_have_url(re.compile(r"sel=\d{13}-\d{13}$"))
    loaded(page)
    facts, chosen = page.locator("#facts").inner_text(), page.locator("#inner-text").inner_text()
    page.goto(f"{page.url}&from=now-5m")  # as if an hour had passed
    loaded(page)
    expect(page.locator("#facts")).to_have_text(facts)
    expect(page.locator("#inner-text")).to_have_text(chosen)


def test_a_selection_keeps_its_totals_when_the_relative_range_moves_past_it(open_page: OpenPage) -> None:
    page = open_page(is_own=True)
    page.clock.install()
    explore(page, query=CHECKOUT, type=CPU)
    drag(page, page.locator("#timeline canvas"), 0.6, 0.8)
    expect(page).to_have_url(re.compile("sel="))
    loaded(page)
    facts = page.locator("#facts").inner_text()
    page.clock.fast_forward(3_600_000)
    page.locator("#refresh").click()
    expect(page.locator("#inner-text")).to_contain_text("Not on the timeline")
    loaded(page)
    expect(page.locator("#facts")).to_have_text(facts)
    expect(page.locator("#range")).to_have_text("Last hour")


@pytest.mark.parametrize("may_copy", [True, False])
def test_share_gives_a_link_with_fixed_times(open_page: OpenPage, may_copy: bool) -> None:
    page = open_page(is_own=True)
    if not may_copy:
        page.add_init_script("Object.defineProperty(navigator, 'clipboard', {}); document.execCommand = () => false;")
    else:
        page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    for path in ("explore", "diff"):
        page.goto(f"/{path}")
        loaded(page)
        page.get_by_role("button", name="Share").click()
        panel = page.get_by_role("dialog", name="Share")
        expect(panel.get_by_role("status")).to_contain_text("Link copied." if may_copy else "Copy this link.")
        field = panel.get_by_role("textbox")
        expect(field).to_be_focused()
        link = field.input_value()
        assert "now" not in link
        assert not may_copy or page.evaluate("navigator.clipboard.readText()") == link
        assert field.evaluate("(field) => field.selectionEnd - field.selectionStart") == len(link)


def test_inverting_the_tree_preserves_the_zoom_and_the_function_table(page: Page) -> None:
    steps = json.dumps([{"kind": "focus", "name": "serve"}, {"kind": "zoom", "path": ["serve", "place_order"]}])
    explore(page, query=CHECKOUT, type=CPU, steps=steps)
    rows = page.locator("#functions .list-body [role=row]")
    expect(rows.nth(5)).to_be_visible()
    before = rows.all_inner_texts()
    page.locator("#flame").press("i")
    expect(page.get_by_role("application", name=re.compile("zoomed to place_order"))).to_be_focused()
    expect(page.locator("#trail [aria-current]")).to_contain_text("Invert")
    assert rows.all_inner_texts() == before
    page.locator("#flame").press("i")
    expect(page.locator("#trail [aria-current]")).to_have_text("place_order")


def test_the_name_column_and_the_graph_are_both_wide_enough_on_a_laptop(open_page: OpenPage) -> None:
    page = open_page(size=(1280, 800), theme="light")
    explore(page, query=CHECKOUT, type=CPU, view="both")
    name = page.locator("#functions .list-body [role=gridcell]").first.bounding_box()
    graph = page.locator("#flame canvas").first.bounding_box()
    assert name is not None
    assert graph is not None
    assert name["width"] >= 200
    assert graph["width"] >= 450
    picture(page, "explore-laptop")


def test_the_group_by_legend_opens_one_group_or_links_to_a_diff_of_two(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    expect(page.locator("#group option")).to_contain_text(["", "namespace", "region"])
    paths = record_requests(page)
    page.locator("#group").select_option("region")
    rows = page.locator("#legend tbody tr")
    expect(rows).to_have_count(2)
    assert paths == ["timeline"]
    for region in ("eu-west", "us-east"):
        expect(rows.filter(has_text=region)).to_contain_text("%")
    picture(page, "explore-grouped")
    page.get_by_role("button", name="Diff A: eu-west").click()
    page.get_by_role("button", name="Diff B: us-east").click()
    link = page.get_by_role("link", name="Compare eu-west with us-east").get_attribute("href")
    assert link is not None
    sides = parse_qs(urlsplit(link).query)
    assert sides["left_query"] == ['{service_name="checkout", region="eu-west"}']
    assert sides["right_query"] == ['{service_name="checkout", region="us-east"}']
    page.get_by_role("button", name="Open us-east").click()
    has_state(page, query='region="us-east"')
    expect(page.locator("#labels .chip")).to_have_count(2)


def test_label_values_can_be_included_excluded_and_removed(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.get_by_role("button", name="region 2").click()
    expect(page.locator(".values li")).to_have_count(2)
    page.get_by_role("button", name="Exclude region eu-west").click()
    has_state(page, query='region!="eu-west"')
    expect(page.locator("#labels .chip.out")).to_contain_text("region != eu-west")
    loaded(page)
    page.get_by_role("button", name="Remove region != eu-west").click()
    expect(page.locator("#labels .chip.out")).to_have_count(0)


def test_an_open_label_menu_keeps_its_filter_and_focus_during_a_refresh(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#labels .label", has_text="region").click()
    find = page.get_by_role("searchbox", name="Filter values of region")
    find.press_sequentially("eu")
    with page.expect_response(re.compile("/api/v1/series.*query=")):  # the last request, which loads the labels
        page.evaluate("document.getElementById('refresh').click()")
    loaded(page)
    expect(find).to_be_focused()
    expect(find).to_have_value("eu")
    expect(page.locator(".values li")).to_have_count(1)


def test_the_selector_field_autocompletes_label_names_and_values(page: Page) -> None:
    explore(page)
    paths = record_requests(page)
    field = page.locator("#query-text")
    field.fill("")
    field.press_sequentially("{reg")
    offered = page.locator(".suggestions").get_by_role("option")
    expect(offered).to_have_text(["region"])
    field.press("ArrowDown")
    field.press("Enter")
    expect(offered.first).to_have_text("eu-west")
    picture(page, "explore-completion", whole=False)
    field.press("ArrowDown")
    field.press("Enter")
    expect(field).to_have_value('{region="eu-west"}')
    assert paths == ["labels", "labels/region/values"]  # no further request per keystroke
    field.press("Enter")
    has_state(page, query='{region="eu-west"}')
    loaded(page)


def test_transforms_are_stored_in_the_url_and_work_with_reload_undo_and_browser_back(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU, view="flame")
    page.locator("#hide").click()
    page.get_by_role("button", name=controls.HIDE_PYTHON).click()
    expect(page.locator("#trail")).to_contain_text(controls.HIDE_PYTHON)
    page.keyboard.press("/")
    page.keyboard.type("place_order")
    expect(page.locator("#search-result")).to_have_text(re.compile(r"\d+ functions? · \d+.*%"))
    steps = json.loads(parse_qs(urlsplit(page.url).query)["steps"][0])
    assert steps == [{"kind": "preset", "preset": "python"}]
    page.reload()
    loaded(page)
    expect(page.locator("#trail")).to_contain_text(controls.HIDE_PYTHON)
    expect(page.locator("#search-result")).to_contain_text("%")
    page.locator("#undo").click()
    expect(page.locator("#trail li")).to_have_count(0)
    page.go_back()
    expect(page.locator("#trail")).to_contain_text(controls.HIDE_PYTHON)


def test_a_table_row_opens_the_sandwich_view_and_the_call_tree_can_be_collapsed(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#search").fill("show_cart")
    expect(page.locator("#functions")).not_to_contain_text("place_order")
    page.locator("#functions").get_by_text("show_cart", exact=True).click()
    has_state(page, fn="show_cart")
    expect(page.locator(".sandwich-heading")).to_have_text(re.compile(r"callers · show_cart · \d.*% · callees"))
    expect(page.locator("#sandwich canvas")).to_have_count(2)
    picture(page, "explore-function")
    page.get_by_role("button", name=controls.CLOSE_FUNCTION).click()
    page.get_by_role("button", name=controls.CALL_TREE).click()
    tree = page.get_by_role("treegrid", name=controls.CALL_TREE)
    expect(tree).to_contain_text("place_order")
    picture(page, "explore-call-tree")
    tree.locator(".tree-toggle").first.click()
    expect(tree).not_to_contain_text("place_order")


def test_a_heatmap_exemplar_opens_a_single_profile(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#chart-kind").select_option("profiles")
    expect(page.locator("#exemplars button")).to_have_count(12)
    picture(page, "explore-heatmap")
    page.locator("#exemplars button").first.click()
    expect(page.locator("#facts")).to_contain_text("in 1 profile ·")
    expect(page.locator("#notices .notice.info")).to_be_visible()
    page.get_by_role("button", name=controls.ALL_PROFILES).click()
    expect(page.locator("#facts")).not_to_contain_text("in 1 profile ·")


@pytest.mark.parametrize(("form", "extension"), [("pprof", ".pb.gz"), ("HTML", ".html"), ("PNG", ".png")])
def test_the_current_view_can_be_exported(page: Page, form: str, extension: str) -> None:
    explore(page, query=CHECKOUT, type=CPU)
    page.locator("#export").click()
    with page.expect_download() as started:
        page.get_by_role("button", name=form).click()
    assert started.value.suggested_filename.endswith(extension)
    assert started.value.path().stat().st_size > 200


def exported_picture(page: Page) -> bytes:
    page.locator("#export").click()
    with page.expect_download() as started:
        page.get_by_role("button", name="PNG").click()
    assert re.fullmatch(r"flame-graph-\d{13}-\d{13}\.png", started.value.suggested_filename)
    return started.value.path().read_bytes()


def test_a_picture_depends_on_the_selection_and_not_on_the_views_before(page: Page) -> None:
    now_ms, catalog = int(time.time() * 1000), '{service_name="catalog"}'
    fixed = {"type": CPU, "from": str(now_ms - 1_800_000), "until": str(now_ms - 600_000)}
    explore(page, query=catalog, view="flame", **fixed)
    expected = exported_picture(page)
    explore(page, query=CHECKOUT, view="flame", **fixed)
    assert exported_picture(page) != expected

    page.locator('#views [data-view="table"]').click()
    facts = page.locator("#facts").inner_text()
    page.locator("#services").get_by_text("catalog", exact=True).click()
    expect(page.locator("#facts")).not_to_have_text(facts)

    assert exported_picture(page) == expected


def test_timeline_graph_views_and_service_list_work_by_keyboard(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU, view="flame")
    page.locator("#timeline canvas").focus()
    page.keyboard.press("End")
    expect(page.locator("#timeline canvas")).to_have_attribute("aria-valuetext", re.compile(r", \d"))
    for _ in range(3):
        page.keyboard.press("Shift+ArrowLeft")
    expect(page).to_have_url(re.compile("sel="))
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(r"from=\d{13}"))
    loaded(page)
    page.locator("#flame").focus()
    for key in ("ArrowDown", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("#trail li")).to_have_count(2)
    page.keyboard.press("Backspace")
    expect(page.locator("#trail li")).to_have_count(0)
    page.keyboard.press("2")
    expect(page.locator("#functions")).to_be_visible()
    expect(page.locator("#flame")).to_be_hidden()
    page.locator("#services").focus()
    for key in ("Home", "ArrowDown", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    has_state(page, query='{service_name="catalog"}')


def test_a_favourite_service_is_listed_first_and_opens_by_default(page: Page) -> None:
    explore(page)
    page.get_by_role("button", name="Favourite storefront").click()
    expect(page.locator("#services .name").nth(1)).to_have_text("storefront")
    page.goto("/explore")
    has_state(page, query='{service_name="storefront"}')
    loaded(page)
    page.locator("#service-filter").fill("CHECK")
    expect(page.locator("#services .name")).to_have_text(["checkout"])


@pytest.mark.parametrize("view", ["both", "sandwich", "tree"])
def test_explore_has_no_horizontal_overflow_on_a_phone_or_a_4k_screen(open_page: OpenPage, view: str) -> None:
    page = open_page(size=PHONE)
    explore(page, query=CHECKOUT, type=CPU, view=view, group="region")
    expect(page.locator("#legend tbody tr")).to_have_count(2)
    for name, size in (("phone", PHONE), ("4k", HUGE)):
        page.set_viewport_size(in_pixels(size))
        assert fits_its_width(page), name
        picture(page, f"explore-{view}-{name}")


STEPS = [
    ("Enter", "serve"),
    ("f", re.compile("Focus.*serve")),
    ("F", re.compile("subtree.*serve")),
    ("m", re.compile("Merge.*serve")),
    ("x", re.compile("Hide.*serve")),
    ("r", re.compile("recursion")),
    ("i", re.compile("Invert")),
]


def test_browser_back_and_forward_undo_and_redo_each_transform(page: Page) -> None:
    explore(page, query=CHECKOUT, type=CPU, view="flame", q="^serve$")
    trail = page.locator("#trail button")
    for key, label in STEPS:
        page.locator("#search").focus()
        page.keyboard.press("Enter")  # points at the only match
        page.locator("#flame").focus()
        page.keyboard.press(key)
        expect(trail).to_have_text([controls.ALL_FRAMES, label])
        page.go_back()
        expect(trail).to_have_count(0)
        page.go_forward()
        expect(trail).to_have_text([controls.ALL_FRAMES, label])
        page.go_back()
        expect(trail).to_have_count(0)


def test_the_page_refreshes_until_auto_refresh_is_turned_off(open_page: OpenPage) -> None:
    page = open_page(is_own=True)
    page.clock.install()
    explore(page, query=CHECKOUT, type=CPU, refresh="30")
    first = record_requests(page)
    with page.expect_response(lambda response: "/api/v1/flamegraph" in response.url):
        page.clock.fast_forward(31_000)
    loaded(page)
    assert first.count("flamegraph") == 1
    page.locator("#refresh-every").select_option("")
    expect(page).not_to_have_url(re.compile("refresh="))
    later = record_requests(page)
    page.clock.fast_forward(120_000)
    with page.expect_response(lambda response: "/api/v1/flamegraph" in response.url):
        page.locator("#services .pick", has_text="catalog").click()
    loaded(page)
    assert later.count("flamegraph") == 1, "the one that was asked for by hand"
    page.locator("#earlier").click()
    expect(page.locator("#refresh-every")).to_be_disabled()


def test_a_copied_frame_link_opens_that_frame_with_a_fixed_time_range(page: Page) -> None:
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    explore(page, query=CHECKOUT, type=CPU, view="flame")
    page.locator("#flame").focus()
    for key in ("ArrowDown", "ArrowDown", "Shift+F10"):
        page.keyboard.press(key)
    page.get_by_role("menuitem", name="Copy link").click()
    expect(page.locator("#status")).to_contain_text("copied")
    facts = page.locator("#facts").inner_text()
    name = page.locator("#flame").evaluate("(flame) => flame.querySelector('.flame-live').textContent.split(':')[0]")
    link = page.evaluate("navigator.clipboard.readText()")
    assert re.search(r"[?&]from=\d{13}&until=\d{13}(&|$)", link)
    page.goto(link)
    loaded(page)
    expect(page.locator("#trail [aria-current=step]")).to_have_text(name)
    expect(page.locator("#facts")).to_have_text(facts)


def test_a_spike_of_any_metric_leads_to_the_profiles_of_its_time(page: Page) -> None:
    metric = f'sum by (region) (profile_value{{profile_type="{CPU}"}})'
    explore(page, query=CHECKOUT, type=CPU, view="flame", metric=metric)
    strip = page.locator("#metric-chart canvas")
    expect(strip).to_have_attribute("aria-valuetext", "no point selected")
    expect(page.locator("#notices")).not_to_contain_text("metric")
    picture(page, "explore-metric")
    strip.click(position={"x": 300, "y": 60})
    expect(page).to_have_url(re.compile(r"sel=\d+-\d+"))
    loaded(page)

    expect(page.get_by_role("link", name=metric)).to_have_attribute("href", re.compile(r"^/graph\?query=sum.*&sel="))
    page.get_by_role("button", name="Remove the metric").click()
    expect(strip).to_be_hidden()
