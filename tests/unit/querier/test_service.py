"""The querier: stacks, timelines, and the limits of both."""

import contextlib
from collections.abc import Callable
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from ingest.profiles.sample_filter import ExemplarKind
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, QueryResult, Selection, TimeSeries
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.querying.selections import TYPE, selection
from tests.support.storage.pushes import Group, Sample, plain, samples

DAY_MS = 24 * HOUR_MS
A_DAY_OF_A_WEEK = Limits(max_query_lookback_ns=7 * NS_PER_DAY, max_query_length_ns=NS_PER_DAY)


@pytest.fixture
def sources() -> MemorySources:
    made = MemorySources()
    recent = (NOW_MS - HOUR_MS) * 1_000_000
    made.add("a", Group(samples(main=(7, 7)), number=1, time_ns=recent))
    return made


@pytest.mark.parametrize(
    ("start_ms", "end_ms", "reason"),
    [
        pytest.param(0, NOW_MS, Reason.MISSING_TIME_RANGE, id="no start"),
        pytest.param(NOW_MS, 0, Reason.MISSING_TIME_RANGE, id="no end"),
        pytest.param(NOW_MS, NOW_MS - 1, Reason.INVALID_TIME_RANGE, id="start after end"),
        pytest.param(NOW_MS - DAY_MS - 1, NOW_MS, Reason.QUERY_LIMIT, id="longer than a day"),
        pytest.param(1, NOW_MS, Reason.QUERY_LIMIT, id="longer than a day after the start was moved up"),
    ],
)
def test_a_range_that_breaks_a_rule_is_rejected(
    sources: MemorySources, start_ms: int, end_ms: int, reason: Reason
) -> None:
    with pytest.raises(QueryRejectedError) as raised:
        sources.querier(A_DAY_OF_A_WEEK).merge_stacktraces(selection(start_ms, end_ms), 0)
    assert raised.value.rejection.reason is reason
    assert sources.asked == 0


def test_unreadable_range_is_rejected_and_not_reported_as_empty(sources: MemorySources) -> None:
    querier = sources.querier(A_DAY_OF_A_WEEK)
    old = selection(1000, 4000)
    for run_query in (
        lambda: querier.merge_stacktraces(old, 0),
        lambda: querier.merge_profile(old, None),
        lambda: querier.diff(old, selection(NOW_MS - HOUR_MS, NOW_MS), 0),
        lambda: querier.select_series(old, 1000, (), None, False),
        lambda: querier.heatmap(old, 1000, (), None, ExemplarKind.INDIVIDUAL, exemplars=False),
        lambda: querier.profile_types((TENANT,), 1000, 4000),
        lambda: querier.series(old, ()),
        lambda: querier.cost(old),
    ):
        with pytest.raises(QueryRejectedError, match="max_query_lookback") as raised:
            run_query()
        assert raised.value.rejection.reason is Reason.QUERY_LIMIT
        assert "1970-01-01 00:00 UTC" in raised.value.rejection.message
    assert sources.asked == 0


def test_a_range_that_reaches_beyond_the_lookback_is_moved_up(sources: MemorySources) -> None:
    limits = Limits(max_query_lookback_ns=2 * NS_PER_HOUR, max_query_length_ns=NS_PER_DAY)
    result = sources.querier(limits).merge_stacktraces(selection(1000, NOW_MS), 0)
    assert result.value.total == 7


def test_any_range_can_be_queried_by_default(sources: MemorySources) -> None:
    sources.add("a", Group(samples(main=(5, 5)), number=2, time_ns=(NOW_MS - 30 * DAY_MS) * 1_000_000))
    assert sources.querier().merge_stacktraces(selection(NOW_MS - 30 * DAY_MS, NOW_MS), 0).value.total == 12


def test_limits_of_zero_are_off(sources: MemorySources) -> None:
    limits = Limits(max_query_lookback_ns=0, max_query_length_ns=0)
    assert sources.querier(limits).merge_stacktraces(selection(-5, 2**62), 0).value.total == 7


def test_labels_without_a_range_are_those_of_the_last_hour(sources: MemorySources) -> None:
    found = sources.querier().label_values(Selection((TENANT,), (), None, 0, 0), "service_name")
    assert found.value == ("checkout",)


@pytest.mark.parametrize(
    ("max_nodes", "reason"),
    [
        pytest.param(-1, Reason.BAD_REQUEST, id="a negative number of nodes"),
        pytest.param(1_048_577, Reason.FLAMEGRAPH_LIMIT, id="more nodes than allowed"),
    ],
)
def test_a_number_of_nodes_that_breaks_a_rule_is_rejected(
    sources: MemorySources, max_nodes: int, reason: Reason
) -> None:
    query = selection(NOW_MS - 2 * HOUR_MS, NOW_MS)
    for run_query in (sources.querier().merge_stacktraces, sources.querier().merge_profile):
        with pytest.raises(QueryRejectedError) as raised:
            run_query(query, max_nodes)
        assert raised.value.rejection.reason is reason


