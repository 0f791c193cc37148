"""Regardless of the queues, hints are no longer written at 50 % of Redis' memory, and pushes are rejected at 90 %."""

import pytest
import redis
from structlog.testing import capture_logs

from ingest.adapters.redis.keys import payload_key, write_queue
from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.adapters.write_path import redis_publisher
from ingest.adapters.write_path.redis_acks import AckReader, ack_commands
from ingest.adapters.write_path.redis_memory import HINTS_BELOW, PUSHES_BELOW, RedisMemory, share_of
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.distributor.ports import Batch
from ingest.profiles.reasons import Reason
from ingest.profiles.record.acks import Ack, AckCode
from tests.support.ring.real_redis import Server
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

MIB = 1 << 20
MAX_MESSAGES = 3


@pytest.fixture
def memory(client: redis.Redis) -> RedisMemory:
    """A memory monitor that polls only when the test calls it."""
    return RedisMemory(client, 512 * MIB, lambda: ("a", "b", "c"))


@pytest.fixture
def publisher(client: redis.Redis, memory: RedisMemory) -> RedisPublisher:
    return RedisPublisher(client, "phlare:acks:me", 600, MAX_MESSAGES, memory)


def batch(number: int = 0, hints: str = "", to: str = "ab") -> Batch:
    name = f"batch{number}.0"
    return Batch(f"batch{number}", {name: b"x" * 100}, dict.fromkeys(to, (name,)), dict.fromkeys(hints, (name,)))


def depths(client: redis.Redis) -> dict[str, int]:
    return {one: int(client.llen(write_queue(one))) for one in "abc"}


def fill_to(client: redis.Redis, memory: RedisMemory, share: float) -> None:
    """Set the server's memory limit so that this share of it is in use."""
    client.config_set("maxmemory", int(client.info("memory")["used_memory"] / share))
    memory.poll()


def test_a_hint_is_an_ordinary_message_and_its_payload_is_stored_once(
    client: redis.Redis, publisher: RedisPublisher
) -> None:
    assert publisher.publish(batch(hints="c")) == {}
    assert depths(client) == {"a": 1, "b": 1, "c": 1}
    assert client.get(payload_key("batch0.0")) == b"x" * 100
    assert 590 < client.ttl(payload_key("batch0.0")) <= 600


def test_a_payload_is_deleted_once_its_ack_is_read(
    server: Server, client: redis.Redis, publisher: RedisPublisher
) -> None:
    publisher.publish(batch())
    publisher.publish(batch(1))
    waiting = redis_client(f"unix://{server.socket}", 5.0, 5.0)
    reader = AckReader(
        waiting, "phlare:acks:me", lambda ack: publisher.discard(list(ack.codes)), publisher.drain_discarded
    )
    reader.start()
    try:
        stored = Ack("batch0", "a", {"batch0.0": bytes([AckCode.STORED])})
        PinnedConnection(client).execute(*ack_commands([("phlare:acks:me", stored)]))
        wait_for(lambda: not client.exists(payload_key("batch0.0")), "it is dropped")
        assert client.exists(payload_key("batch1.0")), "the other is still wanted"
    finally:
        reader.close()


def test_above_half_of_the_memory_only_live_ingesters_get_messages(
    client: redis.Redis, memory: RedisMemory, publisher: RedisPublisher
) -> None:
    fill_to(client, memory, HINTS_BELOW + 0.05)
    assert publisher.publish(batch(hints="c")) == {"c": AckCode.OVERLOADED}
    assert depths(client) == {"a": 1, "b": 1, "c": 0}
    assert memory.rejection() is None
    fill_to(client, memory, HINTS_BELOW - 0.05)
    assert publisher.publish(batch(1, hints="c")) == {}
    assert depths(client)["c"] == 1


