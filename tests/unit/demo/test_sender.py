"""Concurrent pushes and the count of their outcomes."""

import threading
from collections.abc import Iterator, Sequence

from ingest.demo.client import DemoPushResult
from ingest.demo.library import load_recordings
from ingest.demo.schedule import Push
from ingest.demo.sender import BATCH_SIZE, PushTally, send_all
from tests.support.waiting import HANG_SECONDS

THREADS = 4
RECORDING = load_recordings()[0]


def numbered(count: int) -> Iterator[Push]:
    return (Push(RECORDING, (), number) for number in range(count))


def test_each_push_is_made_and_counted_once() -> None:
    made: list[int] = []
    tally = PushTally()

    def push(batch: Sequence[Push]) -> list[DemoPushResult]:
        made.extend([one.time_ns for one in batch])
        return [DemoPushResult("odd" if one.time_ns % 2 else "", attempts=2) for one in batch]

    send_all(numbered(200), push, THREADS, threading.Event(), tally.add)

    assert sorted(made) == list(range(200))
    assert (tally.stored.total(), tally.not_stored.total(), tally.retries) == (100, 100, 200)


def test_concurrent_pushes_never_exceed_the_thread_count() -> None:
    lock = threading.Lock()
    meeting = threading.Barrier(THREADS, timeout=HANG_SECONDS)
    under_way, most = 0, 0

    def push(batch: Sequence[Push]) -> list[DemoPushResult]:
        nonlocal under_way, most
        with lock:
            under_way += 1
            most = max(most, under_way)
        meeting.wait()  # passes only when every thread has a push in flight
        with lock:
            under_way -= 1
        return [DemoPushResult()] * len(batch)

    send_all(numbered(THREADS * 10 * BATCH_SIZE), push, THREADS, threading.Event(), PushTally().add)

    assert most == THREADS


def test_stop_waits_for_running_pushes_and_starts_no_new_push() -> None:
    stop = threading.Event()
    made: list[int] = []
    done: list[int] = []

    def push(batch: Sequence[Push]) -> list[DemoPushResult]:
        stop.set()
        made.extend([one.time_ns for one in batch])
        return [DemoPushResult()] * len(batch)

    send_all(numbered(10_000), push, THREADS, stop, lambda one, _verdict: done.append(one.time_ns))

    assert sorted(done) == sorted(made)
    assert 0 < len(made) <= 2 * THREADS * BATCH_SIZE


def test_the_summary_names_every_kind_and_every_reason() -> None:
    tally = PushTally()
    push = next(numbered(1))
    tally.add(push, DemoPushResult())
    tally.add(push, DemoPushResult("not_in_ingestion_window", "too old"))
    tally.add(push, DemoPushResult("invalid_labels", attempts=3))

    assert tally.lines() == [
        "  checkout     process_cpu       1 stored, 2 not stored",
        "  rejected as not_in_ingestion_window 1 times: too old",
        "  rejected as invalid_labels 1 times",
        "  2 profiles were sent again because the server asked for it or was unreachable",
    ]
