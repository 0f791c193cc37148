"""Missing work is reported once, with true figures. What only resembles it is not."""

from collections.abc import Callable

import pytest

from ingest.insights.findings.shortfalls.wording import shortfall_finding
from ingest.insights.findings.suppression import SuppressionRule
from tests.support.shortfalls.faults import FAULTS, faulty_fleet, minutes_to_report
from tests.support.shortfalls.fleet import DAY, HOUR, WEEK, Fleet
from tests.support.shortfalls.harmless import HarmlessFleet

ONSET = 60


def texts(fleet: Fleet, onset: int = ONSET) -> list[str]:
    return [shortfall_finding(shortfall).text for _, shortfall in fleet.reports(range(onset, onset + 30))]


def shop(minutes: int = 2 * HOUR, seed: int = 0, restarts: tuple[int, ...] = ()) -> Fleet:
    fleet = Fleet(minutes, seed)
    fleet.run("shop", restarts=restarts)
    return fleet


@pytest.mark.parametrize("fault", FAULTS)
def test_lost_work_is_reported_in_time_within_the_first_hour(fault: str) -> None:
    cases = [(20, 1.0)] if fault == "rate" else [(10, 1.0), (100, 0.5)]

    assert max(minutes_to_report(fault, *case, 0, seed) for case in cases for seed in range(8)) <= FAULTS[fault]


@pytest.mark.parametrize("fault", FAULTS)
def test_a_shortfall_outlasts_its_baseline_and_ends_with_the_fault(fault: str) -> None:
    fleet = faulty_fleet(fault, 30, 1.0, ONSET, 200, seed=1)

    listed = {minute: len(state.shortfalls) for minute, state, _ in fleet.states(range(ONSET, ONSET + 260, 5))}

    assert {listed[minute] for minute in listed if ONSET + 15 <= minute <= ONSET + 200} == {1}
    assert {listed[minute] for minute in listed if minute >= ONSET + 205} == {0}


@pytest.mark.parametrize("fault", ["destination", "retries", "queue"])
def test_half_of_little_work_is_reported_in_time_if_its_demand_is_known(fault: str) -> None:
    assert sum(minutes_to_report(fault, 10, 0.5, 0, seed) <= FAULTS[fault] for seed in range(40)) >= 37


@pytest.mark.parametrize(("fault", "listed"), [("statuses", 1), ("destination", 0)])
def test_only_a_severe_shortfall_is_listed_for_more_than_three_days(fault: str, listed: int) -> None:
    *_, (_, state, _) = faulty_fleet(fault, 30, 1.0, ONSET, 4 * DAY, seed=1).states(range(ONSET + 9, 4 * DAY, HOUR))

    assert len(state.shortfalls) == listed


@pytest.mark.parametrize("fault", FAULTS)
def test_a_burst_is_not_reported(fault: str) -> None:
    for seed in range(5):
        assert texts(faulty_fleet(fault, 30, 1.0, ONSET + seed / 5, 2.5, seed)) == []


