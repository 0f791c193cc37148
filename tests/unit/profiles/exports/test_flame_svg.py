"""Flame graph drawings show every visible frame, match their golden files, and treat names as plain text."""

import json
import re
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.exports.flame_page import flame_page
from ingest.profiles.exports.flame_svg import flame_svg
from ingest.profiles.exports.frames import frames
from ingest.profiles.flamegraph.flamegraph import FlameGraph, build_flamegraph
from ingest.profiles.stacks.columns import empty_stack_profile
from phlareweb.common.flame_page.colours import colour, package_of
from tests.support.profiles.export_cases import CAPTION, HOSTILE, STACKS
from tests.support.profiles.stack_model import build_profile, plain, plain_stacks

GOLDEN = Path(__file__).parent / "golden"
SVG = "{http://www.w3.org/2000/svg}"


def graph_of(source: list) -> FlameGraph:
    return build_flamegraph(build_profile(source), 0)


def drawn(svg: str) -> list[tuple[str, float, float]]:
    """Return (tooltip, x, width) of each frame, in percent of the graph's width."""
    return [
        (box.findtext(f"{SVG}title", ""), float(box.attrib["x"][:-1]), float(box.attrib["width"][:-1]))
        for box in ET.fromstring(svg).iterfind(f"{SVG}svg/{SVG}svg")
    ]


def data_of(page: str) -> dict:
    found = re.search(r'<script type="application/json" id="data">(.*?)</script>', page, re.DOTALL)
    assert found is not None
    return json.loads(found.group(1))


def test_small_flame_graph_matches_the_expected_output() -> None:
    assert flame_svg(graph_of(STACKS), CAPTION) == (GOLDEN / "small.svg").read_text("utf-8")


def test_a_page_is_rejected_by_the_size_of_its_escaped_names() -> None:
    stacks = [(plain(f"{number}{'<' * 1_000_000}"), 1) for number in range(45)]
    assert flame_page(graph_of(stacks), CAPTION).reason == "query_limit"


def test_a_frame_has_its_place_its_width_and_its_tooltip() -> None:
    found = drawn(flame_svg(graph_of([(plain("main", "b"), 1), (plain("main", "a"), 2), (plain("main"), 1)]), CAPTION))
    assert [(title.split("\n")[0], x, width) for title, x, width in found] == [
        ("total", 0, 100), ("main", 0, 100), ("a", 25, 50), ("b", 75, 25)
    ]  # fmt: skip
    assert found[2][0] == "a\n2 ns (50.0 %), self 2 ns"


@given(plain_stacks)
def test_frames_match_the_flame_graph_totals_and_stay_within_its_width(source: list) -> None:
    graph = graph_of(source)
    found = list(frames(graph))
    assert sum(frame.own for frame in found) == graph.total == sum(value for _, value in source)
    assert len(found) == sum(len(level) for level in graph.levels) // 4
    assert all(0 <= frame.start <= frame.start + frame.total <= graph.total for frame in found)


@given(st.text(), st.text())
def test_name_cannot_inject_svg_elements(name: str, query: str) -> None:
    graph = graph_of([(plain(name), 1)])
    caption = type(CAPTION)(query, CAPTION.profile_type, 0, 2**62)
    root = ET.fromstring(flame_svg(graph, caption))
    assert {one.tag for one in root.iter()} <= {f"{SVG}{tag}" for tag in ("svg", "rect", "text", "title")}
    assert data_of(flame_page(graph, caption))["names"][-1] == name


def test_name_cannot_escape_its_element_in_a_page() -> None:
    blank = flame_page(graph_of(STACKS), CAPTION)
    page = flame_page(graph_of([(plain("root", *HOSTILE), 1)]), CAPTION)
    assert page.count("<script") == blank.count("<script") == 2
    assert page.count("<") == blank.count("<")
    assert data_of(page)["names"] == graph_of([(plain("root", *HOSTILE), 1)]).names


def test_page_makes_no_network_requests() -> None:
    page = flame_page(graph_of(STACKS), CAPTION)
    assert "default-src 'none'" in page
    assert not re.search(r"\b(?:src|href|fetch|XMLHttpRequest|import)\b\s*[=(]|https?://", page)


def test_nothing_is_drawn_of_an_empty_profile() -> None:
    empty = build_flamegraph(empty_stack_profile(), 8192)
    svg = flame_svg(empty, CAPTION)
    assert drawn(svg) == []
    assert "no data" in svg
    assert data_of(flame_page(empty, CAPTION))["levels"] == [[0, 0, 0, 0]]


def test_invisible_frames_are_omitted() -> None:
    found = drawn(flame_svg(graph_of([(plain("wide"), 1_000_000), (plain("thin"), 1)]), CAPTION))
    assert [title.split("\n")[0] for title, _, _ in found] == ["total", "wide"]


@pytest.mark.parametrize(
    ("name", "package"),
    [
        ("net/http.(*Server).Serve", "net/http"), ("main.main", "main"), ("std::vec::push", "std"),
        ("malloc", "malloc"), ("./src/app.js:handle:12", "./src/"), ("app.py run", "app.py"),
        ("/usr/lib/x.py f", "/usr/lib/"),
        ("com.example.Foo.bar", "com"), ("", ""),
    ],
)  # fmt: skip
def test_functions_of_one_package_have_one_colour(name: str, package: str) -> None:
    assert package_of(name) == package
    assert re.fullmatch("#[0-9a-f]{6}", colour(name))
