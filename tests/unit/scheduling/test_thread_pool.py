"""The pool of daemon threads."""

import threading
from functools import partial
from queue import SimpleQueue

from ingest.scheduling.thread_pool import ThreadPool
from tests.support.waiting import HANG_SECONDS


def test_one_daemon_thread_serves_consecutive_functions_even_after_a_failure() -> None:
    pool, threads = ThreadPool(4, "test"), set()
    for _ in range(50):
        pool.submit(lambda: threads.add(threading.current_thread())).result(HANG_SECONDS)
        assert isinstance(pool.submit(lambda: 1 / 0).exception(HANG_SECONDS), ZeroDivisionError)
    assert [thread.daemon for thread in threads] == [True]


def test_functions_run_concurrently_up_to_the_limit() -> None:
    pool, barrier, threads = ThreadPool(3, "test"), threading.Barrier(3), set()

    def meet() -> None:
        threads.add(threading.current_thread())
        barrier.wait(HANG_SECONDS)

    for done in [pool.submit(meet) for _ in range(9)]:
        done.result(HANG_SECONDS)
    assert len(threads) == 3


def test_a_pool_runs_tasks_in_order_and_its_idle_thread_exits() -> None:
    pool, gate = ThreadPool(1, "test", idle_seconds=0.01), threading.Event()
    done: SimpleQueue[tuple[int, threading.Thread]] = SimpleQueue()

    def task(number: int) -> None:
        gate.wait(HANG_SECONDS)
        done.put((number, threading.current_thread()))

    for number in range(20):
        pool.start(partial(task, number))
    gate.set()
    numbers, threads = zip(*(done.get(timeout=HANG_SECONDS) for _ in range(20)), strict=True)
    threads[0].join(HANG_SECONDS)
    assert (numbers, len(set(threads)), threads[0].is_alive()) == (tuple(range(20)), 1, False)

    pool.start(partial(task, 20))
    assert done.get(timeout=HANG_SECONDS)[0] == 20
