"""Several processes share one tenant's rate limit through Redis."""

import subprocess
import sys
import time
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from ingest.adapters.write_path.redis_limits import RedisLimits
from ingest.distributor.rates import LEASE_SECONDS, PAUSE_SECONDS
from tests.support.ring.real_redis import Server
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[3]
PROCESSES = 4
RATE, BURST, SIZE = 4_000_000, 2_000_000, 5_000
SECONDS = 3.0


@pytest.mark.release
def test_processes_share_the_burst_and_rate_up_to_their_leases(server: Server) -> None:
    command = [sys.executable, "-m", "tests.support.ring.rate_child", str(server.socket)]
    command += [str(number) for number in (RATE, BURST, SIZE)]
    pipe = subprocess.PIPE
    children = [subprocess.Popen(command, cwd=ROOT, stdin=pipe, stdout=pipe, text=True) for _ in range(PROCESSES)]
    for child in children:
        assert child.stdout is not None
        assert child.stdout.readline() == "ready\n"
    begin = time.monotonic() + 0.1
    interval = f"{begin} {begin + SECONDS}\n"
    for child in children:
        assert child.stdin is not None
        child.stdin.write(interval)
        child.stdin.flush()
    found = [tuple(map(int, child.communicate(timeout=HANG_SECONDS)[0].split())) for child in children]
    total = sum(taken for taken, _, _ in found)
    allowed = BURST + RATE * SECONDS
    slack = PROCESSES * (RATE * LEASE_SECONDS + SIZE)
    assert total <= allowed + slack
    # pushes are attempted continuously, so any shortfall is rate that no process tried to use
    assert total >= 0.85 * allowed
    store_calls = sum(calls for _, _, calls in found)
    # Besides the leases, each pause is followed by one request that takes the few tokens left and one that is denied. A
    # process that waited for the CPU may find a few more tokens in between.
    assert store_calls <= PROCESSES * SECONDS * (3 / PAUSE_SECONDS + 1 / LEASE_SECONDS)


def test_the_bucket_refills_by_the_redis_clock(client: redis.Redis) -> None:
    shared = RedisLimits(client)
    lease = shared.lend("team-a", 400, 500, 1000, 2000)
    assert lease is not None
    assert (lease.granted_bytes, lease.level_bytes) == (500, 1500)
    lease = shared.lend("team-a", 1500, 9000, 1000, 2000)
    assert lease is not None
    assert lease.granted_bytes >= 1500
    started = time.monotonic()
    rejected = shared.lend("team-a", 1900, 1900, 1000, 2000)
    assert rejected is not None
    assert rejected.granted_bytes == 0
    before = rejected.level_bytes
    wait_for(lambda: shared.level_bytes("team-a", 1000, 2000) >= before + 100, "the bucket fills")
    assert time.monotonic() - started > 0.09  # 100 bytes at 1000 per second, less rounding
    assert 0 < client.pttl("phlare:rate:team-a") <= 62_000


def test_a_lowered_burst_also_caps_accumulated_tokens(client: redis.Redis) -> None:
    shared = RedisLimits(client)
    shared.lend("team-a", 1, 1, 1, 10_000)
    lease = shared.lend("team-a", 300, 300, 1, 200)
    assert lease is not None
    assert (lease.granted_bytes, lease.level_bytes) == (0, 200)


def test_without_redis_the_limit_store_is_unavailable(server: Server) -> None:
    shared = RedisLimits(redis.Redis(unix_socket_path=str(server.socket), retry=Retry(NoBackoff(), 1)))
    server.kill()
    assert shared.lend("team-a", 1, 1, 1, 1) is None
    assert shared.register("team-a", [], 1) is None
    assert shared.level_bytes("team-a", 1, 1) is None
    assert shared.active_series("team-a", 1) is None


def test_a_bucket_that_was_emptied_while_the_clock_was_ahead_is_replaced(client: redis.Redis) -> None:
    client.hset("phlare:rate:team-a", mapping={"level": 0, "at": round((time.time() + 86_400) * 1e6)})
    lease = RedisLimits(client).lend("team-a", 400, 400, 1000, 2000)
    assert lease is not None
    assert lease.granted_bytes == 400