def crawler(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", fleet.arrivals(20))
    fleet.serve("shop", "GET /", fleet.arrivals(200 * fleet.during(ONSET)), "HTTP 404")


def retries_that_succeed(fleet: Fleet) -> None:
    fleet.attempt("shop", "http partner:443", calls := fleet.arrivals(30))
    fleet.attempt("shop", "http partner:443", 2 * calls * fleet.during(ONSET), "HTTP 429")


def retries_during_a_lull(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", calls := fleet.arrivals(60 - 28 * fleet.during(ONSET, 9)))
    fleet.attempt("shop", "http partner:443", calls)
    fleet.attempt("shop", "http partner:443", calls * fleet.during(ONSET), "HTTP 503")


def retries_after_a_burst(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", calls := fleet.arrivals(60))
    fleet.attempt("shop", "http partner:443", calls * (1 - fleet.during(ONSET, 2.5)))
    fleet.attempt("shop", "http partner:443", calls * fleet.during(ONSET), "HTTP 503")


def password_guessing_during_a_lull(fleet: Fleet) -> None:
    for route, rate in (("GET /", 60), ("GET /account", 40)):
        fleet.serve("shop", route, fleet.arrivals(rate * (1 - fleet.during(ONSET, 9) / 2), 0))
    fleet.serve("shop", "GET /account", fleet.arrivals(35 * fleet.during(ONSET)), "HTTP 401")


def pause_of_a_quiet_service(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", 2 * (1 - fleet.during(ONSET, 14)))


def large_batch(fleet: Fleet) -> None:
    fleet.send("shop", "mail", "mail", sent := fleet.arrivals(20 + 500 * fleet.during(ONSET, 10)))
    fleet.consume("shop", "mail", "mail", sent, 60)


def queue_that_is_drained_now_and_then(fleet: Fleet) -> None:
    fleet.send("shop", "mail", "mail", sent := fleet.arrivals(20))
    fleet.consume("shop", "mail", "mail", sent, 500 * (fleet.minutes % 25 > 7))


def batch_for_later(fleet: Fleet) -> None:
    sent = fleet.arrivals(20 * fleet.during(0, ONSET - 20) + 40 * fleet.during(ONSET))
    fleet.consume("shop", "mail", "mail", fleet.send_delayed("shop", "mail", "mail", sent, minutes=20), 500)


def tasks_that_are_revoked(fleet: Fleet) -> None:
    fleet.send("shop", "mail", "mail", sent := fleet.arrivals(20))
    fleet.discard("shop", "mail", "mail", revoked := sent * fleet.during(ONSET, 10).astype(int), "revoked")
    fleet.consume("shop", "mail", "mail", sent - revoked, 500)


def new_task_in_a_rolling_deploy(fleet: Fleet) -> None:
    fleet.send("shop", "mail", "mail", sent := fleet.arrivals(20 * fleet.during(ONSET)))
    fleet.discard("shop", "mail", "mail", unknown := sent * fleet.during(ONSET, 3).astype(int), "unknown")
    fleet.consume("shop", "mail", "mail", sent - unknown, 500)


def consumer_without_a_profiler(fleet: Fleet) -> None:
    fleet.send("shop", "mail", "mail", fleet.arrivals(20 * fleet.during(ONSET)))


def route_that_is_gone(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", 20 * fleet.during(0, ONSET))
    fleet.serve("shop", "GET /", 20 * fleet.during(ONSET), "HTTP 410")


def return_to_an_older_profiler(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", 20 * fleet.during(0, ONSET))
    fleet.attempt("shop", "postgresql db:5432", 20 * fleet.during(0, ONSET))
    fleet.serve("shop", "GET /", 20 * fleet.during(ONSET), "")


def scaling_to_zero(fleet: Fleet) -> None:
    fleet.run("blog", fleet.during(0, ONSET + 2))
    fleet.serve("blog", "GET /", fleet.arrivals(50 * fleet.during(0, ONSET)))


def end_of_a_batch(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", fleet.arrivals(50 * fleet.during(20, ONSET - 20)))


def dusk(fleet: Fleet) -> None:
    fleet.serve("shop", "GET /", fleet.arrivals(60 * ((ONSET + 10 - fleet.minutes) / 10).clip(0, 1)))


@pytest.mark.generated
@pytest.mark.parametrize(
    "event",
    [
        *(crawler, retries_that_succeed, large_batch, queue_that_is_drained_now_and_then, consumer_without_a_profiler),
        *(route_that_is_gone, return_to_an_older_profiler, scaling_to_zero, end_of_a_batch, dusk),
        *(batch_for_later, tasks_that_are_revoked, new_task_in_a_rolling_deploy),
        *(retries_during_a_lull, retries_after_a_burst, password_guessing_during_a_lull, pause_of_a_quiet_service),
    ],
)
def test_a_harmless_event_is_not_reported(event: Callable[[Fleet], None]) -> None:
    for seed in range(4):
        event(fleet := shop(seed=seed))

        assert texts(fleet) == []


@pytest.mark.parametrize(("unrouted", "expected"), [(0, 0), (20, 1)])
def test_a_route_that_a_deploy_removes_is_reported_only_if_its_clients_stay(unrouted: int, expected: int) -> None:
    fleet = shop(WEEK + 2 * HOUR, restarts=(onset := WEEK + ONSET,))
    fleet.serve("shop", "GET /", 200)
    fleet.serve("shop", "GET /old", 20 * fleet.during(0, onset))
    fleet.serve("shop", "GET [no route]", unrouted * fleet.during(onset), "HTTP 404")

    assert ["GET /old, 0 calls" in text and "no route" in text for text in texts(fleet, onset)] == [True] * expected
    assert (SuppressionRule.DEPLOYED in fleet.applied_rules) == (not expected)


@pytest.mark.parametrize("first_check", [0, 14, 40])
def test_a_renamed_route_is_reported_however_late_the_check_comes(first_check: int) -> None:
    fleet = shop(3 * HOUR, restarts=(ONSET,))
    fleet.serve("shop", "GET /", fleet.arrivals(15))
    fleet.serve("shop", "GET /cart", fleet.arrivals(30 * fleet.during(0, ONSET)))
    fleet.serve("shop", "GET [no route]", fleet.arrivals(30 * fleet.during(ONSET)), "HTTP 404")

    assert ["GET /cart, 0 calls" in text for text in texts(fleet, ONSET + first_check)] == [True]


@pytest.mark.parametrize("minutes", [0, 5, 30])
def test_delayed_tasks_are_missed_from_when_they_are_due(minutes: int) -> None:
    fleet = shop()
    due = fleet.send_delayed("shop", "mail", "mail", fleet.arrivals(20), minutes)
    fleet.consume("shop", "mail", "mail", due, 500 * fleet.during(0, ONSET))

    assert [f"queue mail, 0 of {due[ONSET : ONSET + 4].sum()} tasks ran" in text for text in texts(fleet)] == [True]


@pytest.mark.parametrize("minutes", [0, 5])
@pytest.mark.parametrize("stops", [False, True])
def test_held_tasks_count_once_and_are_missed_if_no_worker_releases_them(minutes: int, stops: bool) -> None:
    fleet = shop()
    works = fleet.during(0, ONSET) if stops else 1
    released = (fleet.hold("site", "mail", "mail", fleet.arrivals(20), minutes) * works).astype(int)
    fleet.send("shop", "mail", "mail", released)
    fleet.consume("shop", "mail", "mail", released, 500 * works)

    assert ["queue mail, 0 of" in text and "sent by site" in text for text in texts(fleet)] == [True] * stops


def test_of_two_regions_with_one_queue_name_only_the_one_that_stops_is_reported() -> None:
    fleet = Fleet(2 * HOUR)
    for region, capacity in (("east", 500), ("west", 500 * fleet.during(0, ONSET))):
        fleet.run(region)
        fleet.send(region, "mail", "celery", sent := fleet.arrivals(50))
        fleet.consume(region, "mail", "celery", sent, capacity)

    assert [text.split()[0] for text in texts(fleet)] == ["west"]


@pytest.mark.parametrize(("load_last_week", "expected"), [(1, 1), (0, 0)])
def test_requests_that_stop_are_compared_with_the_same_weekday(load_last_week: int, expected: int) -> None:
    fleet, onset = shop(WEEK + DAY), WEEK + 12 * HOUR
    fleet.serve(
        "shop", "GET /", 20 * (fleet.during(0, onset) - (1 - load_last_week) * fleet.during(onset - WEEK, 600)), ""
    )

    assert ["busy at this time on earlier days" in text for text in texts(fleet, onset)] == [True] * expected
    assert fleet.history_reads <= 9


@pytest.mark.parametrize("idle_minutes", [0, 0.9, 3])
def test_the_minutes_before_the_first_request_are_no_ordinary_swing(idle_minutes: float) -> None:
    fleet = shop()
    fleet.serve("shop", "GET /", 40 * fleet.during(idle_minutes) - 20 * fleet.during(35))

    assert len(texts(fleet, 35)) == 1


def test_requests_that_fade_are_reported_if_earlier_days_were_busy() -> None:
    fleet, onset = shop(3 * DAY), 2 * DAY + 12 * HOUR
    fleet.serve("shop", "GET /", fleet.arrivals(60 * ((onset + 10 - fleet.minutes) / 10).clip(0, 1)))

    assert len(texts(fleet, onset)) == 1


def test_a_misspelt_address_or_queue_is_compared_with_the_one_that_it_replaced() -> None:
    fleet = shop(restarts=(ONSET,))
    before, after = 20 * (fleet.minutes < ONSET), 20 * (fleet.minutes >= ONSET)
    fleet.attempt("shop", "redis cache:6379", before)
    fleet.attempt("shop", "redis cahce:6379", after, "EAI_NONAME")
    fleet.send("shop", "send", "mail", before)
    fleet.send("shop", "send", "mial", after)
    fleet.consume("shop", "send", "mail", before, 100)

    address, queue = texts(fleet)

    assert "calls to cahce:6379, 80 of 80 failed, EAI_NONAME. The calls went to cache:6379 before." in address
    assert "queue mial, 0 of " in queue


@pytest.mark.parametrize(
    ("routes", "note"), [(1, "GET /0."), (3, "GET /2, GET /1, GET /0."), (5, "GET /4, GET /3, GET /2 and 2 more.")]
)
def test_the_routes_that_get_a_destinations_errors_are_named(routes: int, note: str) -> None:
    fleet, partner = shop(), "http partner:443"
    fleet.attempt("shop", partner, 5, "HTTP 200", "/unaffected")
    fleet.attempt("shop", partner, fleet.during(10, 1), "HTTP 429", "/unaffected")
    for number in range(routes):
        fleet.attempt("shop", partner, (20 + number) * fleet.during(0, ONSET), "HTTP 200", f"/{number}")
        fleet.attempt("shop", partner, (20 + number) * fleet.during(ONSET), "HTTP 429", f"/{number}")

    [text] = texts(fleet)

    assert text.endswith(f" The errors occur in {note}")


def test_one_task_that_is_dropped_is_found_among_many_that_run() -> None:
    fleet = shop()
    for task, rate in (("invoice", 10), ("mail", 300)):
        fleet.send("shop", task, "celery", sent := fleet.arrivals(rate))
        fleet.consume("shop", task, "celery", sent, 1000 * (fleet.during(0, ONSET) if task == "invoice" else 1))

    [text] = texts(fleet)

    assert "invoice in the queue celery, 0 of" in text


@pytest.mark.generated
@pytest.mark.parametrize("kind", ["office", "serverless", "frequent_job", "office_job", "workday_job", "manual_job"])
def test_after_a_day_nights_weekends_holidays_and_changed_clocks_are_silent(kind: str) -> None:
    getattr(fleet := HarmlessFleet(weeks=3, seed=1), kind)("service")

    assert list(fleet.reports(range(DAY + 10 * HOUR, 16 * DAY, 7))) == []
