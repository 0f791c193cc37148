"""The write path over several real Redis servers, in one process: from a batcher to ingesters that store nothing."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack

import redis

from ingest.adapters.redis.keys import acks_key, new_name, write_queue
from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.adapters.write_path.batch_writer import BatchWriter
from ingest.adapters.write_path.redis_acks import AckReader
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.adapters.write_path.redis_shards import RedisShardMonitor
from ingest.adapters.write_path.sharded_publisher import MAX_WAITING_BYTES, RedisShard, ShardedPublisher
from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.ports import ReplicaSet
from ingest.ingester.committer import Committer
from ingest.profiles.record.acks import AckCode
from ring.core.desc import Instance, RingDesc
from ring.core.states import InstanceState
from tests.support.cluster.tasks import write_consumer

#: Timeout of every client, longer than any test waits for a push.
TIMEOUT_SECONDS = 120.0


class NullLog:
    """A WAL that accepts and discards everything."""

    def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
        return [bytes([AckCode.STORED])] * len(payloads)


class ShardedWritePath:
    """Publishers and queue readers, closed with ``stack``. ``placed`` names each ingester's Redis, and ``urls`` has the
    URL of each Redis.
    """

    def __init__(self, stack: ExitStack, urls: Mapping[str, str], placed: Mapping[str, str]) -> None:
        self._stack = stack
        self._urls = urls
        ring = RingDesc.of(
            Instance(one, write_queue(one), "", InstanceState.ACTIVE, queue_redis=name) for one, name in placed.items()
        )
        self.redises = RedisShardMonitor({name: self.client(name) for name in urls}, 1 << 30, lambda: ring)

    def client(self, name: str) -> redis.Redis:
        """Return a new client of a Redis."""
        return self._stack.enter_context(redis_client(self._urls[name], TIMEOUT_SECONDS, TIMEOUT_SECONDS))

    def batcher(self, max_waiting_bytes: int = MAX_WAITING_BYTES) -> Batcher:
        """Start the write path of a web process."""
        memories = self.redises.memories
        publishers = {
            name: RedisPublisher(self.client(name), acks_key(new_name()), 600, 1000, memory)
            for name, memory in memories.items()
        }
        lanes = {
            name: RedisShard(name, publishers[name], memory, max_waiting_bytes) for name, memory in memories.items()
        }
        made = Batcher(ShardedPublisher(lanes, self.redises.name_for), new_name, time.monotonic, 1 << 28, 600)
        for name, lane in lanes.items():
            lane.start(made)
            self._stack.callback(lane.close)
            publisher = publishers[name]
            reader = AckReader(self.client(name), publisher.reply_key, lane.deliver, publisher.drain_discarded)
            reader.start()
            self._stack.callback(reader.close)
        return made

    def read(self, *instances: str) -> None:
        """Start ingesters."""
        queues = []
        for one in instances:
            committer = Committer(one, NullLog(), lambda codes: None, lambda error: None)
            name = self.redises.name_for(one)
            writer = BatchWriter(PinnedConnection(self.client(name)), write_queue(one), committer)
            queues.append(write_consumer(self._urls[name], write_queue(one), writer))
            queues[-1].start()
            self._stack.callback(queues[-1].close)
        self._stack.callback(lambda: [queue.end() for queue in queues])


def push(batcher: Batcher, replicas: ReplicaSet, record: bytes = b"record") -> Write:
    """Submit a write and return it once its outcome is known."""
    wait = PushWait(1)
    write = Write(record, replicas, wait)
    assert batcher.submit([write])
    assert batcher.wait(wait, TIMEOUT_SECONDS / 2)
    return write
