"""An ingester caches the costs of its blocks, and replies as if it did not."""

from pathlib import Path

import msgspec
import pytest

from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.query_executor.executor import execute_read
from ingest.query_executor.local_parts import execute_on_ingester
from ingest.query_executor.messages import PartSelection, ReadOp, ReadReply, ReadRequest
from ingest.storage.parts.costs import added, decode_costs
from ingest.storage.parts.deletions import Deletion
from tests.support.querying.compacting_cluster import TENANT, CompactingCluster, profile
from tests.support.storage.merging import block_of


def summary(reply: ReadReply) -> tuple[int, list[str], int]:
    return reply.rows, reply.gone, sum(added(decode_costs(costs.table) for costs in reply.costs)["self"].to_pylist())


@pytest.mark.parametrize(
    ("change", "rows"),
    [({}, 4), ({"start_ns": 15}, 3), ({"deleted": [Deletion("[]", 15, 35)]}, 2)],
    ids=["all", "a part of the block", "a deletion"],
)
def test_costs_come_from_heads_and_cached_blocks(tmp_path: Path, change: dict[str, object], rows: int) -> None:
    block = block_of([profile(1, 10), profile(2, 20)], tmp_path, f"01{0:024}")
    parts = [block, CompactingCluster().new_part("a", [profile(3, 30), profile(4, 40)]).part.snapshot()]
    digests = execute_read(ReadRequest(ReadOp.DIGESTS, TENANT, "[]", 0, 100), parts).digests
    selections = [*(PartSelection(digest.part_id, digest.fingerprint) for digest in digests), PartSelection("evicted")]
    whole = ReadRequest(ReadOp.MERGE, TENANT, "[]", 0, 100, selections, costs=CostFilter(CostView.LIBRARIES))
    execute_on_ingester(whole, parts, 1)
    assert block.results.memory_bytes > 0

    request = msgspec.structs.replace(whole, **change)
    assert summary(execute_on_ingester(request, parts, 1)) == summary(execute_read(request, parts))
    assert summary(execute_on_ingester(request, parts, 1))[:2] == (rows, ["evicted"])