def test_a_lagging_ingester_is_not_waited_for_until_it_catches_up(
    client: redis.Redis,
    memory: RedisMemory,
    publisher: RedisPublisher,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(redis_publisher, "BACKLOG_CHECK_SECONDS", 0.0)
    for number in range(MAX_MESSAGES + 1):
        assert publisher.publish(batch(number)) == {}
    client.delete(write_queue("b"))
    assert publisher.publish(batch(10)) == {"a": AckCode.BACKLOGGED}
    assert depths(client) == {"a": MAX_MESSAGES + 2, "b": 1, "c": 0}, "it has the message all the same"
    fill_to(client, memory, HINTS_BELOW + 0.05)
    assert publisher.publish(batch(11)) == {"a": AckCode.OVERLOADED}
    assert depths(client)["a"] == MAX_MESSAGES + 2, "but not at the cost of the others"
    client.ltrim(write_queue("a"), 0, 0)
    assert publisher.publish(batch(12)) == {}
    assert depths(client)["a"] == 2


def test_hints_alone_cause_no_wait_and_no_empty_round_trip(
    client: redis.Redis, memory: RedisMemory, publisher: RedisPublisher
) -> None:
    fill_to(client, memory, HINTS_BELOW + 0.05)
    assert publisher.publish(batch(to="", hints="c")) == {"c": AckCode.OVERLOADED}
    assert not client.exists(payload_key("batch0.0"))


def test_pushes_are_rejected_from_ninety_percent(client: redis.Redis, memory: RedisMemory) -> None:
    fill_to(client, memory, PUSHES_BELOW - 0.05)
    assert memory.rejection() is None
    fill_to(client, memory, PUSHES_BELOW + 0.05)
    rejected = memory.rejection()
    assert rejected is not None
    assert rejected.reason is Reason.REDIS_FULL


def test_a_redis_that_rejects_a_write_counts_as_full_until_the_next_poll(
    client: redis.Redis, memory: RedisMemory, publisher: RedisPublisher
) -> None:
    memory.poll()
    client.config_set("maxmemory", 1)
    assert publisher.publish(batch(hints="c")) == dict.fromkeys("abc", AckCode.UNREACHABLE)
    assert memory.rejection() is not None
    client.config_set("maxmemory", 0)
    memory.poll()
    assert memory.rejection() is None


def test_an_eviction_policy_that_would_drop_pushes_is_logged_once(client: redis.Redis, memory: RedisMemory) -> None:
    with capture_logs() as lines:
        memory.poll()
        client.config_set("maxmemory-policy", "allkeys-lru")
        memory.poll()
        memory.poll()
    assert [(line["event"], line["policy"]) for line in lines] == [("redis_drops_keys_when_full", "allkeys-lru")]


def test_while_redis_is_unavailable_the_last_reading_applies_and_no_ingester_is_reached(
    server: Server, client: redis.Redis, memory: RedisMemory, publisher: RedisPublisher
) -> None:
    fill_to(client, memory, 0.3)
    server.kill()
    memory.poll()
    assert memory.share == pytest.approx(0.3, abs=0.02)
    assert publisher.publish(batch(hints="c")) == dict.fromkeys("abc", AckCode.UNREACHABLE)


def test_memory_is_polled_in_the_background(client: redis.Redis, memory: RedisMemory) -> None:
    memory.start()
    try:
        client.config_set("maxmemory", int(client.info("memory")["used_memory"] / 0.95))
        wait_for(lambda: memory.rejection() is not None, "the bound is seen")
        client.config_set("maxmemory", 0)
        wait_for(lambda: memory.rejection() is None, "and its end")
    finally:
        memory.close()


@pytest.mark.parametrize(
    ("info", "share"),
    [
        ({"used_memory": 50, "maxmemory": 100}, 0.5),
        ({"used_memory": 50, "maxmemory": 0}, 0.25),
        ({"used_memory": 50}, 0.25),
    ],
    ids=["its own bound", "no bound", "a server that does not say"],
)
def test_a_server_without_maxmemory_uses_the_configured_limit(info: dict[str, int], share: float) -> None:
    assert share_of(info, 200) == share
