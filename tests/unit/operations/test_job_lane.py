"""A job that hangs or raises holds up no other."""

import threading

from ingest.operations.job_lane import JobKey, JobLane
from tests.support.waiting import HANG_SECONDS


def test_a_job_that_hangs_is_passed_and_not_started_twice() -> None:
    lane, release, passed, repeated = JobLane("test", 0.01), threading.Event(), threading.Event(), threading.Event()
    lane.run(JobKey("shop", "slow"), release.wait)
    lane.run(JobKey("shop", "slow"), repeated.set)
    lane.run(JobKey("shop", "quick"), passed.set)

    assert passed.wait(HANG_SECONDS)
    assert not repeated.is_set()
    assert (lane.end_round(600), lane.end_round(0)) == (True, False)
    release.set()


def test_quick_jobs_share_a_thread_that_survives_an_exception() -> None:
    lane, threads = JobLane("test", 60), []
    lane.run(JobKey("shop", "first"), lambda: threads.append(threading.get_ident()))
    lane.run(JobKey("shop", "broken"), lambda: 1 / 0)
    lane.run(JobKey("shop", "last"), lambda: threads.append(threading.get_ident()))

    assert threads[0] == threads[1]
    assert (lane.end_round(600), lane.end_round(600)) == (False, True)


def test_a_tenant_whose_jobs_hang_does_not_stop_another_tenant() -> None:
    lane, release, has_run = JobLane("test", 0.001), threading.Event(), threading.Event()
    jobs = [lane.run(JobKey("analytics", f"check-{number}"), release.wait) for number in range(30)]
    lane.run(JobKey("shop", "check"), has_run.set)

    assert has_run.wait(HANG_SECONDS)
    assert sum(not job.done() for job in jobs) == 8
    release.set()
