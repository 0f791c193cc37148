"""Slicing a query does not change its result."""

import msgspec
import pytest

from ingest.profiles.record.record import decode_stack_profile
from ingest.query_executor import slices as read_slices
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import BlockRef, PartSelection, ReadOp, ReadReply, ReadRequest, distinct_labels
from ingest.query_executor.samples import OF_SAMPLES
from ingest.query_executor.slices import LIGHT_TIMES, SLICE_BLOCKS, SLICE_BYTES, join_replies, split_request
from tests.support.profiles.stack_model import read_profile
from tests.support.querying.compacting_cluster import TENANT, CompactingCluster, profile

BLOCKS = 2 * SLICE_BLOCKS + 1


@pytest.fixture
def cluster() -> CompactingCluster:
    made = CompactingCluster()
    for number in range(BLOCKS):
        for one in (2 * number, 2 * number + 1):
            made.store("a", profile(one, 10 * one, service=one % 3))
        made.upload("a")
    return made


def refs(cluster: CompactingCluster) -> list[BlockRef]:
    return [BlockRef(name, TENANT, TENANT, 1) for name in sorted(cluster.kept)]


def plain(reply: ReadReply) -> dict[str, object]:
    """Return a result's content in a canonical order."""
    found = {name: getattr(reply, name) for name in reply.__struct_fields__}
    stacks = read_profile(decode_stack_profile(reply.profile)) if reply.profile else {}
    totals: dict[object, int] = {}
    for one in reply.points:
        for step, total in zip(one.step[::8], one.total[::8], strict=True):
            key = (tuple(one.labels), step)
            totals[key] = totals.get(key, 0) + total
    texts = {"strings": sorted(set(reply.strings)), "series": distinct_labels([reply])}
    return found | texts | {"profile": {str(stack): value for stack, value in stacks.items()}, "points": totals}


@pytest.mark.parametrize("op", sorted(set(ReadOp) - OF_SAMPLES))
def test_combined_slices_equal_the_unsliced_result(
    cluster: CompactingCluster, op: ReadOp, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read_slices, "LIGHT_TIMES", 1)
    request = ReadRequest(ReadOp.DIGESTS, TENANT, "[]", 0, 1000, blocks=refs(cluster))
    digests = cluster.read_slice(request).digests
    parts = [PartSelection(one.part_id, whole=one.fingerprint) for one in digests]
    labels = ["service_name"]
    request = msgspec.structs.replace(request, op=op, parts=parts, labels=labels, step_ns=50, floors=[0] * 20)
    slices = split_request(request)
    assert [len(one.blocks) for one in slices] == [SLICE_BLOCKS, SLICE_BLOCKS, 1]
    assert plain(join_replies([cluster.read_slice(one) for one in slices])) == plain(cluster.read_slice(request))


def test_a_large_block_is_a_slice_of_its_own() -> None:
    sizes = [1, SLICE_BYTES + 1, 1, SLICE_BYTES - 1, 1]
    blocks = [BlockRef(str(number), TENANT, TENANT, size) for number, size in enumerate(sizes)]
    request = ReadRequest(ReadOp.MERGE, TENANT, "[]", 0, 1, blocks=blocks)
    assert [[block.part_id for block in one.blocks] for one in split_request(request)] == [
        ["0"],
        ["1"],
        ["2", "3"],
        ["4"],
    ]


def test_large_blocks_share_a_slice_if_few_of_their_series_are_selected() -> None:
    blocks = [BlockRef(name, TENANT, TENANT, 10 * SLICE_BYTES, series=100) for name in "abc"]
    parts = [PartSelection(name, whole=bytes(8 * 5)) for name in "abc"]
    request = ReadRequest(ReadOp.MERGE, TENANT, "[]", 0, 1, blocks=blocks, parts=parts)
    assert [len(one.blocks) for one in split_request(request)] == [2, 1]


def test_one_service_of_many_is_read_in_few_slices_however_many_span_ids_the_blocks_have() -> None:
    blocks = [BlockRef(str(one), TENANT, TENANT, 50 << 20, series=9000, samples=10**7) for one in range(20)]
    parts = [PartSelection(one.part_id, whole=bytes(8 * 40)) for one in blocks]
    assert len(split_request(ReadRequest(ReadOp.MERGE, TENANT, "[]", 0, 1, blocks=blocks, parts=parts))) == 3


def test_query_that_reads_no_samples_has_fewer_slices() -> None:
    blocks = [BlockRef(str(number), TENANT, TENANT, 1) for number in range(2 * LIGHT_TIMES * SLICE_BLOCKS)]
    request = ReadRequest(ReadOp.LABEL_VALUES, TENANT, "[]", 0, 1, blocks=blocks)
    assert len(split_request(request)) == 2
    assert len(split_request(msgspec.structs.replace(request, op=ReadOp.MERGE))) == 2 * LIGHT_TIMES


def test_query_without_blocks_is_still_sent() -> None:
    request = ReadRequest(ReadOp.LABEL_NAMES, TENANT, "[]", 0, 1)
    assert split_request(request) == [request]
    assert join_replies([execute_read(request, [])]) == ReadReply()