def test_truncation_keeps_the_total(sources: MemorySources) -> None:
    at = (NOW_MS - HOUR_MS) * 1_000_000
    sources.add("a", Group(samples(**{f"main__f{n}": (n + 1, 1) for n in range(50)}), number=2, time_ns=at))
    query = selection(NOW_MS - 2 * HOUR_MS, NOW_MS)
    whole, cut = (sources.querier().merge_stacktraces(query, nodes).value for nodes in (0, 3))
    assert whole.total == cut.total == 7 + sum(range(1, 51))
    assert "other" in cut.names
    assert len(cut.names) < len(whole.names)


def test_a_merged_profile_is_whole_unless_nodes_bound_it(sources: MemorySources) -> None:
    at = (NOW_MS - HOUR_MS) * 1_000_000
    sources.add("a", Group(samples(**{f"main__f{n}": (n + 1, 1) for n in range(50)}), number=2, time_ns=at))
    query = selection(NOW_MS - 2 * HOUR_MS, NOW_MS)
    whole, cut = (sources.querier().merge_profile(query, nodes).value for nodes in (None, 3))
    assert b"f1" in whole
    assert b"other" in cut
    assert len(cut) < len(whole) / 4


def test_a_merged_profile_of_nothing_is_empty(sources: MemorySources) -> None:
    other = ProfileType("memory", "alloc_space", "bytes", "space", "bytes")
    query = Selection((TENANT,), (), other, NOW_MS - 2 * HOUR_MS, NOW_MS)
    assert sources.querier().merge_profile(query, None).value == b""


