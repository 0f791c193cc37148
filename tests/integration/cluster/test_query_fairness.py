"""Query fairness on a real cluster. One tenant gives the only worker more reads than it can finish during the test."""

import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest

from ingest.adapters.read_path.redis_sources import RedisSources
from ingest.adapters.redis.keys import BLOCKS_QUEUE
from ingest.querier.ports import BUCKET
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import BlockRef, PartSelection, ReadOp, ReadReply, ReadRequest
from ingest.query_executor.slices import SLICE_BYTES
from ingest.scheduling.cancellation import reading_while
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.ingester_reads import client_of
from tests.support.cluster.stored_blocks import OF_TENANTS, put_hours
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

#: Enough slices for the query to run much longer than this test.
SLICES = 500


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path_factory.mktemp("long") / "data",
        arguments=("--ingesters=1", "--replication-factor=1"),
        environment=OF_TENANTS,
    )
    made.start()
    try:
        made.pids("worker")
        yield made
    finally:
        made.kill_everything()


@pytest.fixture(scope="module")
def blocks(cluster: Cluster) -> dict[str, BlockRef]:
    return {tenant: put_hours(cluster, tenant, 1)[0] for tenant in ("large", "small")}


class QueryClient:
    """A client that requests a block's merged profiles many times in one query, until it is cancelled."""

    def __init__(self, cluster: Cluster, block: BlockRef) -> None:
        self.leave = threading.Event()
        self._sources = RedisSources(client_of(cluster))
        # Large enough that each request is a separate slice.
        self._block = BlockRef(block.part_id, block.tenant, block.prefix, SLICE_BYTES)

    def read(self, slices: int) -> ReadReply:
        """Return the result. Raises UnavailableError if the query was cancelled first."""
        request = ReadRequest(ReadOp.DIGESTS, self._block.tenant, "[]", 0, 2**62, blocks=[self._block])
        (digest,) = self._respond(request).digests
        parts = [PartSelection(digest.part_id, whole=digest.fingerprint)]
        merge = msgspec.structs.replace(request, op=ReadOp.MERGE, parts=parts, blocks=[self._block] * slices)
        return self._respond(merge)

    def _respond(self, request: ReadRequest) -> ReadReply:
        with reading_while(lambda: not self.leave.is_set()):
            reply = self._sources.ask({BUCKET: request}, 300.0, lambda _source: False)[BUCKET]
        assert isinstance(reply, ReadReply), reply
        return reply


def reads(cluster: Cluster) -> float:
    """Return how many slices the worker has completed."""
    found = re.search(r'^phlare_bucket_reads_total\{outcome="answered"\} (\S+)', metrics(cluster), re.MULTILINE)
    return 0.0 if found is None else float(found[1])


def metrics(cluster: Cluster) -> str:
    return cluster.request("GET", "/metrics")[1].decode()


def test_long_queries_do_not_block_another_tenant_and_stop_when_cancelled(
    cluster: Cluster, blocks: dict[str, BlockRef]
) -> None:
    before = reads(cluster)
    clients = [QueryClient(cluster, blocks["large"]) for _ in range(3)]
    with ThreadPoolExecutor(len(clients)) as pool:
        long = [pool.submit(one.read, SLICES) for one in clients]
        try:
            wait_for(lambda: reads(cluster) > before + len(clients), "the long queries are running")
            assert QueryClient(cluster, blocks["small"]).read(1).rows > 0
            assert not any(one.done() for one in long)
        finally:
            for one in clients:
                one.leave.set()
        assert all(isinstance(one.exception(), UnavailableError) for one in long)
    wait_for(lambda: not client_of(cluster).llen(BLOCKS_QUEUE), "no message is left")
    assert reads(cluster) - before < len(clients) * SLICES / 2
