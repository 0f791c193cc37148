"""The pool of daemon threads."""

import threading

from ingest.scheduling.daemon_threads import DaemonThreads


def test_one_daemon_thread_serves_consecutive_functions_even_after_a_failure() -> None:
    pool, threads = DaemonThreads("test", 4), set()
    for _ in range(50):
        pool.submit(lambda: threads.add(threading.current_thread())).result(10)
        assert isinstance(pool.submit(lambda: 1 / 0).exception(10), ZeroDivisionError)
    assert [thread.daemon for thread in threads] == [True]


def test_functions_run_concurrently_up_to_the_limit() -> None:
    pool, barrier, threads = DaemonThreads("test", 3), threading.Barrier(3), set()

    def meet() -> None:
        threads.add(threading.current_thread())
        barrier.wait(10)

    for done in [pool.submit(meet) for _ in range(9)]:
        done.result(10)
    assert len(threads) == 3
