"""Unmergeable input is rejected by name before reading, and a failed merge leaves no files."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from ingest.storage.block import writer
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.merge.bounds import BOUNDS
from ingest.storage.merge.compact import compact
from ingest.storage.merge.errors import CompactionMismatchError, CompactionTooLargeError
from ingest.storage.merge.merged import MergedContent
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.profiles.stack_model import plain
from tests.support.storage.faulty_files import FaultyFiles
from tests.support.storage.merging import all_rows, block_of, ulids
from tests.support.storage.pushes import Group, Sample, samples

SMALL, LARGE = "01J0000000000000000000SMAL", "01J0000000000000000000LARG"


@pytest.fixture
def blocks(tmp_path: Path) -> list[Block]:
    """Return a small and a large block; the large one has rows in three hours."""
    stacks = tuple(Sample(plain("main", f"f{at}", "x" * 100 + str(at)), (1, 2)) for at in range(50))
    large = [Group(stacks, number, number % 3 * NS_PER_HOUR) for number in range(1, 21)]
    return [
        block_of([Group(samples(main__work=1), 100)], tmp_path / "sources", SMALL),
        block_of(large, tmp_path / "sources", LARGE),
    ]


@pytest.mark.parametrize(
    ("bound", "most", "why"),
    [
        ("series", 1, "2 series"),
        ("rows", 10, "rows in row group 0"),
        ("samples_bytes", 1000, "bytes of samples in row group 0"),
        ("symbol_bytes", 2000, "bytes of symbols"),
    ],
)
def test_a_block_that_does_not_fit_is_rejected_before_any_of_its_data_is_read(
    blocks: list[Block], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bound: str, most: int, why: str
) -> None:
    def read(*_: object) -> None:
        raise AssertionError("it was read")

    monkeypatch.setattr(Block, "series", property(read))
    for name in ("_row_columns", "symbols"):
        monkeypatch.setattr(Block, name, read)
    with pytest.raises(CompactionTooLargeError, match=why) as raised:
        compact(blocks[::-1], NS_PER_HOUR, tmp_path / "out", ulids(), bounds=replace(BOUNDS, **{bound: most}))
    assert raised.value.block == LARGE
    assert not (tmp_path / "out").exists()


def test_data_at_one_timestamp_is_split_unless_a_single_profile_is_too_large(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "ROW_GROUP_ROWS", 10)
    crowd = [Group(samples(main__work=1), number, 7) for number in range(9)]
    block = block_of(crowd, tmp_path / "sources", LARGE)
    metas = compact([block], NS_PER_HOUR, tmp_path, ulids(), bounds=replace(BOUNDS, rows=17, rows_read=17))
    assert len(metas) > 1
    assert sum(meta.stats.rows for meta in metas) == 18
    with pytest.raises(CompactionTooLargeError, match="one profile has more than 0 nodes") as raised:
        compact([block], NS_PER_HOUR, tmp_path / "out", ulids(), bounds=replace(BOUNDS, nodes=0))
    assert raised.value.block == LARGE


@pytest.mark.parametrize(
    ("bound", "most"), [("rows", 20), ("output_bytes", 2000), ("nodes", 40), ("symbol_bytes", 3000)]
)
def test_oversized_output_is_split_by_service_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bound: str, most: int
) -> None:
    monkeypatch.setattr(writer, "ROW_GROUP_ROWS", 10)
    groups = [
        Group(
            tuple(Sample(plain(f"f{at}-{number % 2}"), (1, 2)) for at in range(25)), number, number,
            (("__name__", "cpu"), ("service_name", f"service-{number % 2}")),
        )
        for number in range(20)
    ]  # fmt: skip
    sources = [block_of(groups[at::2], tmp_path, f"01J{at}") for at in range(2)]
    bounds = replace(BOUNDS, **{"rows_read": 30, bound: most})
    metas = compact(sources, NS_PER_HOUR, tmp_path, ulids(), bounds=bounds)
    outputs = [Block.open(tmp_path / meta.ulid) for meta in metas]
    assert [output.series.label_values("service_name") for output in outputs] == [["service-0"], ["service-1"]]
    assert [all_rows(output) for output in outputs] == [all_rows(source) for source in sources]


@pytest.mark.parametrize("file", ["profiles", "series", "stacks", "locations", "functions", "mappings"])
def test_damaged_source_is_named(blocks: list[Block], tmp_path: Path, file: str) -> None:
    path = blocks[1].directory / f"{file}.parquet"
    data = bytearray(path.read_bytes())
    data[60] ^= 0xFF  # in the first page or its header
    path.write_bytes(data)
    with pytest.raises(BlockDamagedError) as damaged:
        compact(blocks, NS_PER_HOUR, tmp_path / "out", ulids())
    assert damaged.value.block == LARGE
    assert left(tmp_path) == []


def test_a_disk_that_is_full_at_the_second_output_leaves_nothing_of_the_first(
    blocks: list[Block], tmp_path: Path
) -> None:
    files, new_ulid = FaultyFiles(), ulids()
    taken: list[str] = []

    def name() -> str:
        if taken:
            assert left(tmp_path) == taken
            files.failing["sync"] = 28
        taken.append(new_ulid())
        return taken[-1]

    with pytest.raises(OSError, match="No space left"):
        compact(blocks, NS_PER_HOUR, tmp_path / "out", name, files=files)
    assert len(taken) == 2
    assert left(tmp_path) == []


def test_an_output_that_differs_from_the_sources_is_noticed_and_removed(
    blocks: list[Block], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make = MergedContent.__init__

    def spoil(name: str, change: int) -> None:
        """Change a column of the first row."""

        def made_wrong(content: MergedContent, *arguments: Any) -> None:
            make(content, *arguments)
            getattr(content, name)[0] ^= change

        monkeypatch.setattr(MergedContent, "__init__", made_wrong)

    spoil("total", 1)
    with pytest.raises(CompactionMismatchError, match="do not sum to total_value"):
        compact(blocks, NS_PER_HOUR, tmp_path / "out", ulids())
    monkeypatch.undo()
    spoil("id_lo", np.uint64(1))
    with pytest.raises(CompactionMismatchError, match="differ from the source blocks"):
        compact(blocks, NS_PER_HOUR, tmp_path / "out", ulids())
    monkeypatch.undo()
    monkeypatch.setattr("ingest.storage.merge.compact.windows_of", lambda *_: [0, 1])
    with pytest.raises(CompactionMismatchError, match=f"read from block {LARGE}, which has 40 rows"):
        compact(blocks, NS_PER_HOUR, tmp_path / "out", ulids())
    assert left(tmp_path) == []


def left(folder: Path) -> list[str]:
    """Return what is in the folder of outputs."""
    return sorted(path.name for path in (folder / "out").iterdir()) if (folder / "out").exists() else []
