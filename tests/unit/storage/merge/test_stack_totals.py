"""A compacted block's stack totals per service and profile type are read instead of samples, with equal results."""

import random
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from ingest.maintenance.verification.check_block import check_block
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.sample_filter import SampleFilter
from ingest.storage.block import stack_totals, symbol_groups
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.profiles.stack_model import plain
from tests.support.storage.damaged_pages import damage_pages
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, Sample, by_names, read_names, read_stacks

PROFILES = 240


def name_of(number: int) -> str:
    return f"f{number % 7}"


@pytest.fixture
def block(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Block:
    """Return a block of three services with two pods each and few stacks."""
    monkeypatch.setattr(stack_totals, "MIN_SAMPLES", 2)
    groups = [
        Group(
            (Sample(plain("main", name_of(number)), (number, 1), span=number % 2),),
            number,
            number,
            (("__name__", "cpu"), ("pod", str(number % 2)), ("service_name", f"s{number % 3}")),
        )
        for number in range(PROFILES)
    ]
    [meta] = compact([block_of(groups, tmp_path, "01J0")], NS_PER_HOUR, tmp_path, ulids())
    return Block.open(tmp_path / meta.ulid)


def expected(numbers: list[int]) -> dict[tuple[str, ...], int]:
    sums: dict[tuple[str, ...], int] = {}
    for number in numbers:
        stack = ("main", name_of(number))
        sums[stack] = sums.get(stack, 0) + number + 1
    return sums


def test_totals_give_the_same_result_as_samples_for_any_query(block: Block) -> None:
    chance = random.Random(5)
    for _ in range(150):
        services = chance.sample(range(3), chance.randint(1, 3))
        pods = chance.choice(([0, 1], [0, 1], [0], [1]))
        start, end = chance.choice(((0, PROFILES), (0, PROFILES), (chance.randint(0, 99), chance.randint(100, 240))))
        matchers = [
            Matcher("service_name", "=~", "|".join(f"s{one}" for one in services)),
            Matcher("pod", "=~", "|".join(map(str, pods))),
        ]
        numbers = [one for one in range(start, end) if one % 3 in services and one % 2 in pods]
        assert by_names(read_stacks(block, matchers, start, end)) == expected(numbers)


def test_spans_are_chosen_from_the_samples(block: Block) -> None:
    rows = block.rows(block.select_series([Matcher("service_name", "=", "s1")]), 0, PROFILES)
    found = read_names(block.merge(rows.row_index, by_name=True, choice=SampleFilter(spans=(1,))))
    assert found == expected([number for number in range(PROFILES) if number % 3 == 1 and number % 2])


def test_samples_are_not_read_where_all_of_a_service_is_requested(block: Block) -> None:
    groups = pq.read_metadata(block.directory / "profiles.parquet").num_row_groups
    damage_pages(block, "profiles.parquet", range(groups), but=("series_index", "time_ns", "profile_id", "total_value"))
    service = [Matcher("service_name", "=", "s2")]
    assert by_names(read_stacks(block, service)) == expected(list(range(2, PROFILES, 3)))
    with pytest.raises(BlockDamagedError):
        read_stacks(block, service, 0, PROFILES - 2)


def test_wrong_totals_are_found_by_a_check(block: Block, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    check_block(block)
    add = stack_totals.TotalsWriter.add
    monkeypatch.setattr(
        stack_totals.TotalsWriter,
        "add",
        lambda self, series, offsets, node, value: add(self, series, offsets, node, value + 1),
    )
    identity = BlockIdentity("01J9", block.tenant, "(compacted)", 0, level=2)
    write_block(block.content(), identity, tmp_path)
    with pytest.raises(BlockDamagedError, match="totals"):
        check_block(Block.open(tmp_path / "01J9"))


def test_a_service_without_totals_is_read_beside_one_that_has_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stack_totals, "MIN_SAMPLES", 10)
    monkeypatch.setattr(symbol_groups, "MIN_ROWS", 3)  # so that their stacks are in row groups of their own
    groups = [
        Group(
            (Sample(plain("main", f"{service}{number % stacks}"), (number, 1)),),
            at * 100 + number,
            number,
            (("__name__", "cpu"), ("service_name", service)),
        )
        for at, (service, stacks) in enumerate({"a": 50, "b": 2, "c": 50}.items())
        for number in range(50)
    ]
    [meta] = compact([block_of(groups, tmp_path, "01J0")], NS_PER_HOUR, tmp_path, ulids())
    merged = Block.open(tmp_path / meta.ulid)
    assert by_names(read_stacks(merged)) == by_names(read_stacks(Block.open(tmp_path / "01J0")))
    check_block(merged)


def test_block_with_few_samples_per_stack_has_no_totals(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    groups = [Group((Sample(plain("main", f"f{number}"), (1, 1)),), number, number) for number in range(50)]
    [meta] = compact([block_of(groups, tmp_path, "01J0")], NS_PER_HOUR, tmp_path, ulids())
    names = pq.ParquetFile(tmp_path / meta.ulid / "stacks.parquet").schema_arrow.names
    assert names == ["stack_id", "parent_id", "location_id"]
