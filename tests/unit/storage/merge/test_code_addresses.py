"""A frame without a function keeps its binary's build id from the head to the merged block."""

from dataclasses import replace
from pathlib import Path

from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.projection import function_names
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from ingest.storage.merge.compact import compact
from ingest.storage.parts.part import Part
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.profiles.stack_model import Location, plain, with_build_id
from tests.support.storage.merging import ulids
from tests.support.storage.pushes import ALWAYS, Group, Sample, push

BUILD_ID = "abcdef01"


def head_of(ulid: str, address: int) -> Head:
    """Return a head with one profile: a function that called an address."""
    stack = (*plain("main"), Location((), address, (0, "/usr/bin/shop")))
    record = push(Group((Sample(stack, (1, 2)),), number=address))
    head = Head(ulid, "team-a", "ingester-1", 5)
    head.append(replace(record, symbols=with_build_id(record.symbols, BUILD_ID)))
    return head


def names(part: Part) -> set[str]:
    rows = part.rows(part.select_series(()), *ALWAYS)
    return set(function_names(part.merge(rows.row_index, True, SampleFilter(keep_places=True)).symbols))


def test_head_block_and_merged_block_have_the_same_code_addresses(tmp_path: Path) -> None:
    new_ulid = ulids()
    blocks = []
    for address in (0x10, 0x20):
        ulid = new_ulid()
        head = head_of(ulid, address)
        write_block(head.snapshot().content(), BlockIdentity(ulid, "team-a", "ingester-1", 5), tmp_path)
        blocks.append(Block.open(tmp_path / ulid))
        assert names(head.snapshot()) == names(blocks[-1]) == {"main", f"shop+{address:#x}\0{BUILD_ID}\0a"}
    (meta,) = compact(blocks, NS_PER_HOUR, tmp_path, new_ulid)
    assert names(Block.open(tmp_path / meta.ulid)) == names(blocks[0]) | names(blocks[1])
