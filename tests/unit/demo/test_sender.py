"""Concurrent pushes and the count of their outcomes."""

from __future__ import annotations

import threading
from collections.abc import Iterator

from ingest.demo.client import DemoPushResult
from ingest.demo.library import load_recordings
from ingest.demo.schedule import Push
from ingest.demo.sender import PushTally, send_all

THREADS = 4
RECORDING = load_recordings()[0]


def numbered(count: int) -> Iterator[Push]:
    return (Push(RECORDING, (), number) for number in range(count))


def test_each_push_is_made_and_counted_once() -> None:
    made: list[int] = []
    tally = PushTally()

    send_all(
        numbered(200),
        lambda push: made.append(push.time_ns) or DemoPushResult(push.time_ns % 2 == 0, attempts=2),
        THREADS,
        threading.Event(),
        tally.add,
    )

    assert sorted(made) == list(range(200))
    assert (tally.stored.total(), tally.not_stored.total(), tally.retries) == (100, 100, 200)


def test_concurrent_pushes_never_exceed_the_thread_count() -> None:
    lock = threading.Lock()
    meeting = threading.Barrier(THREADS, timeout=30)
    under_way, most = 0, 0

    def push(_push: Push) -> DemoPushResult:
        nonlocal under_way, most
        with lock:
            under_way += 1
            most = max(most, under_way)
        meeting.wait()  # passes only when every thread has a push in flight
        with lock:
            under_way -= 1
        return DemoPushResult(True)

    send_all(numbered(THREADS * 10), push, THREADS, threading.Event(), PushTally().add)

    assert most == THREADS


def test_stop_waits_for_running_pushes_and_starts_no_new_push() -> None:
    stop = threading.Event()
    made: list[int] = []
    done: list[int] = []

    def push(one: Push) -> DemoPushResult:
        made.append(one.time_ns)
        if one.time_ns == 10:
            stop.set()
        return DemoPushResult(True)

    send_all(numbered(10_000), push, THREADS, stop, lambda one, _verdict: done.append(one.time_ns))

    assert sorted(done) == sorted(made)
    assert len(made) < 100


def test_the_summary_names_every_kind_and_every_reason() -> None:
    tally = PushTally()
    push = next(numbered(1))
    tally.add(push, DemoPushResult(True))
    tally.add(push, DemoPushResult(False, ("not_in_ingestion_window",), "too old"))
    tally.add(push, DemoPushResult(True, ("invalid_labels",), attempts=3))

    assert tally.lines() == [
        "  checkout     process_cpu       2 stored, 1 not stored",
        "  rejected as not_in_ingestion_window 1 times: too old",
        "  rejected as invalid_labels 1 times",
        "  2 pushes were retried because the server asked for it or was unreachable",
    ]
