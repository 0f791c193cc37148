"""Threads share a bounded number of connections, and nobody waits for a server that is away."""

from __future__ import annotations

import threading
import time

import pytest

from phlareweb.postgresql.pool import TTL_SECONDS, ConnectionPool, PoolTimeoutError


class Connection:
    is_closed = False

    def close(self) -> None:
        self.is_closed = True


class Clock:
    seconds = 0.0

    def __call__(self) -> float:
        return self.seconds


def test_a_connection_that_was_given_back_is_lent_again_and_a_broken_one_is_replaced() -> None:
    places = ConnectionPool(2, 0.0, Clock())
    first = places.take(Connection, lambda one: True)
    places.give(first, is_reusable=True)
    assert places.take(Connection, lambda one: True) is first
    places.give(first, is_reusable=True)
    second = places.take(Connection, lambda one: False)
    assert second is not first
    assert first.is_closed
    places.give(second, is_reusable=False)
    assert second.is_closed


def test_there_are_never_more_than_allowed_and_who_waits_gets_the_next() -> None:
    places, lent, most, lock = ConnectionPool(3, 60.0, time.monotonic), set(), [], threading.Lock()

    def work() -> None:
        for _ in range(50):
            one = places.take(Connection, lambda one: True)
            with lock:
                assert one not in lent
                lent.add(one)
                most.append(len(lent))
            with lock:
                lent.discard(one)
            places.give(one, is_reusable=True)

    threads = [threading.Thread(target=work) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(most) == 20 * 50
    assert max(most) <= 3


def test_who_waits_longest_comes_before_who_has_just_given_one_back() -> None:
    looks = threading.Semaphore(0)

    def clock() -> float:
        if threading.current_thread() is not threading.main_thread():
            looks.release()
        return time.monotonic()

    places, order = ConnectionPool(1, 60.0, clock), []
    held = places.take(Connection, lambda one: True)

    def wait_for_a_turn() -> None:
        found = places.take(Connection, lambda one: True)
        order.append("who waited")
        places.give(found, is_reusable=True)

    waiter = threading.Thread(target=wait_for_a_turn)
    waiter.start()
    # It reads the clock when it comes, and again once it has its place among those who wait.
    assert looks.acquire(timeout=10)
    assert looks.acquire(timeout=10)
    for _ in range(20):
        places.give(held, is_reusable=True)
        held = places.take(Connection, lambda one: True)
        order.append("who had it")
    waiter.join()
    assert order[0] == "who waited"


def test_a_server_that_is_away_is_told_at_once_and_takes_no_place() -> None:
    def refuse() -> Connection:
        raise ConnectionRefusedError

    places = ConnectionPool(1, 60.0, Clock())
    for _ in range(3):
        with pytest.raises(ConnectionRefusedError):
            places.take(refuse, lambda one: True)
    assert places.take(Connection, lambda one: True)


def test_a_thread_that_ended_with_its_connection_leaves_its_place() -> None:
    places = ConnectionPool(1, 0.0, Clock())
    held = places.take(Connection, lambda one: True)
    with pytest.raises(PoolTimeoutError):
        places.take(Connection, lambda one: True)
    del held
    assert places.take(Connection, lambda one: True)


def test_what_nobody_needs_is_closed() -> None:
    clock = Clock()
    places = ConnectionPool(2, 0.0, clock)
    first, second = (places.take(Connection, lambda one: True) for _ in range(2))
    places.give(first, is_reusable=True)
    clock.seconds += TTL_SECONDS + 1
    places.give(second, is_reusable=True)
    assert (first.is_closed, second.is_closed) == (True, False)
