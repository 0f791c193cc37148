"""Messages in legacy queues without a ring name move to the ring's queues, unless another cluster sent them. Older
ingesters are reached on their legacy queues.
"""

from __future__ import annotations

from typing import Any

import pytest
import redis

from ingest.adapters.redis.keys import UNUPLOADED_KEY, acks_key, new_name, payload_key, reply_key, write_queue
from ingest.adapters.write_path.legacy_queues import LegacyQueues
from ingest.adapters.write_path.orphans import Orphans
from ingest.adapters.write_path.redis_queues import RedisQueues
from ingest.distributor.reroute import AbsenceWatch
from ingest.jobs.ticks import request_maintenance
from ingest.wiring import processes
from ring.client import RingClient
from ring.config import DEFAULT_NAME, RingConfig
from ring.core.desc import Instance
from ring.core.states import InstanceState
from ring.redis_store import RedisRingStore
from tests.support.cluster.tasks import task_message
from tests.support.ring.real_redis import eventually
from tests.support.singletons import override

pytestmark = pytest.mark.integration

EARLIER = "ingester.a"
OURS = "prod/ingester.a"
TTL_SECONDS = 600


def message(reply_to: str, number: int = 0) -> bytes:
    return task_message("ingest.write", [f"batch-{number}", reply_to, [f"batch-{number}.0"]], EARLIER)


@pytest.fixture
def earlier(client: redis.Redis) -> LegacyQueues:
    return LegacyQueues(client, "prod/", TTL_SECONDS, [OURS])


@pytest.mark.quick
def test_all_queued_messages_are_moved_in_order(client: redis.Redis, earlier: LegacyQueues) -> None:
    pushes = [message(acks_key("0a1b"), number) for number in range(250)]
    waiting = [*pushes, message(reply_key("0a1b")), task_message("ingest.maintain", [False], EARLIER)]
    client.lpush(EARLIER, *waiting)
    assert earlier.take([OURS]) == len(waiting)
    assert client.lrange(OURS, 0, -1) == waiting[::-1]
    assert not client.exists(EARLIER)


@pytest.mark.quick
def test_messages_that_name_a_ring_stay_and_do_not_block_later_messages(
    client: redis.Redis, earlier: LegacyQueues
) -> None:
    foreign = [*(message(acks_key(new_name()), number) for number in range(150)), b"no message"]
    client.lpush(EARLIER, *foreign, message(reply_key("0a1b")))
    assert earlier.take([OURS]) == 1
    assert client.lrange(EARLIER, 0, -1) == foreign[::-1]


@pytest.mark.quick
def test_nothing_is_moved_from_a_cluster_with_the_default_name_until_its_pushes_expire(
    client: redis.Redis, earlier: LegacyQueues
) -> None:
    store = RedisRingStore(client, DEFAULT_NAME)
    assert store.publish(Instance("a", EARLIER, "", InstanceState.ACTIVE, (1,), registered_ms=1), None, "it starts")
    client.lpush(EARLIER, message(acks_key("0a1b")))
    client.zadd(UNUPLOADED_KEY, {"a": 5})
    store.remove("a", "it leaves, and comes back soon")
    earlier.take_marks(["a"])
    assert earlier.take([OURS]) == 0
    assert client.zscore(UNUPLOADED_KEY, "a") == 5
    assert LegacyQueues(client, "prod/", ttl_seconds=0).take([OURS]) == 1


@pytest.mark.quick
def test_pending_upload_timestamps_of_the_given_ingesters_move_to_the_ring_key(
    client: redis.Redis, earlier: LegacyQueues
) -> None:
    client.zadd(UNUPLOADED_KEY, {"a": 5, "somebody": 6})
    earlier.take_marks(["a", "b"])
    assert client.zrange(f"prod/{UNUPLOADED_KEY}", 0, -1, withscores=True) == [(b"a", 5.0)]
    assert client.zrange(UNUPLOADED_KEY, 0, -1) == [b"somebody"]


def test_a_thread_moves_newly_arriving_messages(client: redis.Redis, earlier: LegacyQueues) -> None:
    earlier.start()
    try:
        for number in range(3):
            client.lpush(EARLIER, message(acks_key("0a1b"), number))
            eventually(lambda wanted=number + 1: client.llen(OURS) == wanted, "it is taken")  # type: ignore[misc]
    finally:
        earlier.close()


@pytest.mark.quick
def test_messages_for_a_departed_ingester_are_moved_for_rerouting(client: redis.Redis, earlier: LegacyQueues) -> None:
    ring = RingClient(client, RingConfig(name="prod"))
    for instance in ("a", "gone"):
        entry = Instance(instance, f"prod/ingester.{instance}", "", InstanceState.ACTIVE, (1,), registered_ms=1)
        assert ring.store.publish(entry, None, "it starts")
    ring.store.remove("gone", "it is forgotten")
    ring.refresh()
    client.lpush("ingester.gone", message(acks_key("0a1b")))
    rerouter: Any = None  # no ingester has been gone long enough
    Orphans(ring, RedisQueues(client, TTL_SECONDS), rerouter, AbsenceWatch(60), earlier).round(5)
    assert (client.llen("ingester.gone"), client.llen("prod/ingester.gone")) == (0, 1)


@pytest.mark.quick
def test_an_ingester_is_reached_on_the_queue_that_it_announces(client: redis.Redis) -> None:
    ring = RingClient(client, RingConfig(name="prod"))
    for instance, queue in (("older", "ingester.older"), ("newer", "prod/ingester.newer")):
        entry = Instance(instance, queue, "", InstanceState.ACTIVE, (1,), registered_ms=1)
        assert ring.store.publish(entry, None, "it starts")
    ring.refresh()
    with override(ring=ring, redis=client):
        assert [processes.write_address(one) for one in ("older", "newer")] == ["ingester.older", "prod/ingester.newer"]
        assert set(request_maintenance(flush=False)) == {"older", "newer"}
    assert (client.llen("ingester.older.read"), client.llen("prod/ingester.newer.read")) == (1, 1)


@pytest.mark.quick
def test_key_names_of_the_default_ring_are_unchanged() -> None:
    assert (write_queue("a"), UNUPLOADED_KEY) == (EARLIER, "phlare:unuploaded")
    assert payload_key("x") == "phlare:payload:x"
