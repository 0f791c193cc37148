"""How long a gauge profile is valid, and which process it belongs to."""

from dataclasses import replace

import numpy as np
import pytest

from ingest.profiles.fast_path import FastPathDecoder
from ingest.profiles.gauges import process_of, validity_ends
from ingest.profiles.labels.labels import prepare_series_labels
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import PreparedProfile, prepare_message
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import Labels
from tests.support.profiles.pprof_model import ANY_TIME, NOW_NS, SERIES, Profile, Sample

MAIN = ("main", "a.go", 1)
SESSION = ("__session_id__", "0123456789abcdef")


def holds(seconds: list[int], duration: int = 0, now: int = 0, has_session: bool = False) -> list[int]:
    time_ns, count = np.array(seconds) * 10**9, len(seconds)
    ends = validity_ends(
        np.zeros(count, np.uint64), time_ns, np.full(count, duration * 10**9), np.full(count, has_session), now * 10**9
    )
    return ((ends - time_ns) // 10**9).tolist()


@pytest.mark.parametrize(
    ("seconds", "duration", "expected"),
    [
        pytest.param([0, 14, 30], 15, [14, 16, 16], id="jitter"),
        pytest.param([30, 0, 15, 15], 0, [15, 15, 15, 15], id="any order, and repeated timestamps"),
        pytest.param([0, 15, 105, 120], 0, [15, 90, 15, 15], id="lost pushes"),
        pytest.param([0, 15, 600, 615], 0, [15, 15, 15, 15], id="an outage"),
        pytest.param([0, 15, 600, 1200, 1215], 0, [15, 15, 60, 15, 15], id="one profile between two outages"),
        pytest.param([0, 3600, 7200], 0, [3600] * 3, id="hourly"),
        pytest.param([0, 7200], 0, [60, 60], id="too far apart"),
        pytest.param([0], 10, [10], id="alone, with a duration"),
        pytest.param([0, 3, 15, 18], 15, [15, 12, 15, 15], id="two senders in one series"),
        pytest.param([0, 15, 30], 900, [15, 15, 15], id="the age of the process as duration"),
    ],
)
def test_gauge_value_lasts_until_the_next_profile(seconds: list[int], duration: int, expected: list[int]) -> None:
    assert holds(seconds, duration) == expected


@pytest.mark.parametrize("interval", [10, 15, 60])
@pytest.mark.parametrize("missed", [2, 3, 7])
@pytest.mark.parametrize("last_gap", [1, 4, 10])
def test_a_process_that_returns_with_equal_labels_counts_as_one_with_other_labels(
    interval: int, missed: int, last_gap: int
) -> None:
    first = [0, interval, 2 * interval, 2 * interval + last_gap]
    second = [first[-1] + (missed + 1 + number) * interval for number in range(3)]
    assert holds(first + second, 1) == holds(first, 1) + holds(second, 1)


def test_a_session_id_shows_that_a_missed_upload_was_only_lost() -> None:
    assert holds([0, 15, 105, 120], 15, has_session=True) == [15, 90, 15, 15]


def test_additional_uploads_do_not_make_the_regular_gap_between_them_a_missed_one() -> None:
    assert holds([0, 1, 10, 11], 1) == [1, 9, 1, 1]


@pytest.mark.parametrize(("now", "expected"), [(20, 15), (40, 25), (59, 44), (60, 15)])
def test_newest_gauge_value_lasts_until_the_next_profile_is_overdue(now: int, expected: int) -> None:
    assert holds([0, 15], now=now) == [15, expected]


def stored(sample_type: str, pairs: Labels, limits: Limits = ANY_TIME) -> list[Labels]:
    """Return the series of a profile with one labelled and one plain sample. Both decoders must agree on them."""
    labels = prepare_series_labels(pairs, limits)
    assert not isinstance(labels, Rejection)
    samples = [Sample((MAIN,), (1,), (("route", "/a"),)), Sample((MAIN,), (2,))]
    data = Profile(samples, types=((sample_type, "count"),)).encode()
    slow, fast = (
        prepare_message(data, "a", labels, limits, NOW_NS, as_label_sets=True),
        FastPathDecoder("a", labels, limits).read(data, NOW_NS),
    )
    assert isinstance(slow, PreparedProfile)
    assert fast is not None
    assert {group.labels for group in fast.groups} == {group.labels for group in slow.groups}
    return [group.labels for group in slow.groups]


def test_the_samples_of_a_gauge_profile_are_of_one_process_per_session() -> None:
    first, second = (stored("goroutine", (*SERIES, ("__session_id__", session))) for session in "12")
    assert [len({process_of(one) for one in series}) for series in (first, second, first + second)] == [1, 1, 2]
    assert len(first) == 2


def test_a_sample_label_is_recognised_after_a_rule_has_renamed_it() -> None:
    rules = "[{source_labels: [route], regex: '(.+)', target_label: path}, {action: labeldrop, regex: route}]"
    series = stored("goroutine", SERIES, replace(ANY_TIME, ingestion_relabeling_rules=rules))
    assert (len(series), len({process_of(one) for one in series})) == (2, 1)


def test_other_profiles_drop_the_session_so_that_a_restart_makes_no_new_series() -> None:
    assert stored("samples", (*SERIES, SESSION)) == stored("samples", SERIES)