UNLIMITED = Limits(max_query_lookback_ns=0, max_query_length_ns=0)
#: Unix milliseconds as a message can hold them: the ends of 64 bits, of nanoseconds in 64 bits, and now.
TIMES = st.integers(-(2**63), 2**63 - 1) | st.sampled_from(
    [0, 1, -1, NOW_MS, NOW_MS - 1, 2**63 // 10**6, -(2**63) // 10**6]
)
STEPS = st.integers(1, 10**12)

QUERIES: dict[str, Callable[[Querier, Selection, int], object]] = {
    "label_names": lambda querier, sel, step: querier.label_names(sel),
    "merge_stacktraces": lambda querier, sel, step: querier.merge_stacktraces(sel, 0),
    "merge_profile": lambda querier, sel, step: querier.merge_profile(sel, None),
    "select_series": lambda querier, sel, step: querier.select_series(
        sel, step, (), None, False, ExemplarKind.INDIVIDUAL
    ),
    "heatmap": lambda querier, sel, step: querier.heatmap(sel, step, (), None, ExemplarKind.INDIVIDUAL, True),
    "cost": lambda querier, sel, step: querier.cost(sel),
    "diff": lambda querier, sel, step: querier.diff(sel, sel, 0),
}


@pytest.mark.parametrize("method", QUERIES)
@pytest.mark.parametrize("limits", [Limits(), UNLIMITED], ids=["limited", "unlimited"])
@given(start_ms=TIMES, end_ms=TIMES, step_ms=STEPS)
def test_any_numeric_parameters_give_a_result_or_a_rejection(
    method: str, limits: Limits, start_ms: int, end_ms: int, step_ms: int
) -> None:
    sources = MemorySources()
    sources.add("a", Group(samples(main=1), number=1, time_ns=NOW_MS * 1_000_000))
    with contextlib.suppress(QueryRejectedError):
        QUERIES[method](sources.querier(limits), Selection((TENANT,), (), TYPE, start_ms, end_ms), step_ms)


@given(start_ms=st.integers(-(2**63) // 10**6 + 2, NOW_MS), step_ms=STEPS)
def test_a_profile_is_in_its_step_however_far_back_the_range_begins(start_ms: int, step_ms: int) -> None:
    sources = MemorySources()
    sources.add("a", Group(samples(main=1), number=1, time_ns=NOW_MS * 1_000_000))
    start_ms = start_ms or 1
    selection = Selection((TENANT,), (), TYPE, start_ms, NOW_MS)
    (line,) = sources.querier(UNLIMITED).select_series(selection, step_ms, (), None, average=False).value
    assert line.timestamps_ms == [start_ms + -(-(NOW_MS - start_ms) // step_ms) * step_ms]


START = NOW_MS - HOUR_MS
STEP = 15_000


def profile(number: int, offset_ms: int, value: int, region: str = "eu") -> Group:
    return Group(
        (Sample(plain("main"), (value, 0)),),
        number=number,
        time_ns=(START + offset_ms) * 1_000_000,
        labels=(("__name__", "process_cpu"), ("region", region), ("service_name", "checkout")),
    )


def run_query(
    sources: MemorySources, group_by: tuple[str, ...] = (), limit: int | None = None, average: bool = False
) -> QueryResult[tuple[TimeSeries, ...]]:
    selection = Selection((TENANT,), (), TYPE, START, START + 4 * STEP)
    return sources.querier().select_series(selection, STEP, group_by, limit, average)


def points(series: TimeSeries) -> list[tuple[int, float]]:
    return [(timestamp - START, value) for timestamp, value in zip(series.timestamps_ms, series.values, strict=True)]


@pytest.mark.parametrize(
    ("offset_ms", "point"),
    [
        pytest.param(-STEP, None, id="exactly a step before the start is outside"),
        pytest.param(-STEP + 1, 0, id="just after it belongs to the first point"),
        pytest.param(0, 0, id="the start itself belongs to the first point"),
        pytest.param(1, STEP, id="just after the start belongs to the second point"),
        pytest.param(STEP, STEP, id="a row on a point belongs to it"),
        pytest.param(4 * STEP, 4 * STEP, id="the end is inside"),
        pytest.param(4 * STEP + 1, None, id="after the end is outside"),
    ],
)
def test_a_row_belongs_to_the_point_at_or_after_it(offset_ms: int, point: int | None) -> None:
    sources = MemorySources()
    sources.add("a", profile(1, offset_ms, 5))
    found = [points(series) for series in run_query(sources).value]
    assert found == ([] if point is None else [[(point, 5.0)]])


@pytest.mark.parametrize("point", [0, STEP, 4 * STEP])
def test_a_row_within_the_millisecond_of_a_point_belongs_to_it(point: int) -> None:
    """Points have millisecond timestamps, and a query that starts exactly at a profile's time includes that profile."""
    sources = MemorySources()
    sources.add("a", replace(profile(1, point, 5), time_ns=(START + point) * 1_000_000 + 999_999))
    assert [points(series) for series in run_query(sources).value] == [[(point, 5.0)]]


def test_steps_without_rows_are_left_out_and_rows_of_one_step_are_summed_or_averaged() -> None:
    sources = MemorySources()
    sources.add("a", profile(1, 1, 2), profile(2, 2, 4), profile(3, 3 * STEP, 10))
    assert points(run_query(sources).value[0]) == [(STEP, 6.0), (3 * STEP, 10.0)]
    assert points(run_query(sources, average=True).value[0]) == [(STEP, 3.0), (3 * STEP, 10.0)]


def test_groups_carry_only_the_labels_requested_and_the_largest_comes_first() -> None:
    sources = MemorySources()
    sources.add("a", profile(1, 1, 2, "eu"), profile(2, 1, 9, "us"))
    found = run_query(sources, ("region", "nothing")).value
    assert [series.labels for series in found] == [(("region", "us"),), (("region", "eu"),)]
    assert [series.labels for series in run_query(sources, ("region",), limit=1).value] == [(("region", "us"),)]


def test_a_step_below_a_millisecond_is_rejected() -> None:
    with pytest.raises(QueryRejectedError, match="millisecond"):
        MemorySources().querier().select_series(Selection((TENANT,), (), TYPE, 1, 2), 0, (), None, False)


rows = st.lists(st.tuples(st.integers(-2 * STEP, 5 * STEP), st.integers(1, 100), st.sampled_from("ab")), max_size=12)


@given(rows, st.lists(st.sets(st.sampled_from("xyz"), min_size=1), min_size=12, max_size=12))
@example([(0, 98, "a"), (-1, 98, "a"), (-2, 1, "a"), (-3, 1, "a")], [{"y"}, {"x"}, {"x"}, {"y"}, *[{"x"}] * 8])
def test_replicas_with_any_holes_give_the_timeline_of_a_naive_sum(
    drawn: list[tuple[int, int, str]], holders: list[set[str]]
) -> None:
    sources = MemorySources()
    for owner in "xyz":
        sources.add(owner)
    expected: dict[str, dict[int, int]] = {}
    for number, (offset_ms, value, region) in enumerate(drawn):
        for owner in sorted(holders[number]):
            sources.add(owner, profile(number, offset_ms, value, region))
        point = -(-offset_ms // STEP) * STEP
        if -STEP < offset_ms <= 4 * STEP:
            group = expected.setdefault(region, {})
            group[point] = group.get(point, 0) + value
    found = {series.labels[0][1]: dict(points(series)) for series in run_query(sources, ("region",)).value}
    assert found == {region: {at: float(total) for at, total in group.items()} for region, group in expected.items()}
