"""Threads share a bounded connection pool, and no thread waits for an unavailable server."""

import threading
import time

import pytest

from phlareweb.server.postgresql.pool import TTL_SECONDS, ConnectionPool, PoolTimeoutError
from tests.support.waiting import HANG_SECONDS


class Connection:
    is_closed = False

    def close(self) -> None:
        self.is_closed = True


class Clock:
    seconds = 0.0

    def __call__(self) -> float:
        return self.seconds


def test_returned_connection_is_reused_and_broken_connection_is_replaced() -> None:
    places = ConnectionPool(2, 0.0, Clock())
    first = places.acquire(Connection, lambda one: True)
    places.give(first, is_reusable=True)
    assert places.acquire(Connection, lambda one: True) is first
    places.give(first, is_reusable=True)
    second = places.acquire(Connection, lambda one: False)
    assert second is not first
    assert first.is_closed
    places.give(second, is_reusable=False)
    assert second.is_closed


def test_pool_size_is_bounded_and_a_waiter_gets_the_next_free_connection() -> None:
    places, lent, most, lock = ConnectionPool(3, 60.0, time.monotonic), set(), [], threading.Lock()

    def work() -> None:
        for _ in range(50):
            one = places.acquire(Connection, lambda one: True)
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


def test_longest_waiter_is_served_before_the_thread_that_just_returned_a_connection() -> None:
    looks = threading.Semaphore(0)

    def clock() -> float:
        if threading.current_thread() is not threading.main_thread():
            looks.release()
        return time.monotonic()

    places, order = ConnectionPool(1, 60.0, clock), []
    held = places.acquire(Connection, lambda one: True)

    def wait_for_a_turn() -> None:
        found = places.acquire(Connection, lambda one: True)
        order.append("who waited")
        places.give(found, is_reusable=True)

    waiter = threading.Thread(target=wait_for_a_turn)
    waiter.start()
    # The waiter reads the clock when it arrives, and again once it is in the wait queue.
    assert looks.acquire(timeout=HANG_SECONDS)
    assert looks.acquire(timeout=HANG_SECONDS)
    for _ in range(20):
        places.give(held, is_reusable=True)
        held = places.acquire(Connection, lambda one: True)
        order.append("who had it")
    waiter.join()
    assert order[0] == "who waited"


def test_unavailable_server_fails_at_once_and_uses_no_slot() -> None:
    def fail_to_connect() -> Connection:
        raise ConnectionRefusedError

    places = ConnectionPool(1, 60.0, Clock())
    for _ in range(3):
        with pytest.raises(ConnectionRefusedError):
            places.acquire(fail_to_connect, lambda one: True)
    assert places.acquire(Connection, lambda one: True)


def test_thread_that_exits_with_a_connection_frees_its_slot() -> None:
    places = ConnectionPool(1, 0.0, Clock())
    held = places.acquire(Connection, lambda one: True)
    with pytest.raises(PoolTimeoutError):
        places.acquire(Connection, lambda one: True)
    del held
    assert places.acquire(Connection, lambda one: True)


def test_idle_connections_are_closed() -> None:
    clock = Clock()
    places = ConnectionPool(2, 0.0, clock)
    first, second = (places.acquire(Connection, lambda one: True) for _ in range(2))
    places.give(first, is_reusable=True)
    clock.seconds += TTL_SECONDS + 1
    places.give(second, is_reusable=True)
    assert (first.is_closed, second.is_closed) == (True, False)
