"""Fair scheduling and cancellation of block worker queries, over a real Redis."""

import itertools
from collections.abc import Callable, Iterator, Sequence
from dataclasses import fields
from typing import cast

import pytest
import redis

from ingest.adapters.read_path.block_cache import BlockCache
from ingest.adapters.read_path.fair_queue import Slice, dequeue_slice
from ingest.adapters.read_path.redis_sources import RedisSources
from ingest.adapters.read_path.workers import BlockWorker, ReadOutcome
from ingest.adapters.redis.celery_internals import parse_task_message
from ingest.adapters.redis.keys import BLOCKS_QUEUE, payload_key
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.querier.ports import BUCKET
from ingest.query_executor.messages import BlockRef, ReadOp, ReadRequest
from ingest.query_executor.slices import LIGHT_TIMES, SLICE_BLOCKS
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.head.head import Head
from ingest.storage.head.view import HeadView
from tests.support.querying.compacting_cluster import profile
from tests.support.storage.pushes import push

pytestmark = pytest.mark.integration
#: For queries that read no samples.
BLOCKS_PER_SLICE = LIGHT_TIMES * SLICE_BLOCKS


class Unwritten(HeadView):
    """A fake block that caches no results."""

    results = BlockResultCache(0)


class Cache:
    """A cache of empty blocks that records which were read. ``then`` runs before each read."""

    def __init__(self) -> None:
        self.read: list[str] = []
        self.then: Callable[[], object] = lambda: None
        self.is_endless = False

    def each(self, refs: Sequence[BlockRef], damaged: list[str], unreachable: set[str]) -> Iterator[Unwritten]:
        for ref in itertools.cycle(refs) if self.is_endless else refs:
            self.read.append(ref.part_id)
            self.then()
            head = Head(ref.part_id, ref.tenant, "a", 0)
            head.append(push(profile(1, 0), tenant=ref.tenant))
            view = head.snapshot()
            yield Unwritten(**{one.name: getattr(view, one.name) for one in fields(view)})


class Worker:
    """A block worker that takes messages only when the test calls it."""

    def __init__(self, client: redis.Redis) -> None:
        self.cache = Cache()
        self.outcomes: list[ReadOutcome] = []
        self._client = client
        self._worker = BlockWorker(cast(BlockCache, self.cache), client, self.outcomes.append)

    def take(self) -> None:
        """Take the next message, as Celery does."""
        raw = self._client.rpop(BLOCKS_QUEUE)
        assert isinstance(raw, bytes)
        parsed = parse_task_message(raw)
        assert parsed is not None
        self._worker.read(*parsed[1])


@pytest.fixture
def worker(client: redis.Redis) -> Worker:
    return Worker(client)


def send_request(client: redis.Redis, tenant: str, slices: int, name: str = "") -> None:
    """Queue a query as if its caller were still waiting."""
    blocks = [BlockRef(f"{name or tenant}{number}", tenant, tenant, 1) for number in range(slices * BLOCKS_PER_SLICE)]
    request = ReadRequest(ReadOp.LABEL_NAMES, tenant, "[]", 0, 1, blocks=blocks)
    waiting = RedisSources(client)
    with waiting._round(60.0) as requests:
        waiting._send(requests, {BUCKET: request})
        requests.connection.execute(*requests.unsent)
        requests.unanswered.clear()  # so that nothing is withdrawn


def turns(worker: Worker, count: int) -> str:
    """Return the initials of the tenants whose slices a worker serves in this many steps."""
    worker.cache.read.clear()
    for _ in range(count):
        worker.take()
    return "".join(name[0] for name in worker.cache.read[::BLOCKS_PER_SLICE])


def test_a_small_query_waits_for_one_slice_of_each_other_tenant(client: redis.Redis, worker: Worker) -> None:
    for _ in range(10):
        send_request(client, "large", 5)
    assert turns(worker, 2) == "ll"
    send_request(client, "small", 2)
    send_request(client, "other", 1)
    assert turns(worker, 6) == "lsolsl"


def test_queries_of_one_tenant_are_also_scheduled_fairly(client: redis.Redis, worker: Worker) -> None:
    send_request(client, "team", 6, "a")
    assert turns(worker, 2) == "aa"
    send_request(client, "team", 2, "b")
    assert sorted(turns(worker, 4)) == ["a", "a", "b", "b"]
    assert turns(worker, 2) == "aa"


def test_every_slice_is_served_once_and_nothing_is_left(client: redis.Redis, worker: Worker) -> None:
    for tenant, slices in (("a", 3), ("b", 1), ("c", 2)):
        send_request(client, tenant, slices)
    names = []
    while client.llen(BLOCKS_QUEUE):
        worker.take()
        names = worker.cache.read
    assert len(names) == len(set(names)) == 6 * BLOCKS_PER_SLICE
    assert client.keys("*turns*") == client.keys("*payload*") == []


def test_a_withdrawn_query_is_not_run(client: redis.Redis, worker: Worker) -> None:
    blocks = [BlockRef("a", "team", "team", 1)]
    request = ReadRequest(ReadOp.LABEL_NAMES, "team", "[]", 0, 1, blocks=blocks)
    replies = RedisSources(client).ask({BUCKET: request}, 0.01, lambda _source: False)
    assert str(replies[BUCKET]).startswith("no response within")
    worker.take()
    assert (worker.cache.read, worker.outcomes) == ([], [])


def test_a_query_is_sent_in_one_round_trip_with_the_wait_for_its_response(
    client: redis.Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent, execute_each = [], PinnedConnection.execute_each

    def noting(connection, *commands, **options):
        sent.append([command[0] for command in commands])
        return execute_each(connection, *commands, **options)

    monkeypatch.setattr(PinnedConnection, "execute_each", noting)
    request = ReadRequest(ReadOp.LABEL_NAMES, "team", "[]", 0, 1, blocks=[BlockRef("a", "team", "team", 1)])
    RedisSources(client).ask({BUCKET: request}, 0.3, lambda _source: False)
    assert sent[0] == ["SET", "SET", "EVAL", "LPUSH", "BLPOP"]


def test_reading_stops_soon_after_the_caller_cancels(client: redis.Redis, worker: Worker) -> None:
    send_request(client, "team", 1)
    worker.cache.is_endless = True
    (request,) = client.keys("phlare:payload:*")
    worker.cache.then = lambda: client.unlink(request)
    worker.take()
    assert worker.outcomes == [ReadOutcome.ABANDONED]
    assert client.keys("phlare:reply:*") == []


def test_every_slice_has_a_message_until_it_is_served(client: redis.Redis, worker: Worker) -> None:
    """A message that was lost with a worker then delays no later query."""
    send_request(client, "large", 3)
    send_request(client, "small", 1)
    worker.take()
    worker.take()
    called = {
        Slice(*(parse_task_message(raw) or ("", []))[1]).request_name for raw in client.lrange(BLOCKS_QUEUE, 0, -1)
    }
    assert {payload_key(name).encode() for name in called} >= set(client.keys("phlare:payload:*"))
    assert dequeue_slice(PinnedConnection(client)) is not None
