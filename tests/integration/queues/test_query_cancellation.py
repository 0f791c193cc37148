"""Query cancellation and progress over a real Redis."""

from concurrent.futures import ThreadPoolExecutor
from uuid import UUID

import pytest
import redis

from ingest.adapters.read_path import query_progress
from ingest.adapters.read_path.cancellation import CancelledQueries
from ingest.adapters.read_path.fair_queue import dequeue_slice
from ingest.adapters.read_path.query_progress import QueryProgress
from ingest.adapters.read_path.redis_sources import RedisSources, send_reply
from ingest.adapters.redis.keys import BLOCKS_QUEUE, TURNS_KEY, read_queue
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.querier.ports import BUCKET
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest
from ingest.query_executor.progress import reporting_progress
from ingest.query_executor.slices import SLICE_BLOCKS
from ingest.scheduling.cancellation import reading_while
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

QUERY = UUID(int=7)
REQUEST = ReadRequest(ReadOp.LABEL_NAMES, "team", "[]", 0, 1)


def read(client: redis.Redis, query: UUID) -> object:
    """Query an ingester and the bucket, neither of which responds."""
    bucket = ReadRequest(ReadOp.LABEL_NAMES, "team", "[]", 0, 1, blocks=[BlockRef("a", "team", "team", 1)])
    with reading_while(CancelledQueries(client).watch(query)):
        return RedisSources(client).ask(
            {"ingester-0": REQUEST, BUCKET: bucket}, 2 * HANG_SECONDS, lambda _source: False
        )


def test_a_cancelled_query_stops_and_withdraws_its_requests(client: redis.Redis) -> None:
    with ThreadPoolExecutor(1) as pool:
        pending = pool.submit(read, client, QUERY)
        wait_for(
            lambda: client.llen(read_queue("ingester-0")) and client.llen(BLOCKS_QUEUE),
            "both sources get a request",
        )
        assert len(client.keys("phlare:payload:*")) == 2
        CancelledQueries(client).add(QUERY)
        assert isinstance(pending.exception(HANG_SECONDS), UnavailableError)
    assert client.keys("phlare:payload:*") == []


def test_another_query_is_not_cancelled(client: redis.Redis) -> None:
    CancelledQueries(client).add(UUID(int=8))
    watch = CancelledQueries(client).watch(QUERY)
    with reading_while(watch):
        replies = RedisSources(client).ask({"ingester-0": REQUEST}, 1.0, lambda _source: False)
    assert not isinstance(replies["ingester-0"], ReadReply)
    assert watch()


def test_each_completed_slice_counts_as_progress(client: redis.Redis, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(query_progress, "UPDATE_SECONDS", 0)
    progress = QueryProgress(client)
    blocks = [BlockRef(str(number), "team", "team", 1) for number in range(SLICE_BLOCKS + 2)]
    request = ReadRequest(ReadOp.MERGE, "team", "[]", 0, 1, blocks=blocks)

    def read_bucket() -> object:
        with reporting_progress(progress.count(QUERY)):
            return RedisSources(client).ask({BUCKET: request}, 60.0, lambda _source: False)

    with ThreadPoolExecutor(1) as pool:
        pending = pool.submit(read_bucket)
        for read in (SLICE_BLOCKS, len(blocks)):
            wait_for(lambda: client.exists(TURNS_KEY), "a slice waits")
            taken = dequeue_slice(PinnedConnection(client))
            assert taken is not None
            send_reply(PinnedConnection(client), taken.reply_to, taken.source, ReadReply(), taken.request_name)
            wait_for(lambda read=read: progress.of(QUERY) == (read, len(blocks)), "the progress is reported")
        assert pending.result(HANG_SECONDS)
