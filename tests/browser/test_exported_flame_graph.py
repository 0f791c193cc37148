"""The exported page, opened from a file in Chromium, has a graph, tooltips, zoom and search.

Function names are never executed as code.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from ingest.profiles.exports.flame_page import flame_page
from ingest.profiles.exports.flame_svg import flame_svg
from ingest.profiles.flamegraph.flamegraph import build_flamegraph
from phlareweb.cli.run_summary.comparison import compare_runs
from phlareweb.cli.run_summary.page import run_page
from tests.support.agent.run_reports import finished_run, saved_run_of
from tests.support.browser.screens import picture
from tests.support.profiles.export_cases import CAPTION, HOSTILE, STACKS
from tests.support.profiles.stack_model import build_profile, plain


@pytest.fixture(scope="module")
def page(browser: Browser) -> Iterator[Page]:
    """A page that must not log errors, send requests or open a dialog."""
    opened = browser.new_page(viewport={"width": 1100, "height": 500}, offline=True)
    wrong: list[str] = []
    opened.on("console", lambda message: wrong.append(message.text) if message.type == "error" else None)
    opened.on("pageerror", lambda error: wrong.append(str(error)))
    opened.on("dialog", lambda dialog: (wrong.append(dialog.message), dialog.dismiss()))
    opened.on("request", lambda request: wrong.append(request.url) if not request.url.startswith("file:") else None)
    yield opened
    assert wrong == []
    opened.close()


def show(page: Page, folder: Path, name: str, text: str) -> None:
    path = folder / name
    path.write_text(text, "utf-8")
    page.goto(path.as_uri())
    picture(page, f"export-{name}")


def test_the_page_has_tooltips_zoom_and_search(page: Page, tmp_path: Path) -> None:
    show(page, tmp_path, "page.html", flame_page(build_flamegraph(build_profile(STACKS), 0), CAPTION))
    canvas, live_text, found = page.locator("#canvas"), page.locator("#told"), page.locator("#found")
    canvas.hover(position={"x": 900, "y": 70})
    expect(live_text).to_have_text("app.handle: 2 s (57.1 %), self 2 s (57.1 %)")
    canvas.click(position={"x": 900, "y": 70})
    canvas.hover(position={"x": 5, "y": 70})
    expect(live_text).to_contain_text("app.handle: 2 s")
    page.get_by_role("button", name="Reset zoom").click()
    canvas.hover(position={"x": 30, "y": 50})
    expect(live_text).to_contain_text("app.idle: 1 s")
    page.get_by_role("searchbox").fill("APP.")
    expect(found).to_have_text("2 functions, 85.6 %")
    picture(page, "export-page-search")
    page.get_by_role("searchbox").fill("total")  # the root is not a function
    expect(found).to_have_text("0 functions, 0.0 %")


def test_the_page_works_by_keyboard(page: Page, tmp_path: Path) -> None:
    show(page, tmp_path, "keys.html", flame_page(build_flamegraph(build_profile(STACKS), 0), CAPTION))
    page.locator("#host").focus()
    for key in ("ArrowDown", "ArrowDown", "ArrowRight"):
        page.keyboard.press(key)
    expect(page.locator("#told")).to_contain_text("net/http.serve: 2.5 s")


def test_the_report_of_a_run_has_its_table_and_graphs_and_executes_no_name(page: Page, tmp_path: Path) -> None:
    tag = "</script><script>alert(1)</script>"
    wall = {((tag, "/app/job.py", 1),): 3 * 10**9} | {((name, "/app/b.py", 2),): 10**8 for name in HOSTILE}
    cpu = {(("crunch", "/app/job.py", 9),): 10**9}
    run = saved_run_of(finished_run(wall | cpu, cpu_ns=cpu), {"/app/job.py": f"wait('{tag}')"})

    show(page, tmp_path, "run.html", run_page(replace(run, service=tag)))

    expect(page.locator("h1")).to_have_text(tag)
    expect(page.locator("tr").first).to_have_text(f"3 swait('{tag}'){tag} (job.py:1): waiting 3 s")
    page.get_by_role("searchbox").fill("(job.py:1)")
    expect(page.locator("#found")).to_contain_text("1 function")
    page.get_by_role("combobox").select_option("CPU time")
    page.locator("#canvas").hover(position={"x": 500, "y": 30})
    expect(page.locator("#told")).to_contain_text("crunch (job.py:9): 1 s (100.0 %)")


def test_the_report_of_a_run_keeps_spaces_and_unsampled_time_and_searches_by_pattern(
    page: Page, tmp_path: Path
) -> None:
    profiles = finished_run({(("main", "/app/job.py", 1),): 3 * 10**9}, unsampled_ns=10**9)

    show(page, tmp_path, "whole.html", run_page(saved_run_of(profiles, {"/app/job.py": "wait('a   b')"})))

    assert page.locator("code").inner_text() == "wait('a   b')"
    for text, found in (
        ("^ma.n", "1 function, 75.0 %"),
        ("not sampled", "1 function, 25.0 %"),
        ("n (job", "1 function, 75.0 %"),
    ):
        page.get_by_role("searchbox").fill(text)
        expect(page.locator("#found")).to_have_text(found)


def test_a_differential_graph_follows_a_line_that_has_moved(page: Page, tmp_path: Path) -> None:
    before, after = (
        saved_run_of(finished_run({(("main", "/app/job.py", line),): seconds * 10**9}), {"/app/job.py": text})
        for line, seconds, text in ((1, 1, "wait()"), (2, 3, "\nwait()"))
    )

    show(page, tmp_path, "change.html", run_page(after, compare_runs(after, before)))

    expect(page.locator("tr").first).to_contain_text("+2 swait()")
    for label, name in (("Duration: change", "job.py:2"), ("Duration: change, with the baseline's widths", "job.py:1")):
        page.get_by_role("combobox").select_option(label)
        page.locator("#canvas").hover(position={"x": 500, "y": 30})
        expect(page.locator("#told")).to_have_text(f"main ({name}): 3 s, was 1 s")
        red, _, blue, _ = page.evaluate("[...canvas.getContext('2d').getImageData(500, 30, 1, 1).data]")
        assert red > blue


def test_no_name_is_executed_in_the_html_or_svg_export(page: Page, tmp_path: Path) -> None:
    graph = build_flamegraph(build_profile([(plain("root", name), 1) for name in HOSTILE]), 0)
    show(page, tmp_path, "hostile.html", flame_page(graph, CAPTION))
    page.locator("#canvas").hover(position={"x": 500, "y": 50})
    expect(page.locator("#told")).to_contain_text("1 ns")
    show(page, tmp_path, "hostile.svg", flame_svg(graph, CAPTION))
    assert page.evaluate("document.querySelectorAll('script, [onload]').length") == 0
    assert page.evaluate("document.querySelectorAll('svg svg svg').length") == len(HOSTILE) + 2
