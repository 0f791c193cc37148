"""Pictures of a report fit a page, and keep what matters."""

import xml.etree.ElementTree as ET

import numpy as np
import pytest

from ingest.insights.reports.pictures import Chart, flames
from ingest.insights.reports.wording import change, number
from tests.support.site.fakes import Row, naive_flamegraph


@pytest.mark.parametrize("depth", [3, 50, 98])
def test_deep_graph_is_drawn_around_the_cause(depth: int) -> None:
    stack = tuple(f"f{number}" for number in range(100))
    graph = naive_flamegraph([Row("a", (), 0, {stack: 90, ("idle",): 10}, b"")])
    picture = flames(graph, "after", {f"f{depth}": "grew"}, str)
    boxes = ET.fromstring(f"<svg>{picture.svg}</svg>")
    assert [box.findtext("title") for box in boxes if box.get("class") == "box-grew"] == [f"f{depth}: 90.0 %"]
    rows = len({box.get("y") for box in boxes})
    assert (rows, picture.rows_above + rows + picture.rows_below) == (24, 101)


def test_a_name_stays_text_in_the_embedded_svg() -> None:
    name = '</title><script>alert("&")</script>'
    picture = flames(naive_flamegraph([Row("a", (), 0, {(name,): 1}, b"")]), "all", {}, str)
    assert [box.findtext("text") for box in ET.fromstring(f"<svg>{picture.svg}</svg>")] == ["total", name]


def test_a_chart_begins_at_zero_and_has_nothing_where_there_are_no_profiles() -> None:
    chart = Chart(np.array([1.0, np.nan, 2.0]), np.array([4.0, 4.0, 4.0]))
    assert (chart.area, chart.outline_before) == ("M0 100V76h1V100h1V51h1V100Z", "M0 2h1V2h1V2h1")
    assert chart.bars == "▅▁█"


@pytest.mark.parametrize(
    ("highest", "top"), [(0.0, 0), (np.nan, 0), (0.0294, 0.03), (1.0, 1), (1.07, 1.5), (83.0, 100)]
)
def test_the_value_axis_of_a_chart_ends_at_a_round_number(highest: float, top: float) -> None:
    assert Chart(np.array([0.0, highest])).top == pytest.approx(top)


def test_numbers_have_no_exponent_and_small_ones_are_not_zero() -> None:
    assert [number(one) for one in (0, 1e-5, 0.0294, 12.34, 123456.7)] == [
        "0",
        "under 0.0001",
        "0.029",
        "12.3",
        "123\u202f457",
    ]
    assert [change(*pair) for pair in ((3, 2), (1, 2), (2.001, 2), (1, 0))] == ["+50 %", "\u221250 %", "0 %", "from 0"]
