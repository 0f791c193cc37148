"""The ranges of a history that may lack profiles are few, sorted and within the requested range."""

import pytest

from ingest.querier.history import Span, join_spans, whole_hours


@pytest.mark.parametrize(
    ("spans", "joined"),
    [
        pytest.param([], [], id="nothing is missing"),
        pytest.param([(30, 40), (12, 15)], [(12, 15), (30, 40)], id="in the order of time"),
        pytest.param([(12, 15), (15, 18), (13, 14), (17, 20)], [(12, 20)], id="what touches or overlaps is one"),
        pytest.param([(0, 12), (45, 99)], [(10, 12), (45, 50)], id="cut at the range"),
        pytest.param(
            [(0, 10), (50, 60), (70, 80), (30, 20)], [], id="what lies outside or ends before it begins is none"
        ),
    ],
)
def test_spans_are_joined_within_a_range(spans: list[tuple[int, int]], joined: list[tuple[int, int]]) -> None:
    found = join_spans((Span(*span) for span in spans), within=Span(10, 50))
    assert [(span.from_ms, span.until_ms) for span in found] == joined


def test_a_range_until_the_end_of_time_can_be_written_in_nanoseconds() -> None:
    assert 2**63 - 3600 * 10**9 <= whole_hours(0, (2**63 - 1) // 10**6).until_ns < 2**63
