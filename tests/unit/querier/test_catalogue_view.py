"""When the queries of one response list the blocks once, and when they must list them again."""

from dataclasses import replace

import pytest

from ingest.querier.ports import BUCKET
from ingest.querier.shared_reads import sharing_reads
from ingest.querier.types import MissingSource
from ingest.query_executor.messages import ReadReply, ReadRequest
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.querying.compacting_cluster import OWNERS, CompactingCluster, profile

END_NS = 100
BOTH = {"p1": 1, "p2": 1}


@pytest.fixture
def cluster() -> CompactingCluster:
    """Profile 1 is only in the bucket, and profile 2 only in the heads."""
    cluster = CompactingCluster()
    for owner in OWNERS:
        cluster.store(owner, profile(1, 10))
        cluster.upload(owner)
        cluster.evict(owner)
        cluster.store(owner, profile(2, 20))
    return cluster


def test_the_queries_of_one_response_list_the_blocks_once_and_read_only_those_of_their_range(
    cluster: CompactingCluster,
) -> None:
    with sharing_reads():
        assert cluster.read(15, END_NS)[0] == {"p2": 1}
        assert BUCKET not in dict(cluster.requests)
        assert cluster.read(0, END_NS)[0] == BOTH
        assert cluster.read(10, 11)[0] == {"p1": 1}
    assert cluster.listings == 1


def test_two_responses_share_nothing(cluster: CompactingCluster) -> None:
    for _ in range(2):
        with sharing_reads():
            cluster.read(0, END_NS)
    assert cluster.listings == 2


def test_a_range_that_the_first_list_does_not_cover_gets_its_own(cluster: CompactingCluster) -> None:
    with sharing_reads():
        assert cluster.read(NS_PER_DAY, NS_PER_DAY + 1)[0] == {}
        assert cluster.read(0, END_NS)[0] == BOTH


def test_a_head_that_moves_to_the_bucket_between_two_queries_is_found(cluster: CompactingCluster) -> None:
    with sharing_reads():
        cluster.read(0, END_NS)
        for owner in OWNERS:
            cluster.upload(owner)
            cluster.evict(owner)
        assert cluster.read(0, END_NS)[0] == BOTH


def test_an_ingester_that_returns_with_an_older_copy_of_its_head_is_not_trusted(cluster: CompactingCluster) -> None:
    backup = cluster.new_part("a", [profile(2, 20)])
    backup.part.part_id = cluster.parts["a"][0].part.part_id
    cluster.ring = replace(cluster.ring, instances=("a",), replication_factor=1)
    cluster.store("a", profile(3, 30))
    with sharing_reads():
        cluster.read(0, END_NS)
        cluster.parts["a"], cluster.process_ids["a"] = [backup], 2
        cluster.read(0, END_NS)
    assert cluster.listings == 2


def test_the_blocks_of_a_repair_that_ends_between_two_queries_are_found(cluster: CompactingCluster) -> None:
    cluster.store("c", profile(3, 30))
    without_c = replace(cluster.ring, instances=("a", "b"), missing=(MissingSource("c", "no heartbeat"),))
    cluster.ring = replace(without_c, required={"c": "another ingester has lost its disk"})
    with sharing_reads():
        assert not cluster.read(0, END_NS)[1].sources.complete
        cluster.upload("c")
        cluster.ring = without_c
        counted, result = cluster.read(0, END_NS)
    assert (counted, result.sources.complete) == (BOTH | {"p3": 1}, True)


def test_a_response_outlasts_the_deletion_of_the_blocks_that_it_has_listed(
    cluster: CompactingCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read_slice(request: ReadRequest) -> ReadReply:
        missing = [f"{block.part_id} is missing" for block in request.blocks if block.part_id in cluster.replaced]
        return ReadReply(damaged=missing) if missing else CompactingCluster.read_slice(cluster, request)

    monkeypatch.setattr(cluster, "read_slice", read_slice)
    with sharing_reads():
        cluster.read(0, END_NS)
        cluster.compact(set(cluster.kept), END_NS)
        counted, result = cluster.read(0, END_NS)
    assert (counted, result.sources.complete) == (BOTH, True)
