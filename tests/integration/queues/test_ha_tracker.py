"""All distributors elect the same replica of each Prometheus HA cluster, and fail over when that replica
stops sending.
"""

import pytest
import redis

from ingest.adapters.write_path.redis_limits import RedisLimits
from ingest.distributor.ha_tracker import Replica
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

A, B, ELSEWHERE = Replica("eu", "a"), Replica("eu", "b"), Replica("us", "b")


def test_all_distributors_elect_the_first_replica(client: redis.Redis) -> None:
    one, other = RedisLimits(client), RedisLimits(client)
    assert one.elect("team-a", [A, B, ELSEWHERE]) == {A, ELSEWHERE}
    assert other.elect("team-a", [B]) == set()
    assert other.elect("team-a", [A]) == {A}
    assert other.elect("team-b", [B]) == {B}, "tenants have clusters of their own"


def test_another_replica_takes_over_when_the_elected_replica_stops(client: redis.Redis) -> None:
    shared = RedisLimits(client, failover_seconds=0.5)
    assert shared.elect("team-a", [A]) == {A}
    wait_for(lambda: shared.elect("team-a", [B]) == {B}, "the other replica")
    assert RedisLimits(client).elect("team-a", [B]) == {B}
    assert shared.elect("team-a", [A]) == set(), "it comes back and waits"


def test_all_replicas_are_stored_while_redis_is_unavailable() -> None:
    unreachable = RedisLimits(redis.Redis(unix_socket_path="/nowhere", retry=None))
    assert set(unreachable.elect("team-a", [A, B])) == {A, B}
