"""In a compacted block, each service has its own contiguous rows, stacks, locations and functions."""

from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

from ingest.profiles.stacks.columns import SampleType
from ingest.storage.block import writer
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.profiles.stack_model import plain
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, Sample

SERVICES = ("", "cart", "checkout", "search")


@pytest.fixture
def block(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Block:
    """Return a block of four services that share code; ``checkout`` has many rows."""
    monkeypatch.setattr(writer, "APART_ROWS", 12)
    groups = []
    for number in range(60):
        service = SERVICES[number % 4] if number < 20 else "checkout"
        labels = (("__name__", f"type-{number % 3}"), ("pod", str(number % 2)), ("service_name", service))
        stacks = (plain("main", "shared"), plain("main", f"{service}-{number % 5}", "malloc"))
        found = tuple(Sample(stack, (1 + number,)) for stack in stacks)
        groups.append(Group(found, number, number, labels, (SampleType("cpu", "nanoseconds"),)))
    sources = [block_of(groups[at::2], tmp_path, f"01J{at}") for at in range(2)]
    [meta] = compact(sources, NS_PER_HOUR, tmp_path, ulids())
    return Block.open(tmp_path / meta.ulid)


def services_of_rows(block: Block) -> list[str]:
    names = [dict(labels)["__service_name__"] for labels in block.series.all_labels()]
    return [names[series] for series in block.content().row_series.tolist()]


def test_series_are_ordered_by_service_then_type_then_labels(block: Block) -> None:
    found = [dict(labels) for labels in block.series.all_labels()]
    order = [(one["__service_name__"], one["__profile_type__"], one["pod"]) for one in found]
    assert order == sorted(order)
    assert len({service for service, _, _ in order}) == 4


def test_each_service_has_symbols_of_its_own_in_one_range_of_ids(block: Block) -> None:
    content = block.content()
    symbols = content.symbols
    service = np.repeat(services_of_rows(block), content.sample_counts)
    stacks, locations, functions = {}, {}, {}
    for name in SERVICES:
        nodes = set(content.sample_node[service == name].tolist())
        while parents := {int(symbols.node_parent[node]) for node in nodes} - nodes - {0}:
            nodes |= parents
        stacks[name] = nodes
        locations[name] = {int(symbols.node_location[node]) for node in nodes}
        lines = symbols.location_line_offsets
        functions[name] = {
            int(one) for at in locations[name] for one in symbols.line_function[lines[at] : lines[at + 1]]
        }
    for ids, first in ((stacks, 1), (locations, 0), (functions, 0)):
        for name in SERVICES:
            assert ids[name] == set(range(first, first + len(ids[name]))), "side by side, after those of the one before"
            first += len(ids[name])


def test_a_large_profile_type_has_its_own_row_groups_with_statistics(block: Block) -> None:
    footer = pq.ParquetFile(block.directory / "profiles.parquet").metadata
    kinds = [(one["__service_name__"], one["__name__"]) for one in map(dict, block.series.all_labels())]
    content = block.content()
    found = []
    for group in range(footer.num_row_groups):
        columns = [footer.row_group(group).column(number) for number in range(footer.num_columns)]
        series = columns[0].statistics
        found.append(sorted(set(kinds[series.min : series.max + 1])))
        [stack_ids] = [column for column in columns if column.path_in_schema == "stack_ids.list.element"]
        inside = np.isin(content.row_series, np.arange(series.min, series.max + 1))
        nodes = content.sample_node[np.repeat(inside, content.sample_counts)]
        assert (stack_ids.statistics.min, stack_ids.statistics.max) == (nodes.min(), nodes.max())
    types = [f"type-{number}" for number in range(3)]
    small = [(service, name) for service in SERVICES[:2] for name in types]
    assert found == [small, *([("checkout", name)] for name in types), [("search", name) for name in types]]
