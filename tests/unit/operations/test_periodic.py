"""Queued messages of a periodic task collapse into one run, and a blocked run does not block a worker."""

import threading
from concurrent.futures import ThreadPoolExecutor, as_completed

import pytest

from ingest.operations.periodic import CoalescingRunner, OverloadThrottle, PeriodicRunner
from tests.support.waiting import HANG_SECONDS


class Clock:
    seconds = 100.0

    def __call__(self) -> float:
        return self.seconds


def test_queued_runs_collapse_into_one_and_the_next_timely_run_executes() -> None:
    clock = Clock()
    rounds = PeriodicRunner(10.0, clock)
    assert [rounds.run(lambda: None) for _ in range(3)] == [True, False, False]
    clock.seconds += 9.5
    assert rounds.run(lambda: None), "the scheduler is never quite on time"


def test_interval_counts_from_the_end_of_a_run_so_slow_runs_build_no_backlog() -> None:
    clock = Clock()
    rounds = PeriodicRunner(10.0, clock)

    def slow() -> None:
        clock.seconds += 60
        assert not rounds.run(lambda: pytest.fail("two at once"))

    assert rounds.run(slow)
    assert not rounds.run(slow)


def test_failed_run_does_not_prevent_later_runs() -> None:
    clock = Clock()
    rounds = PeriodicRunner(10.0, clock)
    with pytest.raises(ZeroDivisionError):
        rounds.run(lambda: 1 // 0)
    clock.seconds += 10
    assert rounds.run(lambda: None)


def test_one_caller_waits_for_the_active_run_and_the_others_are_skipped() -> None:
    runner, has_begun, may_end = CoalescingRunner(), threading.Event(), threading.Event()

    def work() -> None:
        has_begun.set()
        assert may_end.wait(HANG_SECONDS)

    with ThreadPoolExecutor(4) as threads:
        first = threads.submit(runner.run, work)
        assert has_begun.wait(HANG_SECONDS)
        later = as_completed([threads.submit(runner.run, work) for _ in range(3)], 30)
        assert [next(later).result(), next(later).result()] == [False, False]
        may_end.set()
        assert first.result()
        assert next(later).result()


def test_an_overload_thins_out_the_runs_but_never_stops_them() -> None:
    minute, admitted = 0, []
    throttle = OverloadThrottle(180, lambda: 2 <= minute < 9, lambda: 60 * minute)
    for minute in range(11):
        if throttle.admit():
            admitted.append(minute)

    assert admitted == [0, 1, 4, 7, 9, 10]
