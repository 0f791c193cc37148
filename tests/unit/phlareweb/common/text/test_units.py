"""Times, durations and sizes are parsed the same way everywhere, and invalid input is detected."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from phlareweb.common.text.number_parser import readings
from phlareweb.common.text.units import (
    format_duration,
    no_count,
    no_duration,
    no_size,
    no_time,
    parse_bytes,
    parse_count,
    parse_duration,
    parse_percentage,
    parse_stored_duration,
    parse_time_ns,
)

#: Read by the tests of the pages' scripts as well.
WRITTEN = json.loads((Path(__file__).parents[4] / "js" / "written_times.json").read_text("utf-8"))
NOW_NS = WRITTEN["now_ms"] * 1_000_000


@pytest.mark.parametrize(("text", "time_ms"), WRITTEN["times"])
def test_a_time_is_read_as_the_pages_read_it(text: str, time_ms: int):
    timestamp_ns = parse_time_ns(text, NOW_NS)
    assert timestamp_ns is not None
    assert timestamp_ns // 1_000_000 == time_ms


@pytest.mark.parametrize("text", WRITTEN["no_times"])
def test_invalid_time_gives_none(text: str):
    assert parse_time_ns(text, NOW_NS) is None


@pytest.mark.parametrize(("text", "meant"), WRITTEN["proposals"].items())
def test_ambiguous_date_or_number_is_rejected_with_both_readings(text: str, meant: list[str]):
    assert parse_time_ns(text, NOW_NS) is None
    assert no_time(text).endswith(f": write {' or '.join(meant)}.")


@pytest.mark.parametrize(("text", "ways"), WRITTEN["numbers"])
def test_numbers_are_read_as_the_pages_read_them(text: str, ways: list[str]):
    assert list(readings(text)) == ways
    assert all(readings(way) == (way,) for way in ways), "what is proposed has one reading"


@pytest.mark.parametrize(
    ("text", "timestamp_ns"),
    [
        ("1769846400.123456789", 1769846400123456789),
        ("1769846400123456789", 1769846400123456789),
        ("2026-01-31T08:00:00,123456789Z", 1769846400123456789),
        ("now-5us", NOW_NS - 5000),
        ("now+9999999y", (1 << 63) - 1),
    ],
)
def test_times_keep_their_nanoseconds(text: str, timestamp_ns: int):
    assert parse_time_ns(text, NOW_NS) == timestamp_ns


@given(st.text(), st.text("now-+0123456789smhdwMyagoTZ:.,_ "))
def test_any_text_gives_a_valid_timestamp_or_none(any_text: str, likely: str):
    for text in (any_text, likely):
        timestamp_ns = parse_time_ns(text, NOW_NS)
        assert timestamp_ns is None or 0 <= timestamp_ns < 1 << 63
        seconds = parse_duration(text)
        assert seconds is None or seconds >= 0


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90", 90),
        ("1h30m", 5400),
        ("1h 30 min", 5400),
        ("0.5 days", 43_200),
        ("1,5h", 5400),
        ("1'000 ms", 1),
        ("\ufeff90s\r\n", 90),
        ("5M", None),
        ("1.000", None),
        ("8.000ms", None),
        ("250 ms", 0.25),
        ("1h30", None),
        ("-5m", None),
        ("PT1H", None),
        ("soon", None),
        ("", None),
    ],
)
def test_durations(text: str, seconds: float | None):
    assert parse_duration(text) == seconds


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("64 MiB", 1 << 26),
        ("1.5g", 3 << 29),
        ("1 024 KiB", 1 << 20),
        ("9007199254740993", 9007199254740993),
        ("5i", None),
        ("big", None),
        ("300.000", None),
        ("1.250GiB", None),
        ("0.5", None),
    ],
)
def test_sizes(text: str, size: int | None):
    assert parse_bytes(text) == size


@pytest.mark.parametrize(
    ("text", "count"),
    [("1 000", 1000), ("-3", -3), ("100.0", 100), ("1.000", None), ("1.5", None), ("1e3", None), ("٣", None)],
)
def test_counts(text: str, count: int | None):
    assert parse_count(text) == count


def test_a_limit_of_time_names_its_unit():
    assert parse_duration("7") == 7
    assert parse_duration("7", needs_unit=True) is None
    assert no_duration("7") == "'7' has no unit: write 7s, 7m, 7h or 7d."
    assert (parse_duration("0", needs_unit=True), parse_duration("7d", needs_unit=True)) == (0, 604_800)


@pytest.mark.parametrize(
    ("message", "words"),
    [
        (no_count("300.000"), "ambiguous: write 300 or 300000."),
        (no_count("1e3"), "write 1000."),
        (no_count("١٠"), "write 10."),
        (no_size("1.250GiB"), "ambiguous: write 1.25GiB or 1250GiB."),
        (no_duration("8.000ms"), "ambiguous: write 8ms or 8000ms."),
        (no_duration("1.000"), "ambiguous: write 1s or 1000s."),
        (no_duration("6M"), "ambiguous: write 6mon or 6m."),
        (no_size("big"), "write 65536, 64KiB or 2GiB."),
    ],
)
def test_a_rejection_says_what_to_write(message: str, words: str):
    assert message.endswith(words)


def test_percentages_have_no_thousands_separator():
    assert [parse_percentage(text) for text in ("1.125", "1,125", "50", "x")] == [1.125, 1.125, 50, None]


def test_stored_values_keep_their_meaning():
    assert [parse_stored_duration(text) for text in ("7", "1.000h", "5M")] == [7, 3600, 300]


@given(st.integers(0, 10**18))
def test_a_shown_duration_is_read_back(nanoseconds: int):
    assert parse_duration(format_duration(nanoseconds / 1e9)) == pytest.approx(nanoseconds / 1e9)
