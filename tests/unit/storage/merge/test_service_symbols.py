"""Symbol row groups of a compacted block: a query for one service reads only that service's groups."""

from pathlib import Path

import pyarrow.parquet as pq
import pytest

from ingest.profiles.labels.selector import Matcher
from ingest.storage.block import symbol_groups, writer
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.profiles.stack_model import plain
from tests.support.storage.damaged_pages import damage_pages
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, Sample, by_names, read_stacks

SERVICES = [f"service-{number}" for number in range(5)]
STACKS = 12


@pytest.fixture
def block(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Block:
    """Return a block whose services have stacks of their own below a common one, in more than one row group each."""
    monkeypatch.setattr(symbol_groups, "MIN_ROWS", 4)
    monkeypatch.setattr(symbol_groups, "MIN_FUNCTIONS", 4)
    monkeypatch.setattr(writer, "MAX_ROWS", 5)
    groups = [
        Group(
            (Sample(plain("main", "run", f"{service}-{number}"), (number, 1)),),
            at * STACKS + number,
            number,
            labels,
        )
        for at, service in enumerate(SERVICES)
        for labels in [(("__name__", "cpu"), ("service_name", service))]
        for number in range(STACKS)
    ]
    [meta] = compact([block_of(groups, tmp_path, "01J0")], NS_PER_HOUR, tmp_path, ulids())
    return Block.open(tmp_path / meta.ulid)


def of(service: str) -> list[Matcher]:
    return [Matcher("service_name", "=", service)]


def expected(service: str) -> dict[tuple[str, ...], int]:
    return {("main", "run", f"{service}-{number}"): number + 1 for number in range(STACKS)}


@pytest.mark.parametrize("file", ["stacks.parquet", "locations.parquet", "functions.parquet"])
def test_damaged_symbols_of_another_service_do_not_affect_the_read(block: Block, file: str) -> None:
    groups = pq.read_metadata(block.directory / file).num_row_groups
    assert groups >= len(SERVICES)
    damage_pages(block, file, [groups - 1])
    for service in SERVICES[:-1]:
        assert by_names(read_stacks(block, of(service))) == expected(service)
    with pytest.raises(BlockDamagedError, match=file):
        read_stacks(block, of(SERVICES[-1]))


def test_services_read_in_any_order_equal_services_read_together(block: Block) -> None:
    for service in (SERVICES[3], SERVICES[0], SERVICES[4]):
        assert by_names(read_stacks(block, of(service))) == expected(service)
    every = {stack: value for service in SERVICES for stack, value in expected(service).items()}
    assert by_names(read_stacks(block)) == every
    assert by_names(read_stacks(block, of(SERVICES[1]))) == expected(SERVICES[1])
