"""Each service's usage compared with the previous period, and which services to inspect first."""

import pytest

from ingest.insights.releases.current import Rollback
from ingest.insights.service_stats.overview import Amount, ServiceUsage
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS
from tests.support.querying.service_fleet import Fleet, rolled_back
from tests.support.storage.pushes import samples


@pytest.fixture
def fleet() -> Fleet:
    return Fleet()


def test_services_are_sorted_by_cores_and_include_the_previous_hour(fleet: Fleet) -> None:
    fleet.ran("small", 0.5)
    fleet.ran("large", 2)
    fleet.ran("large", 1, hours_ago=1)
    found = fleet.services()
    assert list(found) == ["large", "small"]
    assert found["large"].cores == Amount(pytest.approx(2), pytest.approx(1))
    assert found["small"].cores == Amount(pytest.approx(0.5), None)


def test_steps_have_cores_and_memory_and_none_where_there_are_no_profiles(fleet: Fleet) -> None:
    fleet.ran("shop", 1, last_minutes=30)
    fleet.held("shop", 100, minutes=4)
    shop = fleet.services()["shop"]
    assert shop.cores_by_step[:12] == shop.memory_by_step[:12] == (None,) * 12
    assert sum(filter(None, shop.cores_by_step)) / 12 == pytest.approx(shop.cores.now)
    assert shop.memory_by_step[22] == 100


def test_pods_add_up(fleet: Fleet) -> None:
    for pod, size in (("a", 100), ("b", 300)):
        fleet.ran("shop", 0.25, pod=pod)
        for minutes in (5, 25, 45):
            fleet.held("shop", size, minutes=minutes, pod=pod)
    shop = fleet.services()["shop"]
    assert shop.cores.now == pytest.approx(0.5)
    assert shop.memory == Amount(400, None)


def test_a_release_is_new_when_another_one_ran_before(fleet: Fleet) -> None:
    fleet.ran("shop", 1, hours_ago=1, version="1.4")
    fleet.ran("shop", 0.9, version="1.4")
    fleet.ran("shop", 0.1, version="1.5")
    fleet.ran("same", 1, hours_ago=1, version="7")
    fleet.ran("same", 1, version="7")
    fleet.ran("first", 1, version="1")
    found = fleet.services()
    assert (found["shop"].release, found["shop"].previous_release) == ("1.5", "1.4")
    assert (found["same"].release, found["same"].previous_release) == ("7", "")
    assert (found["first"].release, found["first"].previous_release) == ("1", "")


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        ("4444444444 4455554444", ("4", "5", "5")),  # rolled back in the range
        ("4455554444 4444444444", ("4", "", None)),
        ("4444444444 4444444445", ("5", "4", None)),
        ("4444555544 4444445555", ("5", "4", None)),  # deployed again after a rollback
        ("4444444444 4445556666", ("6", "5", None)),
        ("4444444444 44bbb44444", ("4", "", "5")),  # a canary that has ended
        ("bbbbbbbbbb bbbb4bbbb4", ("5", "", None)),  # side by side, and one profile is late
    ],
)
def test_current_release_is_one_that_still_runs(fleet: Fleet, versions: str, expected: tuple[str | None, ...]) -> None:
    for back, running in enumerate(reversed(versions.replace(" ", ""))):
        for version in running.replace("b", "45"):
            fleet.push(samples(main=(1, 10**9)), 0, 3 + 6 * back, "process_cpu", service_name="shop", version=version)
    shop = fleet.services()["shop"]
    assert (shop.release, shop.previous_release, shop.rollback and shop.rollback.withdrawn) == expected


