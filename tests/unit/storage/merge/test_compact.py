"""Every profile of the sources is in the outputs once, with all that belongs to it; the model is a dictionary."""

import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ingest.storage.block import symbol_groups, writer
from ingest.storage.block.meta import COMPACTED, FORMATS
from ingest.storage.block.reader import Block
from ingest.storage.merge.bounds import BOUNDS, Bounds
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.profiles.stack_model import plain
from tests.support.storage.merging import all_rows, block_of, ulids
from tests.support.storage.pushes import Group, Sample, by_names, read_stacks

SMALL = replace(BOUNDS, rows=6, rows_read=9, nodes=40)


@pytest.fixture(autouse=True)
def small_row_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "ROW_GROUP_SAMPLES", 7)
    monkeypatch.setattr(writer, "APART_ROWS", 4)
    monkeypatch.setattr(writer, "MAX_ROWS", 5)
    monkeypatch.setattr(symbol_groups, "MIN_ROWS", 3)
    monkeypatch.setattr(symbol_groups, "MIN_FUNCTIONS", 4)


def group(number: int) -> Group:
    """Return a profile that is fully determined by its number, so that replicas are identical."""
    labels = (("__name__", "cpu"), ("pod", str(number % 4)), ("service_name", f"service-{number % 3}"))
    found = [Sample(plain("main", f"f{number % 5}"), (number + 1, 0)), Sample(plain("main", "shared"), (1, 10))]
    if number % 4 == 1:
        found.append(Sample(plain("main", f"own-{number}", "leaf"), (2, 3), span=number, trace=number << 64 | 7))
    times_ns = (-NS_PER_HOUR - 1, -1, 0, 5, NS_PER_HOUR - 1, NS_PER_HOUR, 30 * NS_PER_HOUR + 3)
    return Group(tuple(found), number, times_ns[number % 7], labels, duration_ns=number, period=number * 3)


def merged(replicas: list[list[int]], window_ns: int, bounds: Bounds, folder: Path) -> tuple[list[Block], list[Block]]:
    new_ulid = ulids()
    sources = [
        block_of(map(group, numbers), folder, new_ulid(), f"ingester-{at}", late=at == 1)
        for at, numbers in enumerate(replicas)
    ]
    metas = compact(sources, window_ns, folder, new_ulid, bounds=bounds)
    return sources, [Block.open(folder / meta.ulid) for meta in metas]


@pytest.mark.slow
@settings(max_examples=7, deadline=None, derandomize=True, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    replicas=st.lists(st.lists(st.integers(0, 60), unique=True, max_size=20), min_size=1, max_size=4),
    window_ns=st.sampled_from((NS_PER_HOUR, NS_PER_DAY)),
    bounds=st.sampled_from((BOUNDS, SMALL)),
)
def test_replicas_that_differ_become_blocks_with_every_profile_once(
    replicas: list[list[int]], window_ns: int, bounds: Bounds
) -> None:
    with tempfile.TemporaryDirectory() as folder:
        sources, outputs = merged(replicas, window_ns, bounds, Path(folder))
        wanted = {key: row for source in sources for key, row in all_rows(source).items()}
        contents = [all_rows(output) for output in outputs]
        assert sum(map(len, contents)) == len(wanted)
        assert {key: row for content in contents for key, row in content.items()} == wanted
        for output in outputs:
            assert output.min_time_ns // window_ns == output.max_time_ns // window_ns
            assert output.meta.stats.rows <= bounds.rows


def test_three_equal_replicas_become_one_block_that_lists_its_sources(tmp_path: Path) -> None:
    numbers = [number for number in range(60) if number % 7 in (2, 3, 4) and number % 4 != 1]
    sources, [output] = merged([numbers, numbers, numbers], NS_PER_HOUR, BOUNDS, tmp_path)
    meta = output.meta
    assert all_rows(output) == all_rows(sources[0])
    assert (meta.level, meta.owner, meta.tenant, meta.version) == (2, COMPACTED, "team-a", 1)
    assert meta.formats == FORMATS, "no sample has a trace: readers of before know the block"
    assert meta.sources == tuple(source.part_id for source in sources)


def test_an_output_is_merged_again_with_what_came_later(tmp_path: Path) -> None:
    sources, outputs = merged([[2, 3, 9], [3, 10]], NS_PER_HOUR, BOUNDS, tmp_path)
    late = block_of([group(11), group(3), group(4)], tmp_path, "01K9")
    [day] = compact([*outputs, late], NS_PER_DAY, tmp_path, ulids(50))
    assert (day.level, day.sources) == (3, (*(source.part_id for source in sources), "01K9"))
    wanted = {key: row for block in (*sources, late) for key, row in all_rows(block).items()}
    assert all_rows(Block.open(tmp_path / day.ulid)) == wanted


def test_stack_shared_by_services_is_one_stack_in_a_merged_result(tmp_path: Path) -> None:
    sources, [output] = merged([[2, 3, 9, 10, 16, 17]], NS_PER_HOUR, BOUNDS, tmp_path)
    assert read_stacks(output) == read_stacks(sources[0])
    assert by_names(read_stacks(output))[("main", "shared")] == 66


def test_empty_input_gives_no_output(tmp_path: Path) -> None:
    assert merged([[], []], NS_PER_HOUR, BOUNDS, tmp_path)[1] == []
    assert compact([], NS_PER_HOUR, tmp_path, ulids()) == ()


def test_equal_sources_make_equal_files_in_whatever_order_they_come(tmp_path: Path) -> None:
    sources = [block_of(map(group, numbers), tmp_path, f"01K{at}") for at, numbers in enumerate([range(40), range(50)])]
    folders = [tmp_path / "first", tmp_path / "second"]
    for folder, blocks in zip(folders, (sources, sources[::-1]), strict=True):
        compact(blocks, NS_PER_HOUR, folder, ulids())
    first, second = (
        {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
        for folder in folders
    )
    assert first == second != {}
