"""The block limit of a query is enforced before any request is sent to a block worker."""

from collections.abc import Callable, Mapping, Sequence

import pytest

from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.reasons import Reason
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import BUCKET, CanDoWithout, ReadSet
from ingest.querier.types import QueryRejectedError
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest
from ingest.storage.head.head import Head
from ingest.storage.head.view import HeadView
from ingest.storage.parts.part import Part
from tests.support.storage.pushes import CPU, Group, push, samples

TENANT = "team-a"


def head(number: int) -> HeadView:
    made = Head(f"part-{number}", TENANT, "a", 0)
    made.append(push(Group(samples(main__work=(1, 1)), number=number, time_ns=number), tenant=TENANT))
    return made.snapshot()


class BlocksInABucket:
    """A bucket of blocks with one profile each; the ingester still holds the first ``held`` of them."""

    def __init__(self, blocks: int, held: int = 0) -> None:
        self.everything: list[Part] = [head(number) for number in range(blocks)]
        self.held = self.everything[:held]
        self.queried: list[str] = []

    def read_set(self, tenant: str) -> ReadSet:
        return ReadSet(("a",), (), {"a": "zone-a"}, 1)

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return [BlockRef(part.part_id, tenant, "team-a", 1) for part in self.everything]

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return ()

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply]:
        self.queried += requests
        return {
            source: execute_read(
                request,
                self.held
                if source != BUCKET
                else [part for part in self.everything if part.part_id in {ref.part_id for ref in request.blocks}],
            )
            for source, request in requests.items()
        }


def merge(fanout: QueryFanout) -> FanoutResult:
    return fanout.rows(ReadRequest(ReadOp.MERGE, TENANT, matchers_to_json(()), 0, 1000), 0)


def label_names(fanout: QueryFanout) -> FanoutResult:
    return fanout.metadata(ReadRequest(ReadOp.LABEL_NAMES, TENANT, matchers_to_json(()), 0, 1000))


@pytest.mark.parametrize("query", [merge, label_names])
def test_one_block_more_than_allowed_is_rejected_and_the_bucket_is_not_queried(
    query: Callable[[QueryFanout], FanoutResult],
) -> None:
    bucket = BlocksInABucket(4)
    with pytest.raises(QueryRejectedError) as caught:
        query(QueryFanout(bucket, bucket, bucket, 1.0, max_blocks=3))
    assert caught.value.rejection.reason is Reason.QUERY_LIMIT
    assert "4 blocks" in caught.value.rejection.message
    assert "query_max_blocks is 3" in caught.value.rejection.message
    assert BUCKET not in bucket.queried
    query(QueryFanout(bucket, bucket, bucket, 1.0, max_blocks=4))
    assert BUCKET in bucket.queried


def test_blocks_that_an_ingester_still_holds_do_not_count() -> None:
    bucket = BlocksInABucket(4, held=3)
    assert merge(QueryFanout(bucket, bucket, bucket, 1.0, max_blocks=1)).rows == 4 * len(CPU)