@pytest.mark.parametrize("minutes_ago", [2, 25])
def test_a_rollback_does_not_depend_on_the_length_of_the_range(minutes_ago: int) -> None:
    fleet, at_ms = rolled_back(minutes_ago), NOW_MS - minutes_ago * 60_000
    found = [fleet.services(NOW_MS - length)["shop"] for length in (HOUR_MS // 2, HOUR_MS, 24 * HOUR_MS, 168 * HOUR_MS)]
    assert {(one.release, one.rollback) for one in found} == {("1.4", Rollback("1.5", (at_ms - 1) // 60_000 * 60_000))}


@pytest.mark.parametrize("hours", [6, 24, 168])
def test_time_before_the_first_profile_does_not_count(fleet: Fleet, hours: int) -> None:
    for minutes in range(1, 131):
        fleet.push(samples(main=(1, 30 * 10**9)), 0, minutes, "process_cpu", service_name="shop")
    assert fleet.overview(NOW_MS - hours * HOUR_MS).cores == pytest.approx(0.5, rel=0.001)


@pytest.mark.parametrize(
    ("shop", "batch"),
    [(range(1, 61), range(1, 61)), (range(1, 61), range(20, 50)), (range(1, 31), range(31, 61))],
    ids=["at the same time", "one for half of the time", "one after the other"],
)
def test_memory_is_averaged_over_the_time_that_a_service_ran(fleet: Fleet, shop: range, batch: range) -> None:
    for service, size, times in (("shop", 100, shop), ("batch", 1000, batch)):
        for minutes in times:
            fleet.held(service, size, minutes=minutes)
    assert {name: one.memory.now for name, one in fleet.services().items()} == {"shop": 100, "batch": 1000}


def test_time_that_two_profilers_saw_counts_once(fleet: Fleet) -> None:
    fleet.ran("shop", 2)
    fleet.ran("shop", 1, __name__="ebpf")
    assert fleet.services()["shop"].cores.now == pytest.approx(2)


def test_a_service_that_was_started_shortly_before_the_hour_has_nothing_to_compare_with(fleet: Fleet) -> None:
    fleet.held("shop", 100, hours_ago=1)
    for minutes in (5, 25, 45):
        fleet.held("shop", 100, minutes=minutes)
    assert fleet.services()["shop"].memory == Amount(100, None)


@pytest.mark.parametrize(
    ("minutes_now", "minutes_before", "amount"),
    [
        (60, 60, (1, 1)),
        (60, 30, (1, None)),  # started half an hour earlier: comparing would show twice the usage now
        (30, 60, (1, 1)),  # paused, and unchanged since then
        (30, 30, (1, 1)),
        (30, 12, (1, None)),
        (60, 0, (1, None)),
    ],
)
def test_cores_are_compared_with_as_much_time_with_profiles_before(
    fleet: Fleet, minutes_now: int, minutes_before: int, amount: tuple[float, float | None]
) -> None:
    fleet.ran("shop", 1, last_minutes=minutes_now)
    fleet.ran("shop", 1, hours_ago=1, last_minutes=minutes_before)
    now, before = amount
    assert fleet.services()["shop"].cores == Amount(pytest.approx(now), before and pytest.approx(before))


def test_service_seen_only_in_the_previous_hour_is_not_listed(fleet: Fleet) -> None:
    fleet.ran("gone", 1, hours_ago=1)
    fleet.ran("here", 1)
    assert list(fleet.services()) == ["here"]


@pytest.mark.parametrize(
    ("usage", "count"),
    [
        (ServiceUsage("more cores", Amount(1.5, 1)), 1),
        (ServiceUsage("as ever", Amount(1.1, 1)), 0),
        (ServiceUsage("too small to matter", Amount(0.1, 0.01)), 0),
        (ServiceUsage("new", Amount(5, None)), 0),
        (ServiceUsage("a leak", Amount(1, 1), memory=Amount(300, 100)), 1),
        (ServiceUsage("both", Amount(9, 1), memory=Amount(300, 100)), 2),
    ],
    ids=lambda one: getattr(one, "name", ""),
)
def test_unusual_increase_is_highlighted(usage: ServiceUsage, count: int) -> None:
    assert len(usage.reasons(cores_of_all=10)) == count


def test_a_new_release_is_named_with_the_rise() -> None:
    usage = ServiceUsage("shop", Amount(2, 1), release="1.5", previous_release="1.4")
    assert any("1.5" in reason for reason in usage.reasons(2))
