"""Two reads run at once, except where a second thread would do harm."""

import threading

import pytest
from django.db import connections

from ingest.adapters.read_path.priority import in_background
from ingest.adapters.read_path.query_pairs import MAX_THREADS, at_once
from ingest.scheduling.cancellation import check_wanted, reading_while
from ingest.scheduling.errors import QueryCancelledError
from tests.support.waiting import HANG_SECONDS


def test_both_reads_run_at_the_same_time_and_keep_their_order() -> None:
    barrier = threading.Barrier(2, timeout=HANG_SECONDS)
    assert at_once(lambda: (barrier.wait(), "a")[1], lambda: (barrier.wait(), "b")[1]) == ("a", "b")


def test_a_cancellation_reaches_the_second_read() -> None:
    barrier = threading.Barrier(2, timeout=HANG_SECONDS)
    with reading_while(lambda: False), pytest.raises(QueryCancelledError):
        at_once(barrier.wait, lambda: (barrier.wait(), check_wanted()))


def test_the_first_error_is_raised_once_the_second_read_has_ended() -> None:
    barrier, ended = threading.Barrier(2, timeout=HANG_SECONDS), threading.Event()
    with pytest.raises(ZeroDivisionError):
        at_once(lambda: (barrier.wait(), 1 // 0), lambda: (barrier.wait(), ended.wait(0.02), ended.set(), int("x")))
    assert ended.is_set()


def test_more_nested_reads_than_threads_all_finish() -> None:
    def threads_of(depth: int) -> set[threading.Thread]:
        if depth == MAX_THREADS:
            return set(at_once(threading.current_thread, threading.current_thread))
        barrier = threading.Barrier(2, timeout=HANG_SECONDS)
        _, (_, below) = at_once(barrier.wait, lambda: (barrier.wait(), threads_of(depth + 1)))
        return below | {threading.current_thread()}

    assert len(threads_of(0) | threads_of(0)) == MAX_THREADS + 1


def test_background_checks_and_transactions_stay_on_their_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    own = (threading.get_ident(),) * 2
    with in_background(1):
        assert at_once(threading.get_ident, threading.get_ident) == own
    monkeypatch.setattr(connections["default"], "in_atomic_block", True)
    assert at_once(threading.get_ident, threading.get_ident) == own
