"""A job that hangs or raises holds up no other."""

from __future__ import annotations

import threading

from ingest.operations.job_lane import JobLane


def test_a_job_that_hangs_is_passed_and_not_started_twice() -> None:
    lane, release, passed, repeated = JobLane("test", 0.01), threading.Event(), threading.Event(), threading.Event()
    lane.run("slow", release.wait)
    lane.run("slow", repeated.set)
    lane.run("quick", passed.set)

    assert passed.wait(60)
    assert not repeated.is_set()
    assert (lane.end_round(600), lane.end_round(0)) == (True, False)
    release.set()


def test_quick_jobs_share_a_thread_that_survives_an_exception() -> None:
    lane, threads = JobLane("test", 60), []
    lane.run("first", lambda: threads.append(threading.get_ident()))
    lane.run("broken", lambda: 1 / 0)
    lane.run("last", lambda: threads.append(threading.get_ident()))

    assert threads[0] == threads[1]
    assert (lane.end_round(600), lane.end_round(600)) == (False, True)
