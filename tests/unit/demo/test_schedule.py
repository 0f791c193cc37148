"""The demo's schedule: which profiles it pushes, and when."""

import itertools
from collections import defaultdict

import pytest

from ingest.demo.library import load_recordings
from ingest.demo.programs.collect import OPTIONAL_NAMES
from ingest.demo.schedule import DAY_SECONDS, STREAMS, Push, release_time, schedule
from ingest.profiles.labels.labels import prepare_series_labels
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_SECOND

RECORDINGS = load_recordings()
END_NS = 1_795_215_000_123_456_789
START_NS = END_NS - 58 * 60 * NS_PER_SECOND
INTERVAL_SECONDS = 15
RELEASE_NS = release_time(START_NS, END_NS)


def pushes(start_ns: int = START_NS, end_ns: int = END_NS) -> list[Push]:
    return list(schedule(RECORDINGS, start_ns, end_ns, INTERVAL_SECONDS, RELEASE_NS))


def test_every_time_lies_in_the_range_and_the_oldest_come_first() -> None:
    times = [push.time_ns for push in pushes()]

    assert times == sorted(times)
    assert times[0] >= START_NS
    assert times[-1] < END_NS


def test_every_stream_pushes_once_per_interval() -> None:
    by_series: dict[tuple[tuple[str, str], ...], list[int]] = defaultdict(list)
    for push in pushes():
        if push.recording.labels["__name__"] not in OPTIONAL_NAMES:
            by_series[tuple(pair for pair in push.labels if pair[0] != "version")].append(push.time_ns)

    one_interval = pushes(END_NS - INTERVAL_SECONDS * NS_PER_SECOND)
    assert len([push for push in one_interval if not push.recording.sent_with]) == len(STREAMS)
    for times in by_series.values():
        assert {later - earlier for earlier, later in itertools.pairwise(times)} == {INTERVAL_SECONDS * NS_PER_SECOND}


def test_a_second_run_a_minute_later_repeats_what_both_cover() -> None:
    minute_ns = 60 * NS_PER_SECOND
    later = pushes(START_NS + minute_ns, END_NS + minute_ns)

    assert [push for push in later if push.time_ns < END_NS - INTERVAL_SECONDS * NS_PER_SECOND] == [
        push
        for push in pushes()
        if push.time_ns >= later[0].time_ns and push.time_ns < END_NS - INTERVAL_SECONDS * NS_PER_SECOND
    ]


@pytest.mark.parametrize(
    "cut_ns", [START_NS + 1, START_NS + 61 * NS_PER_SECOND, END_NS - 7 * NS_PER_SECOND, END_NS - 1], ids=str
)
def test_adjacent_ranges_neither_skip_nor_repeat_pushes(cut_ns: int) -> None:
    assert [*pushes(START_NS, cut_ns), *pushes(cut_ns, END_NS)] == pushes()


@pytest.mark.parametrize("minutes", [4, 58, 180])
def test_a_history_of_any_length_has_one_rollout_of_each_python_service(minutes: int) -> None:
    start_ns = END_NS - minutes * 60 * NS_PER_SECOND
    history = [dict(one.labels) for one in schedule(RECORDINGS, start_ns, END_NS, 60, release_time(start_ns, END_NS))]

    for service, expected in (("checkout", ["1.4.0", "1.5.0"]), ("tracking", ["2.3.0", "2.4.0"])):
        versions = [one["version"] for one in history if (one["service_name"], one["region"]) == (service, "eu-west")]
        assert [version for version, _ in itertools.groupby(versions)] == expected


def test_the_load_rises_and_falls_over_the_day_of_the_shop() -> None:
    loads = [
        push.recording.load
        for push in pushes(END_NS - DAY_SECONDS * NS_PER_SECOND)
        if push.recording.kind == "go_cpu" and ("region", "eu-west") in push.labels
    ]
    quarter = len(loads) // 8
    around_peak = (
        loads[: 2 * quarter],
        loads[2 * quarter : 4 * quarter],
        loads[4 * quarter : 6 * quarter],
        loads[6 * quarter :],
    )
    means = sorted(sum(part) / len(part) for part in around_peak)

    assert means[-1] > 1.3 * means[0]


def test_labels_pass_validation_unchanged() -> None:
    for labels in {push.labels for push in pushes()}:
        assert prepare_series_labels(labels, Limits()) == labels
