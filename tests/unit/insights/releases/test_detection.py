"""A release begins only where a label value replaces another value."""

from dataclasses import replace

import pytest

from ingest.insights.releases.detection import Release, Releases, releases_in
from ingest.profiles.labels.selector import Matcher
from ingest.querier.history import FunctionHistory, HistoryQuery, Span
from ingest.querier.types import Selection
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import CPU, CPU_PERIOD, Group, samples

TYPE = ProfileType("process_cpu", CPU[0].name, CPU[0].unit, CPU_PERIOD.name, CPU_PERIOD.unit)
QUIET = 5


@pytest.mark.parametrize(
    ("seen", "begun"),
    [
        pytest.param({"1": range(50), "2": range(50, 90)}, [("2", 50, "1")], id="one follows another"),
        pytest.param({"1": range(90), "2": range(50, 90)}, [("2", 50, "1")], id="one comes beside another"),
        pytest.param({"1": []}, [], id="its only profiles are before the range"),
        pytest.param({"1": range(90)}, [], id="there is one only"),
        pytest.param({"1": range(90), "2": range(2, 90)}, [], id="both run from the start, one a little late"),
        pytest.param({"1": range(0, 90, 4), "2": range(2, 90, 4)}, [], id="both run with short breaks"),
        pytest.param({"1": [*range(20), *range(60, 90)]}, [], id="the service pauses"),
        pytest.param(
            {"1": [*range(30), *range(60, 90)], "2": range(30, 60)},
            [("2", 30, "1"), ("1", 60, "2")],
            id="one is taken back",
        ),
        pytest.param(
            {"1": range(90), "2": [*range(20), *range(60, 90)]}, [("2", 60, "1")], id="one is rolled out a second time"
        ),
        pytest.param(
            {"1": range(90), "2": range(30, 90), "3": range(60, 90)},
            [("2", 30, "1"), ("3", 60, "2")],
            id="each follows the newest",
        ),
        pytest.param(
            {"1": range(30), "2": range(30, 32), "3": range(32, 90)},
            [("2", 30, "1"), ("3", 32, "2")],
            id="one is replaced at once",
        ),
        pytest.param(
            {"2": range(60), "1": range(1, 20), "3": range(40, 90)},
            [("3", 40, "2")],
            id="the range starts during a rollout",
        ),
    ],
)
def test_release_begins_where_a_value_replaces_another(seen, begun):
    found = releases_in({("shop", value): times for value, times in seen.items()}, QUIET)
    assert [(one.value, one.first_seen_ms, one.before) for one in found] == begun


def test_services_have_releases_of_their_own():
    seen = {("a", "1"): range(90), ("b", "2"): range(50, 90), ("c", "1"): range(90), ("c", "2"): range(40, 90)}
    assert releases_in(seen, QUIET) == (Release("c", "2", 40, "1"),)


class Sums:
    """A fake history that has no lines and reports the given ranges as missing."""

    def __init__(self, missing: tuple[Span, ...], labels: tuple[str, ...] = ("service_name", "version")) -> None:
        self.missing, self.labels, self.asked = missing, frozenset(labels), 0

    def of(self, query: HistoryQuery) -> FunctionHistory:
        assert (query.function, query.group_by) == (None, ("service_name", "version"))
        self.asked += 1
        return FunctionHistory((), Span(query.start_ms, query.end_ms), self.missing)


def profile(minutes_ago: int, version: str) -> Group:
    labels = (("__name__", "process_cpu"), ("service_name", "shop"), ("version", version))
    return Group(samples(main=1), minutes_ago, (NOW_MS - minutes_ago * 60_000) * 1_000_000, labels)


@pytest.fixture
def sources() -> MemorySources:
    """An hour in which version 2 replaced version 1 in the middle."""
    sources = MemorySources()
    for owner in ("a", "b"):
        sources.add(owner, *(profile(minute, "1" if minute > 30 else "2") for minute in range(1, 60)))
    return sources


def selection(hours: int, *matchers: Matcher) -> Selection:
    return Selection((TENANT,), matchers, TYPE, NOW_MS - hours * HOUR_MS, NOW_MS)


def test_releases_of_a_short_range_come_from_profiles(sources):
    result = Releases(sources.querier(), Sums(())).of(selection(1), "version")
    [release] = result.value
    assert (release.service_name, release.value, release.before) == ("shop", "2", "1")
    assert 0 <= NOW_MS - 30 * 60_000 - release.first_seen_ms <= HOUR_MS // 120
    assert (result.profiles, result.sources.complete) == (59, True)


def test_long_range_reads_profiles_only_where_rollups_are_missing(sources):
    sources.add("a", profile(600, "1"))
    sources.add("b", profile(600, "1"))
    sums = Sums((Span(NOW_MS - HOUR_MS, NOW_MS),))
    result = Releases(sources.querier(), sums).of(selection(720, Matcher("service_name", "=", "shop")), "version")
    assert (result.profiles, sums.asked) == (59, 1)


@pytest.mark.parametrize(
    ("matchers", "sums"),
    [
        pytest.param((), Sums(()), id="no service is named"),
        pytest.param((Matcher("service_name", "=", "shop"),), Sums((), ("service_name",)), id="sums lack the label"),
        pytest.param(
            (Matcher("service_name", "=", "shop"),), Sums(tuple(Span(at, at + 1) for at in range(5))), id="many gaps"
        ),
    ],
)
def test_releases_of_a_long_range_come_from_profiles_without_usable_rollups(sources, matchers, sums):
    assert Releases(sources.querier(), sums).of(selection(720, *matchers), "version").profiles == 59


def test_a_release_is_found_although_its_predecessor_ran_only_at_the_start_of_the_range() -> None:
    seen = {("shop", "1.0"): [0, 30], ("shop", "1.1"): range(60, 3600, 30)}
    assert releases_in(seen, quiet_ms=180) == (Release("shop", "1.1", 60, "1.0"),)


def releases_of_uploads(hours: int, uploads: list[tuple[int, str]]) -> list[tuple[str, str, int]]:
    """``uploads`` and the result have the seconds since half an hour ago."""
    sources, origin_ms = MemorySources(), NOW_MS - HOUR_MS // 2
    groups = [
        replace(profile(number, version), time_ns=(origin_ms + 1000 * second) * 10**6)
        for number, (second, version) in enumerate(uploads)
    ]
    for owner in ("a", "b"):
        sources.add(owner, *groups)
    found = Releases(sources.querier(), Sums(())).of(selection(hours), "version", with_quick_rollbacks=True)
    return [(one.value, one.before, round((one.first_seen_ms - origin_ms) / 1000)) for one in found.value]


@pytest.mark.parametrize("hours", [1, 6, 24])
@pytest.mark.parametrize(("first", "seconds"), [(40, 40), (600, 40), (600, 120), (300, 170)])
def test_a_quick_rollback_is_listed_whatever_the_range(hours: int, first: int, seconds: int) -> None:
    uploads = [(second, "2" if first <= second < first + seconds else "1") for second in range(0, 900, 10)]
    found = releases_of_uploads(hours, uploads)
    assert [(value, before) for value, before, _ in found] == [("2", "1"), ("1", "2")]
    assert [second for _, _, second in found] == pytest.approx([first, first + seconds], abs=5)


def test_a_brief_canary_is_followed_by_no_rollback() -> None:
    uploads = [*((second, "1") for second in range(0, 900, 10)), *((second, "2") for second in range(603, 650, 10))]
    assert [(value, before) for value, before, _ in releases_of_uploads(1, uploads)] == [("2", "1")]
