"""Background loops."""

import threading

from structlog.testing import capture_logs

from ingest.polling_thread import PollingThread
from tests.support.waiting import HANG_SECONDS

HOUR = 3600


def test_an_exception_is_logged_and_is_no_success_and_the_loop_goes_on() -> None:
    successes_seen, has_recovered = [], threading.Event()

    def poll() -> float:
        successes_seen.append(thread.last_success_seconds)
        if len(successes_seen) == 1:
            raise ZeroDivisionError
        has_recovered.set()
        return HOUR

    thread = PollingThread("flaky", poll, period_seconds=0)
    with capture_logs() as logs:
        thread.start()
        assert has_recovered.wait(HANG_SECONDS)
        thread.close()
    assert [(entry["event"], entry["thread"]) for entry in logs] == [("round_failed", "flaky")]
    assert successes_seen == [None, None]
    assert thread.last_success_seconds is not None


def test_wake_ups_during_a_poll_cause_one_more_poll_and_closing_ends_a_pause() -> None:
    may_end, polls = threading.Event(), threading.Semaphore(0)

    def poll() -> None:
        polls.release()
        may_end.wait(HANG_SECONDS)

    thread = PollingThread("slow", poll, HOUR)
    thread.start()
    assert polls.acquire(timeout=HANG_SECONDS)
    for _ in range(3):
        thread.wake()
    may_end.set()
    assert polls.acquire(timeout=HANG_SECONDS)
    thread.close()
    assert not polls.acquire(blocking=False)


def test_a_poll_can_stop_its_own_loop() -> None:
    polls, has_stopped = [], threading.Event()

    def poll() -> None:
        polls.append(threading.current_thread())
        thread.stop()
        has_stopped.set()

    thread = PollingThread("once", poll, period_seconds=0)
    thread.start()
    assert has_stopped.wait(HANG_SECONDS)
    polls[0].join(HANG_SECONDS)
    assert len(polls) == 1
