"""The number of Redis commands in a push's round trip, a cost that does not depend on the machine."""

import itertools
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

import pytest
import redis

from ingest.adapters.redis.keys import write_queue
from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.adapters.write_path.batch_writer import BatchWriter
from ingest.adapters.write_path.redis_acks import AckReader
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.ports import ReplicaSet
from ingest.ingester.committer import Committer
from ingest.profiles.record.acks import AckCode
from ring.core.quorum import QuorumOutcome
from tests.support.cluster.tasks import write_consumer
from tests.support.ring.real_redis import Server

pytestmark = pytest.mark.integration

#: SET and LPUSH, BRPOP, MGET and LRANGE, RPUSH and EXPIRE, BLPOP, LPOP and UNLINK.
COMMANDS_A_BATCH = 10
#: The same commands except those for the payload, which is stored once.
COMMANDS_A_COPY = 8
BATCHES = 50


class Log:
    """A WAL that accepts and discards everything."""

    def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
        return [bytes([AckCode.STORED])] * len(payloads)


@contextmanager
def on_its_way_to(server: Server, instances: str) -> Iterator[Batcher]:
    """A batcher, and ingesters that consume its messages."""
    numbers = itertools.count()
    with ExitStack() as stack:

        def client() -> redis.Redis:
            made = redis_client(f"unix://{server.socket}", 5.0, 5.0)
            stack.callback(made.close)
            return made

        memory = RedisMemory(client(), 1 << 30, lambda: ())
        publisher = RedisPublisher(client(), "acks", 600, 1000, memory)
        batcher = Batcher(publisher, lambda: f"batch{next(numbers)}", time.monotonic, 1 << 24, 600)
        reader = AckReader(client(), "acks", batcher.deliver, publisher.drain_discarded)
        reader.start()
        stack.callback(reader.close)
        for one in instances:
            committer = Committer(one, Log(), lambda codes: None, lambda error: None)
            writer = BatchWriter(PinnedConnection(client()), write_queue(one), committer)
            queue = write_consumer(f"unix://{server.socket}", write_queue(one), writer)
            queue.start()
            stack.callback(queue.close)
        yield batcher


def commands_a_batch(server: Server, client: redis.Redis, copies: int, writes: int) -> float:
    """Send batches one after the other; returns the Redis commands of each."""
    replicas = ReplicaSet(tuple("abc"[:copies]), 0)  # all ingesters must ack before the next batch is sent
    with on_its_way_to(server, "abc"[:copies]) as batcher:
        for number in range(BATCHES + 1):
            wait = PushWait(writes)
            sent = [Write(b"record", replicas, wait) for _ in range(writes)]
            assert batcher.submit(sent)
            assert batcher.wait(wait, 30)
            assert {write.verdict for write in sent} == {QuorumOutcome.OK}
            if not number:
                before = int(client.info("stats")["total_commands_processed"])
        return (int(client.info("stats")["total_commands_processed"]) - before) / BATCHES


@pytest.mark.parametrize("copies", [1, 3])
@pytest.mark.parametrize("writes", [pytest.param(1, id="one push"), pytest.param(20, id="twenty pushes")])
def test_the_command_count_of_a_batch_does_not_grow_with_its_pushes(
    server: Server, client: redis.Redis, copies: int, writes: int
) -> None:
    bound = COMMANDS_A_BATCH + (copies - 1) * COMMANDS_A_COPY
    assert commands_a_batch(server, client, copies, writes) < 1.1 * bound
