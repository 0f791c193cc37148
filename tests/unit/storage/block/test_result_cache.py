"""A block serves repeated queries from its result cache, but never for a different query or after a deletion."""

from pathlib import Path

import msgspec
import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.profiles.sample_filter import SampleFilter
from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import PartSelection, ReadOp, ReadReply, ReadRequest
from ingest.query_executor.samples import OF_SAMPLES
from ingest.storage.block.reader import Block
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.parts.deletions import Deletion
from tests.support.storage.merging import block_of
from tests.support.storage.pushes import Group, samples

ULIDS = [f"01J{number:023}" for number in range(3)]
EVEN = matchers_to_json([Matcher("pod", "=", "0")])
DIFFERENCES: list[dict[str, object]] = [
    {"matchers": EVEN},
    {"start_ns": 20, "end_ns": 90},
    {"deleted": [Deletion(EVEN, 10, 50)]},
    {"by_name": False},
    {"choice": SampleFilter(call_site=("main", "f1"))},
    {"labels": ["service_name"]},
    {"functions": True},
]


def group(number: int) -> Group:
    labels = (("__name__", "process_cpu"), ("pod", str(number % 2)), ("service_name", "shop"))
    return Group(samples(**{f"main__f{number}": 1 + number}), number, 10 * number, labels)


@pytest.fixture
def blocks(tmp_path: Path) -> list[Block]:
    """Three blocks of four profiles each, at 0 to 30, 40 to 70 and 80 to 110 ns."""
    return [block_of(map(group, range(4 * at, 4 * at + 4)), tmp_path, ulid) for at, ulid in enumerate(ULIDS)]


def read_request(blocks: list[Block], op: ReadOp, **more: object) -> ReadRequest:
    parts = [PartSelection(block.part_id, whole=block.series.fingerprints().tobytes()) for block in blocks]
    request = ReadRequest(op, "team-a", "[]", 0, 1000, parts=parts, labels=["pod"], step_ns=7, floors=[0] * 20)
    return msgspec.structs.replace(request, **more)


def fresh(blocks: list[Block]) -> list[Block]:
    return [Block.open(block.directory) for block in blocks]


def remove_files(blocks: list[Block]) -> None:
    """Remove the data files, so that a block can respond only from its cache."""
    for block in blocks:
        for path in block.directory.glob("*.parquet"):
            path.unlink()


@pytest.mark.parametrize("op", [ReadOp.DIGESTS, ReadOp.MERGE, ReadOp.PROJECT, ReadOp.LABEL_NAMES, ReadOp.LABEL_VALUES])
def test_repeated_query_reads_no_file_for_any_range(blocks: list[Block], op: ReadOp) -> None:
    request = read_request(blocks, op)
    first = execute_on_blocks(request, blocks, [])
    for block in blocks:
        block.forget_details()
    remove_files(blocks)
    later = msgspec.structs.replace(request, start_ns=-50, end_ns=111)
    assert execute_on_blocks(later, blocks, []) == first


@pytest.mark.parametrize("op", sorted(set(ReadOp) - set(OF_SAMPLES)))
def test_different_queries_have_separate_cache_entries(blocks: list[Block], op: ReadOp) -> None:
    for more in ({}, *DIFFERENCES, {}):
        for block, unread in zip(blocks, fresh(blocks), strict=True):
            request = read_request([block], op, **more)
            assert execute_on_blocks(request, [block], []) == execute_read(request, [unread]), more


def test_unreadable_block_is_named_and_retried(blocks: list[Block]) -> None:
    request = read_request(blocks, ReadOp.MERGE)
    broken = blocks[1].directory / "profiles.parquet"
    content = broken.read_bytes()
    broken.write_bytes(b"?" * len(content))
    found = execute_on_blocks(request, [blocks[0], Block.open(blocks[1].directory)], ["x cannot be opened"])
    assert [one.split()[0] for one in found.damaged] == ["x", ULIDS[1]]
    assert (found.gone, found.rows) == ([ULIDS[2]], 8)
    broken.write_bytes(content)
    assert execute_on_blocks(request, blocks, []).rows == 24


def test_missing_blocks_are_all_reported_as_gone(blocks: list[Block]) -> None:
    assert execute_on_blocks(read_request(blocks, ReadOp.MERGE), [], []) == ReadReply(gone=ULIDS)


def test_cached_results_count_as_block_memory_and_are_evicted_with_the_block(blocks: list[Block]) -> None:
    execute_on_blocks(read_request(blocks, ReadOp.LABEL_NAMES), blocks, [])
    before = blocks[0].memory_bytes
    assert blocks[0].results.memory_bytes > 0
    assert execute_on_blocks(read_request(blocks, ReadOp.LABEL_VALUES), blocks, []).strings == ["0", "1"]
    assert blocks[0].memory_bytes > before
    blocks[0].forget()
    assert blocks[0].memory_bytes == blocks[0].results.memory_bytes == 0


def test_moving_ranges_do_not_fill_the_cache(blocks: list[Block]) -> None:
    execute_on_blocks(read_request(blocks, ReadOp.DIGESTS), blocks, [])
    before = blocks[0].results.memory_bytes
    execute_on_blocks(read_request(blocks, ReadOp.DIGESTS, end_ns=2000, origin_ns=3, step_ns=9), blocks, [])
    execute_on_blocks(read_request(blocks, ReadOp.DIGESTS, start_ns=5), blocks[:1], [])
    assert blocks[0].results.memory_bytes == before > 0


def test_result_cache_is_bounded_and_evicts_least_recently_used() -> None:
    cache = BlockResultCache(3000)
    for name in (b"a", b"b"):
        cache.put(name, bytes(1000))
    cache.get(b"a")
    cache.put(b"c", bytes(1000))
    assert [cache.get(name) is not None for name in (b"a", b"b", b"c")] == [True, False, True]
    cache.put(b"d", bytes(3000))
    assert [cache.get(name) is not None for name in (b"a", b"c", b"d")] == [True, True, False]
    cache.clear()
    assert cache.memory_bytes == 0
