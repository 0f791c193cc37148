"""Messages of rounds that waited for a worker cost one round, and rounds that wait themselves hold up no worker."""

from __future__ import annotations

import threading

import pytest

from ingest.administration.periodic import BackgroundRunner, PeriodicRunner


class Clock:
    seconds = 100.0

    def __call__(self) -> float:
        return self.seconds


def test_rounds_that_waited_are_one_and_the_next_in_time_is_run() -> None:
    clock = Clock()
    rounds = PeriodicRunner(10.0, clock)
    assert [rounds.run(lambda: None) for _ in range(3)] == [True, False, False]
    clock.seconds += 9.5
    assert rounds.run(lambda: None), "the scheduler is never quite on time"


def test_the_pause_counts_from_the_end_so_that_slow_rounds_leave_no_queue() -> None:
    clock = Clock()
    rounds = PeriodicRunner(10.0, clock)

    def slow() -> None:
        clock.seconds += 60
        assert not rounds.run(lambda: pytest.fail("two at once"))

    assert rounds.run(slow)
    assert not rounds.run(slow)


def test_a_round_that_fails_keeps_no_later_one_away() -> None:
    clock = Clock()
    rounds = PeriodicRunner(10.0, clock)
    with pytest.raises(ZeroDivisionError):
        rounds.run(lambda: 1 // 0)
    clock.seconds += 10
    assert rounds.run(lambda: None)


def test_a_round_on_its_own_thread_holds_up_nobody_and_goes_on_after_a_failure() -> None:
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


def test_a_round_may_ask_for_the_next_one_itself() -> None:
    pauses, done = iter([0.01, None]), threading.Semaphore(0)

    def work() -> float | None:
        done.release()
        return next(pauses)

    BackgroundRunner("eager", work).start_round()

    assert [done.acquire(timeout=seconds) for seconds in (10, 10, 0.1)] == [True, True, False]
