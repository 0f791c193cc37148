"""The flame graphs of a merged block are the sums of its rows, as a whole and by the hour."""

from collections import Counter
from pathlib import Path

import numpy as np
import pytest

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import empty_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.storage.block import writer
from ingest.storage.block.reader import Block
from ingest.storage.rollups import flamegraphs
from ingest.storage.rollups.flamegraph_reader import FlameGraphFile, RollupCell
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H
from ingest.storage.rollups.writer import write_rollup
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.day_blocks import CPU_TYPE, RETAINED, day_block
from tests.support.storage.pushes import read_names

SERVICE = "service-1"
Sums = dict[tuple[str, ...], int]


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "ROW_GROUP_SAMPLES", 7)
    monkeypatch.setattr(flamegraphs, "ROW_GROUP_NODES", {NS_PER_DAY: 30, NS_PER_HOUR: 30})


def written(block: Block, folder: Path) -> FlameGraphFile:
    return FlameGraphFile(write_rollup(block, RETAINED, folder)[FLAMEGRAPHS_1H])


def of_file(file: FlameGraphFile, cells: list[RollupCell]) -> Sums:
    return read_names(merge_profiles((*file.trees(cells), empty_stack_profile())))


def of_rows(block: Block, cell: RollupCell) -> tuple[Sums, int]:
    """Return the merged stacks of the rows that a cell covers, and the number of those rows."""
    conditions = (("__service_name__", cell.service), (LABEL_PROFILE_TYPE, CPU_TYPE), *cell.labels)
    series = block.select_series([Matcher(name, "=", value) for name, value in conditions])
    rows = block.rows(series, cell.start_ns, cell.start_ns + cell.step_ns)
    return read_names(block.merge(rows.row_index, by_name=True)), len(rows)


@pytest.mark.parametrize("most_entries", [1 << 20, 20], ids=["whole", "in pieces"])
@pytest.mark.parametrize("step_ns", [NS_PER_HOUR, NS_PER_DAY])
def test_each_tree_is_the_sum_of_its_rows(
    day: Block, step_ns: int, most_entries: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(flamegraphs, "MAX_ENTRIES", most_entries)
    file = written(day, tmp_path)
    cells = list(file.cells(step_ns, CPU_TYPE, SERVICE))
    keys = {(cell.labels, cell.start_ns): cell for cell in cells}
    assert len({labels for labels, _ in keys}) == 3, "one of each version"
    assert (len(cells) > len(keys)) == (most_entries == 20)
    for key, one in keys.items():
        same = [cell for cell in cells if (cell.labels, cell.start_ns) == key]
        assert (of_file(file, same), sum(cell.profiles for cell in same)) == of_rows(day, one)
    assert sum(cell.profiles for cell in cells) == 48


def test_hour_block_has_hourly_cells_and_no_daily_cells(tmp_path: Path) -> None:
    file = written(day_block(range(8), tmp_path), tmp_path)
    assert sum(cell.profiles for cell in file.cells(NS_PER_HOUR, CPU_TYPE, None)) == 8
    assert list(file.cells(NS_PER_DAY, CPU_TYPE, None)) == []


def test_small_frames_become_others_and_the_sum_stays(
    day: Block, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(flamegraphs, "BLOCK_NODES", 3)
    file = written(day, tmp_path)
    cells = list(file.cells(NS_PER_DAY, CPU_TYPE, SERVICE))
    remaining = of_file(file, cells)
    whole = Counter[tuple[str, ...]]()
    for cell in cells:
        whole.update(of_rows(day, cell)[0])
    assert sum(remaining.values()) == whole.total()
    assert len(remaining) < len(whole)
    assert {stack[-1] for stack in remaining} > {"other"}


@pytest.mark.parametrize(("weights", "remaining"), [([9, 5, 5, 1, 1], 3), ([9, 5, 5, 5, 5, 5, 5], 1), ([5, 1], 2)])
def test_frames_are_dropped_when_too_many_have_equal_weight(weights: list[int], remaining: int) -> None:
    least = flamegraphs._least_weight(np.array(weights), 2)
    assert np.count_nonzero(np.array(weights) >= least) == remaining
