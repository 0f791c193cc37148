"""Queued messages of a periodic task collapse into one run, and a blocked run does not block a worker."""

from __future__ import annotations

import threading

import pytest

from ingest.operations.periodic import BackgroundRunner, OverloadThrottle, PeriodicRunner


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


def test_run_on_its_own_thread_blocks_no_caller_and_continues_after_a_failure() -> None:
    may_end, done = threading.Event(), threading.Semaphore(0)

    def work() -> None:
        done.release()
        assert may_end.wait(10)
        raise ZeroDivisionError

    rounds = BackgroundRunner("slow", work)
    rounds.start_round()
    assert done.acquire(timeout=10)
    for _ in range(3):
        rounds.start_round()
    may_end.set()
    assert done.acquire(timeout=10), "those asked for meanwhile are one more"
    assert not done.acquire(timeout=0.1)


def test_run_can_trigger_the_next_run() -> None:
    pauses, done = iter([0.01, None]), threading.Semaphore(0)

    def work() -> float | None:
        done.release()
        return next(pauses)

    BackgroundRunner("eager", work).start_round()

    assert [done.acquire(timeout=seconds) for seconds in (10, 10, 0.1)] == [True, True, False]


def test_an_overload_thins_out_the_runs_but_never_stops_them() -> None:
    minute, admitted = 0, []
    throttle = OverloadThrottle(180, lambda: 2 <= minute < 9, lambda: 60 * minute)
    for minute in range(11):
        if throttle.admit():
            admitted.append(minute)

    assert admitted == [0, 1, 4, 7, 9, 10]
