"""What the diff page compares: presets, splits and labels give the two queries that their names promise."""

import json
import re

import pytest

from ingest.profiles.labels.selector import parse_selector
from tests.support.site.page_modules import in_node

pytestmark = pytest.mark.external  # node

NOW = 1_760_000_000_000
STATE = {
    "type": "process_cpu:cpu:nanoseconds:cpu:nanoseconds",
    "from": "now-2h",
    "until": "now",
    "left_query": "{old=\"1\"}",
    "left_from": "now-9h",
    "left_until": "now-8h",
    "right_query": '{service_name="web"}',
    "right_from": "now-1h",
    "right_until": "now",
}  # fmt: skip


def changed(expression: str) -> dict[str, str]:
    made: dict[str, str] = in_node("pages/diff/diff_sides", expression, {"state": STATE, "now": NOW})
    return made


@pytest.mark.parametrize(
    ("preset", "left_from", "left_until"),
    [("previous", "now-2h", "now-1h"), ("yesterday", "now-25h", "now-1d"), ("last-week", "now-169h", "now-7d")],
)
def test_a_preset_sets_the_left_side_to_an_earlier_range(preset: str, left_from: str, left_until: str) -> None:
    made = changed(f"m.PRESETS['{preset}'](data.state, data.now)")
    assert made == {
        "left_query": '{service_name="web"}',
        "left_from": left_from,
        "left_until": left_until,
        "from": left_from,
        "until": "now",
    }


def test_a_preset_of_absolute_times_is_absolute() -> None:
    fixed = "{...data.state, right_from: '1700000000000', right_until: '1700000600000'}"
    made = changed(f"m.PRESETS.previous({fixed}, data.now)")
    assert (made["left_from"], made["left_until"]) == ("1699999400000", "1700000000000")


@pytest.mark.parametrize(
    ("timestamp", "at"), [(NOW - 600_000, NOW - 600_000), (NOW + 5_000, NOW - 1000), (0, NOW - 7_200_000 + 1000)]
)
def test_a_split_gives_each_millisecond_to_one_side_and_neither_side_is_empty(timestamp: int, at: int) -> None:
    made = changed(f"m.splitAt(data.state, {timestamp}, data.now)")
    assert made == {
        "left_query": '{service_name="web"}',
        "left_from": "now-2h",
        "left_until": str(at),
        "right_from": str(at),
        "right_until": "now",
    }


def test_swapping_twice_changes_nothing() -> None:
    once = changed("m.swapSides(data.state)")
    assert (once["left_from"], once["right_query"]) == ("now-1h", '{old="1"}')
    twice = changed("{...data.state, ...m.swapSides({...data.state, ...m.swapSides(data.state)})}")
    assert twice == STATE


@pytest.mark.parametrize(
    ("query", "remaining"),
    [
        ("{}", []),
        ("", []),
        ('process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="web"}', [("service_name", "=", "web")]),
        ('{service_name="web"}', [("service_name", "=", "web")]),
        ('{ service_name = "web" , version =~ "1.*" }', [("service_name", "=", "web")]),
        (
            '{service_name="a, b}", path="x\\\\\\"y", version!="2"}',
            [("service_name", "=", "a, b}"), ("path", "=", 'x\\"y')],
        ),
    ],
)
def test_with_label_sets_one_matcher_and_preserves_the_others(
    query: str, remaining: list[tuple[str, str, str]]
) -> None:
    values = ["1.2", 'qu"ote', "back\\slash", ""]
    made = in_node(
        "pages/diff/diff_sides", "data[1].map((value) => m.withLabel(data[0], 'version', value))", [query, values]
    )
    for selector, value in zip(made, values, strict=True):
        parsed = parse_selector(selector)
        assert isinstance(parsed, tuple), selector
        assert sorted((one.name, one.op, one.value) for one in parsed) == sorted([*remaining, ("version", "=", value)])


def test_comparing_two_label_values_uses_the_same_range_and_other_labels_for_both_sides() -> None:
    made = changed("m.compareLabelValues(data.state, 'version', '1', '2')")
    assert made == {
        "left_query": '{service_name="web", version="1"}',
        "right_query": '{service_name="web", version="2"}',
        "left_from": "now-1h",
        "left_until": "now",
    }


@pytest.mark.parametrize(
    ("change", "side"),
    [
        ({}, ""),
        ({"left_from": "yesterday"}, "A"),
        ({"right_until": "now-2h"}, "B"),
        ({"left_from": "1700000000000", "left_until": "1700000000000"}, ""),
    ],
)
def test_an_invalid_range_is_reported_with_its_side(change: dict[str, str], side: str) -> None:
    said = in_node("pages/diff/diff_sides", f"m.rangeError({{...data, ...{json.dumps(change)}}}, {NOW})", STATE)
    assert bool(said) == bool(side)
    assert re.findall(r"\b[AB]\b", said) == [side] * bool(side)


@pytest.mark.parametrize("text", ["now", "now-90m", "1700000000000"])
def test_an_entered_time_is_displayed_and_parsed_back(text: str) -> None:
    assert in_node("pages/diff/diff_sides", "m.parseTimeField(m.formatTimeField(data))", text) == text


@pytest.mark.parametrize(
    ("text", "is_time"),
    [
        ("2026-01-31 08:00", True),
        ("2026-01-31T08:00:30", True),
        (" now-5m ", True),
        ("5 o'clock", False),
        ("12", False),
    ],
)
def test_dates_are_parsed_and_other_input_is_invalid(text: str, is_time: bool) -> None:
    assert bool(in_node("pages/diff/diff_sides", "m.parseTimeField(data)", text)) == is_time
