"""Pushes over three real Redis servers. Each gets only its own ingesters' messages, and its faults are isolated."""

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from ingest.adapters.redis.keys import payload_key, write_queue
from ingest.distributor.ports import ReplicaSet
from ingest.operations.facts import RedisFaultKind
from ingest.profiles.record.acks import AckCode
from ring.core.quorum import QuorumOutcome
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.cluster.sharded_write_path import ShardedWritePath, push
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: The Redis of each ingester. The publishers do not know the Redis of ``d``.
PLACED = {"a": "x", "b": "y", "c": "main", "d": "new"}
QUORUM, ALL = ReplicaSet(("a", "b", "c"), 1), ReplicaSet(("a", "b", "c"), 0)


@dataclass
class Scene:
    servers: dict[str, QueueRedis]
    lanes: ShardedWritePath

    def payloads(self, name: str) -> int:
        with self.servers[name].client() as client:
            return len(client.keys(payload_key("*")))

    def depth(self, name: str, instance: str) -> int:
        with self.servers[name].client() as client:
            return int(client.llen(write_queue(instance)))


@pytest.fixture
def scene() -> Iterator[Scene]:
    with ExitStack() as stack:
        servers = {name: stack.enter_context(QueueRedis()) for name in ("main", "x", "y")}
        yield Scene(servers, ShardedWritePath(stack, {name: one.url for name, one in servers.items()}, PLACED))
        for one in servers.values():
            one.kill()  # or each reader would wait for the end of its blocking read


def test_an_unavailable_ingester_fills_only_its_own_redis(scene: Scene) -> None:
    scene.lanes.read("b", "c")
    batcher = scene.lanes.batcher()
    for _ in range(5):
        assert push(batcher, ReplicaSet(("b", "c"), 0, absent=("a",))).verdict is QuorumOutcome.OK
    wait_for(lambda: [scene.payloads(name) for name in ("x", "y", "main")] == [5, 0, 0], "only its Redis keeps them")
    scene.lanes.redises.poll()
    assert +scene.lanes.redises.depths() == {"a": 5}

    scene.lanes.read("a")
    wait_for(lambda: scene.payloads("x") == batcher.hinted_batches == 0, "they are dropped once it has them")


def test_an_unknown_redis_falls_back_to_the_main_redis(scene: Scene) -> None:
    scene.lanes.read("c")
    push(scene.lanes.batcher(), ReplicaSet(("c",), 0, absent=("d",)))
    assert scene.depth("main", "d") == 1
    assert scene.lanes.redises.fault("new").trouble is RedisFaultKind.UNKNOWN


def test_a_hung_redis_delays_no_push_and_later_gets_a_bounded_backlog(scene: Scene) -> None:
    scene.lanes.read("b", "c")
    batcher = scene.lanes.batcher(max_waiting_bytes=1000)
    with scene.servers["x"].halted():
        writes = [push(batcher, QUORUM, bytes(100)) for _ in range(40)]
    assert {write.verdict for write in writes} == {QuorumOutcome.OK}
    assert writes[-1].server_code is AckCode.UNREACHABLE
    wait_for(lambda: scene.depth("x", "a") > 10, "what had gathered is sent")
    assert scene.depth("x", "a") <= 20, "one round trip was under way, and one waited"


def test_a_lost_redis_is_reported_and_used_again_when_it_returns(scene: Scene) -> None:
    scene.lanes.read("a", "b", "c")
    batcher, redises = scene.lanes.batcher(), scene.lanes.redises
    with scene.servers["x"].lost():
        assert push(batcher, QUORUM).verdict is QuorumOutcome.OK
        rejected = push(batcher, ALL)
        assert (rejected.verdict, rejected.server_code) == (QuorumOutcome.FAILED_SERVER, AckCode.UNREACHABLE)
        redises.poll()
        assert (redises.fault("x").trouble, redises.fault("y")) == (RedisFaultKind.AWAY, None)
    wait_for(lambda: push(batcher, ALL).verdict is QuorumOutcome.OK, "all three store")
    redises.poll()
    assert redises.fault("x") is None


def test_a_nearly_full_redis_gets_no_more_messages(scene: Scene) -> None:
    scene.lanes.read("b", "c")
    batcher = scene.lanes.batcher()
    with scene.servers["x"].client() as client:
        client.setrange("ballast", 16 << 20, b"x")
        client.config_set("maxmemory", round(client.info("memory")["used_memory"] / 0.95))
    scene.lanes.redises.poll()

    write = push(batcher, QUORUM)
    assert (write.verdict, write.server_code) == (QuorumOutcome.OK, AckCode.OVERLOADED)
    assert (scene.depth("x", "a"), scene.lanes.redises.fault("x").trouble) == (0, RedisFaultKind.FULL)
