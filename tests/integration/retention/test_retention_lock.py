"""A lock in a real Redis serializes the retention runs of several workers. A killed worker holds the lock for half a
minute.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from ingest.adapters.redis.keys import RETENTION_KEY
from ingest.jobs import retention
from ingest.jobs.runs import JobTakenError
from ingest.maintenance.retention.service import RetentionResult
from tests.support.ring.real_redis import Server
from tests.support.singletons import override

pytestmark = [pytest.mark.integration, pytest.mark.django_db]


class Counted:
    """A fake retention service that counts its runs, and attempts a second run during each."""

    def __init__(self) -> None:
        self.rounds = 0

    def round(self, budget_ns: int) -> RetentionResult:
        self.rounds += 1
        with pytest.raises(JobTakenError):
            retention.retain()
        return RetentionResult()


class Idle:
    """A fake of roll-up and metrics retention that has nothing to do."""

    def round(self, budget_ns: int) -> RetentionResult:
        return RetentionResult()


@pytest.fixture
def client() -> Iterator[redis.Redis]:
    with tempfile.TemporaryDirectory(prefix="retention-") as folder:  # the path of a socket must be short
        server = Server(Path(folder))
        server.start()
        yield server.client()
        server.kill()


@pytest.mark.quick
def test_a_run_excludes_other_runs_until_it_ends(client: redis.Redis) -> None:
    counted = Counted()
    with override(redis=client, retention=counted, rollup_retention=Idle(), metric_retention=Idle()):
        assert retention.retain() == RetentionResult()
        assert retention.retain() == RetentionResult()
    assert counted.rounds == 2
    assert not client.exists(RETENTION_KEY)


@pytest.mark.quick
def test_the_lock_of_a_killed_worker_expires(client: redis.Redis) -> None:
    counted = Counted()
    assert client.lock(RETENTION_KEY, timeout=retention.LOCK_SECONDS, blocking=False).acquire()
    with override(redis=client, retention=counted, rollup_retention=Idle(), metric_retention=Idle()):
        with pytest.raises(JobTakenError):
            retention.retain()
        assert 0 < client.pttl(RETENTION_KEY) <= retention.LOCK_SECONDS * 1000
        client.pexpire(RETENTION_KEY, 0)
        assert retention.retain() == RetentionResult()


def test_without_redis_nothing_is_run(client: redis.Redis) -> None:
    unreachable = redis.Redis(unix_socket_path="/nowhere/redis.sock")
    with override(redis=unreachable, retention=Counted()):
        assert retention.retain() is None
