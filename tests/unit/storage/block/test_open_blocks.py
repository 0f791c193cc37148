"""Open blocks stay within their memory limit, and one tenant's queries do not affect other tenants."""

from pathlib import Path

import pytest

from ingest.storage.block.open_blocks import OpenBlocks
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.storage.pushes import ALWAYS, Group, push, samples


@pytest.fixture
def blocks(tmp_path: Path) -> list[Block]:
    """Return eight blocks of alice and one of bob, all of one size and with nothing loaded."""
    made = []
    for number in range(9):
        ulid, tenant = f"01J{number:023}", "bob" if number == 8 else "alice"
        head = Head(ulid, tenant, "ingester-1", 0)
        head.append(push(Group(samples(**{f"main__f{name}": 1 for name in range(50)})), tenant=tenant))
        write_block(head.snapshot().content(), BlockIdentity(ulid, tenant, "ingester-1", 0), tmp_path)
        made.append(Block.open(tmp_path / ulid))
    return made


def load(block: Block, with_symbols: bool = True) -> None:
    rows = block.rows(block.select_series(()), *ALWAYS)
    if with_symbols:
        assert block.merge(rows.row_index, by_name=True).node_self.sum() == 50 * 11


def bytes_of(blocks: list[Block]) -> tuple[int, int]:
    """Return what a block takes with its symbols and without them."""
    whole, without = OpenBlocks(1 << 30), OpenBlocks(1 << 30)
    load(blocks[0], with_symbols=False)
    without.was_read(blocks[0])
    load(blocks[0])
    whole.was_read(blocks[0])
    blocks[0].forget()
    return whole.memory_bytes, without.memory_bytes


def test_symbols_are_evicted_before_blocks_least_recently_read_first(blocks: list[Block]) -> None:
    with_symbols, without = bytes_of(blocks)
    bound = 2 * with_symbols + 4 * without
    cache = OpenBlocks(bound)
    for block in blocks[:6]:
        load(block)
        cache.was_read(block)
        assert cache.memory_bytes <= bound
    assert [block.has_details for block in blocks[:6]] == [False] * 4 + [True] * 2
    assert all(cache.get("alice", block.part_id) is block for block in blocks[:6])
    few = OpenBlocks(2 * without)
    for block in blocks[:3]:
        block.forget_details()
        few.was_read(block)
    assert [few.get("alice", block.part_id) is not None for block in blocks[:3]] == [False, True, True]


def test_tenant_with_the_most_memory_is_evicted_first(blocks: list[Block]) -> None:
    with_symbols, without = bytes_of(blocks)
    cache = OpenBlocks(3 * with_symbols + 5 * without)
    for block in (blocks[8], *blocks[:8]):
        load(block)
        cache.was_read(block)
    assert blocks[8].has_details
    assert cache.get("bob", blocks[8].part_id) is blocks[8]
    assert cache.get("bob", blocks[0].part_id) is None


def test_block_larger_than_the_limit_is_read_but_not_cached(blocks: list[Block]) -> None:
    cache = OpenBlocks(1)
    load(blocks[0])
    cache.was_read(blocks[0])
    assert cache.memory_bytes == 0
    load(blocks[0])


def test_closed_block_uses_no_cache_memory(blocks: list[Block]) -> None:
    cache = OpenBlocks(1 << 30)
    for block in blocks[:2]:
        load(block)
        cache.was_read(block)
        cache.close(block.part_id)
    assert cache.memory_bytes == 0
    assert cache.get("alice", blocks[0].part_id) is None
