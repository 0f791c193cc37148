"""A lock in a real Redis lets one of several workers run a periodic job."""

from collections.abc import Callable, Iterator

import pytest
import redis

from ingest.adapters.redis.keys import job_lock_key
from ingest.jobs import periodic, runs  # noqa: F401 (periodic registers the jobs)
from ingest.jobs.runs import JobFailedError, JobRunner, job_of
from ingest.operations.duties import JOBS, Duty
from tests.support.singletons import override

pytestmark = pytest.mark.integration

LOCKED = [duty for duty, job in JOBS.items() if job.lock is not None]
#: Runs the job on a new worker, with this work. Returns whether it has succeeded, or None if it was skipped.
Run = Callable[[Callable[[], object]], bool | None]


@pytest.fixture(params=LOCKED)
def duty(request: pytest.FixtureRequest) -> Duty:
    return request.param


@pytest.fixture
def run(duty: Duty, client: redis.Redis, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    def run_on_new_worker(work: Callable[[], object]) -> bool | None:
        job_of(duty)(work)
        return JobRunner(duty).run()

    monkeypatch.setattr(runs, "_implementations", {})
    with override(redis=client):
        yield run_on_new_worker


def fail() -> None:
    raise JobFailedError


def test_every_declared_job_has_a_function() -> None:
    assert runs._implementations.keys() == JOBS.keys()


def test_the_locks_have_the_keys_that_earlier_releases_use() -> None:
    assert {job_lock_key(JOBS[duty].lock.name) for duty in LOCKED} >= {"phlare:retention", "phlare:audit:turn"}


def test_a_run_excludes_other_runs_and_those_that_have_piled_up(run: Run) -> None:
    meanwhile = []
    assert run(lambda: meanwhile.append(run(fail))) is True
    assert meanwhile == [None]
    assert run(fail) is None


def test_a_failed_run_can_be_repeated_at_once(run: Run) -> None:
    assert run(fail) is False
    assert run(lambda: None) is True


def test_the_lock_of_a_killed_worker_expires(run: Run, duty: Duty, client: redis.Redis) -> None:
    lock, remaining_ms = JOBS[duty].lock, []
    run(lambda: remaining_ms.append(client.pttl(job_lock_key(lock.name))))
    assert 0 < remaining_ms[0] <= 1000 * lock.seconds


def test_without_redis_nothing_is_run(run: Run) -> None:
    started = []
    with override(redis=redis.Redis(unix_socket_path="/nowhere/redis.sock")):
        assert run(lambda: started.append(True)) is False
    assert not started
