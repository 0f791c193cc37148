"""Two reads run at once, except where a second thread would do harm."""

from __future__ import annotations

import threading

import pytest
from django.db import connection

from ingest.adapters.read_path.priority import in_background
from ingest.adapters.read_path.query_pairs import at_once
from ingest.storage.parts.cancellation import QueryCancelledError, check_wanted, reading_while


def test_both_reads_run_at_the_same_time_and_keep_their_order() -> None:
    barrier = threading.Barrier(2, timeout=30)
    assert at_once(lambda: (barrier.wait(), "a")[1], lambda: (barrier.wait(), "b")[1]) == ("a", "b")


def test_a_cancellation_reaches_the_second_read() -> None:
    with reading_while(lambda: False), pytest.raises(QueryCancelledError):
        at_once(lambda: None, check_wanted)


def test_the_first_error_is_raised_and_no_thread_remains() -> None:
    with pytest.raises(ZeroDivisionError):
        at_once(lambda: 1 // 0, lambda: int("x"))
    assert not [one for one in threading.enumerate() if one.name.startswith("second-query")]


def test_background_checks_and_transactions_stay_on_their_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    own = (threading.get_ident(),) * 2
    with in_background(1):
        assert at_once(threading.get_ident, threading.get_ident) == own
    monkeypatch.setattr(connection, "in_atomic_block", True)
    assert at_once(threading.get_ident, threading.get_ident) == own
