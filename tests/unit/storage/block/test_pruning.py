"""A query for some series or a short range reads only the row groups that can contain matching rows."""

import random
from pathlib import Path

import pytest

from ingest.profiles.labels.selector import Matcher
from ingest.storage.block import writer
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.storage.damaged_pages import damage_pages
from tests.support.storage.pushes import ALWAYS, Group, push, read_rows, read_stacks, samples

ULID = "01J0000000000000000000BLOK"
SERVICES, PROFILES = 6, 10


@pytest.fixture
def block(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Block:
    """Return a block of six services with ten profiles each, four rows to a row group."""
    monkeypatch.setattr(writer, "ROW_GROUP_ROWS", 4)
    head = Head(ULID, "team-a", "ingester-1", 0)
    for number in range(SERVICES * PROFILES):
        labels = (("__name__", "process_cpu"), ("service_name", f"s{number % SERVICES}"))
        head.append(push(Group(samples(**{f"f{number}": (1, 0)}), number, number // SERVICES, labels)))
    write_block(head.snapshot().content(), BlockIdentity(ULID, "team-a", "ingester-1", 0), tmp_path)
    return Block.open(tmp_path / ULID)


def test_damage_in_other_row_groups_does_not_affect_the_read(block: Block) -> None:
    """Service 0 has the first ten rows: groups 0, 1 and half of 2."""
    damage_pages(block, "profiles.parquet", list(range(3, SERVICES * PROFILES // 4)))
    assert len(read_stacks(block, [Matcher("service_name", "=", "s0")])) == PROFILES
    with pytest.raises(BlockDamagedError):
        read_rows(block, [Matcher("service_name", "=", "s5")])


def test_damage_in_other_time_ranges_does_not_affect_the_read(block: Block) -> None:
    """Row group 0 has times 0 to 3 of service 0, group 1 has 4 to 7."""
    damage_pages(block, "profiles.parquet", [1])
    service = [Matcher("service_name", "=", "s0")]
    assert len(read_stacks(block, service, 0, 4)) == 4
    with pytest.raises(BlockDamagedError):
        read_rows(block, service, 0, 5)


def test_any_selection_gives_what_a_filter_over_all_rows_gives(block: Block) -> None:
    everything = block.rows(block.select_series(()), *ALWAYS)
    rows = list(zip(everything.row_index, everything.series, everything.time_ns, everything.id_hi, strict=True))
    assert [row[0] for row in rows] == list(range(SERVICES * PROFILES))
    chance = random.Random(7)
    for _ in range(100):
        names = chance.sample(range(SERVICES), chance.randint(1, SERVICES))
        start_ns, end_ns = sorted((chance.randint(-1, 11), chance.randint(-1, 11)))
        series = block.select_series([Matcher("service_name", "=~", "|".join(f"s{name}" for name in names))])
        if chance.random() < 0.3:
            block.forget()
        found = block.rows(series, start_ns, end_ns)
        assert list(zip(found.row_index, found.series, found.time_ns, found.id_hi, strict=True)) == [
            row for row in rows if row[1] in series and start_ns <= row[2] < end_ns
        ]
