"""A block's per-function sums match a dictionary model that adds up its profiles sample by sample."""

import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ingest.profiles.stacks.columns import Labels
from ingest.storage.block import writer
from ingest.storage.block.reader import Block
from ingest.storage.files.object_file import ObjectFile
from ingest.storage.rollups import functions
from ingest.storage.rollups.occurrences import FunctionSearch, read_occurrences
from ingest.storage.rollups.reader import RollupQuery, read_function
from ingest.storage.rollups.schema import FUNCTIONS_1H, GAUGES, SCHEMA
from ingest.storage.rollups.writer import write_rollup
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.storage.day_blocks import CPU_TYPE, RETAINED, day_block, group
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.pushes import CPU, Group

#: service, type, retained labels, hour, function (None for all) -> self, total, profiles
Sums = dict[tuple[str, str, Labels, int, str | None], tuple[int, int, int]]


@pytest.fixture(scope="module", autouse=True)
def small_pieces() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(writer, "ROW_GROUP_SAMPLES", 7)
        patch.setattr(functions, "ROW_GROUP_ROWS", 5)
        yield


def counted(groups: Iterable[Group]) -> Sums:
    """Return the sums that are to be found."""
    found: dict[tuple[str, str, Labels, int, str | None], list[int]] = defaultdict(lambda: [0, 0, 0])
    for one in groups:
        labels = dict(one.labels)
        remaining = tuple(pair for pair in one.labels if pair[0] in RETAINED)
        for at, sample_type in enumerate(CPU):
            profile_type = f"cpu:{sample_type.name}:{sample_type.unit}:cpu:nanoseconds"
            key = (labels["service_name"], profile_type, remaining, one.time_ns // NS_PER_HOUR * NS_PER_HOUR)
            present: set[str | None] = set()
            for sample in one.samples:
                names = [name for place in sample.stack for name, _, _ in reversed(place.functions)]
                if sample.values[at]:
                    found[*key, names[-1]][0] += sample.values[at]
                    for name in {None, *names}:
                        found[*key, name][1] += sample.values[at]
                        present.add(name)
            for name in present:
                found[*key, name][2] += 1
    return {key: (own, total, profiles) for key, (own, total, profiles) in found.items()}


def read(path: Path) -> tuple[Sums, int]:
    """Return what a file says, and how many rows it has."""
    found: dict[tuple[str, str, Labels, int, str | None], list[int]] = defaultdict(lambda: [0, 0, 0])
    rows = pq.read_table(path).to_pylist()
    for row in rows:
        key = row["service_name"], row["profile_type"], tuple(row["labels"]), row["time_ns"], row["function"]
        for at, name in enumerate(("self_value", "total_value", "profiles")):
            found[key][at] += row[name]
    return {key: (own, total, profiles) for key, (own, total, profiles) in found.items()}, len(rows)


@pytest.fixture(scope="module")
def written(day: Block, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sums of 96 profiles over half a day."""
    return write_rollup(day, RETAINED, tmp_path_factory.mktemp("written"))[FUNCTIONS_1H]


@pytest.mark.slow
@settings(max_examples=10, deadline=None, derandomize=True, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(numbers=st.lists(st.integers(0, 95), unique=True, min_size=1, max_size=30))
def test_sums_are_those_of_a_dictionary(numbers: list[int]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        path = write_rollup(day_block(numbers, Path(folder)), RETAINED, Path(folder))[FUNCTIONS_1H]
        found, rows = read(path)
        assert found == counted(map(group, numbers))
        assert rows == len(found), "each key is there once"


def test_a_file_that_is_written_in_pieces_has_the_same_sums(
    day: Block, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(functions, "MAX_ENTRIES", 20)
    found, rows = read(write_rollup(day, RETAINED, tmp_path)[FUNCTIONS_1H])
    assert found == counted(map(group, range(96)))
    assert rows > len(found), "the bound was not reached"


def test_row_group_bounds_locate_a_function(written: Path) -> None:
    metadata = pq.read_metadata(written)
    column = pq.read_schema(written).names.index("function")
    bounds = [metadata.row_group(at).column(column).statistics for at in range(metadata.num_row_groups)]
    holding = [one for one in bounds if one.has_min_max and one.min <= "main" <= one.max]
    assert 0 < len(holding) < len(bounds) / 2


def test_the_rows_of_one_function_and_the_whole_are_read(written: Path) -> None:
    wanted = RollupQuery("leaf", CPU_TYPE, "service-1", 2 * NS_PER_HOUR + 1, 4 * NS_PER_HOUR)
    found = {
        (one.service, CPU_TYPE, one.labels, one.time_ns, None if one.is_whole else "leaf"): (
            one.self_value, one.total_value, one.profiles,
        )
        for one in read_function(written, wanted)
    }  # fmt: skip
    hours = (2 * NS_PER_HOUR, 3 * NS_PER_HOUR)
    every = counted(map(group, range(96))).items()
    assert found == {
        key: value for key, value in every
        if key[:2] == ("service-1", CPU_TYPE) and key[3] in hours and key[4] in ("leaf", None)
    }  # fmt: skip


@pytest.mark.parametrize("name", ["f", "leaf", "le", "f1", "", "zz"])
@pytest.mark.parametrize("is_prefix", [False, True])
def test_occurrences_are_those_in_the_rows(written: Path, name: str, is_prefix: bool) -> None:
    table = read_occurrences(
        written, FunctionSearch(name, is_prefix, 2 * NS_PER_HOUR, 9 * NS_PER_HOUR), ["version", "region"]
    )
    expected: dict[tuple[str, str, str, str], list[tuple[int, int]]] = defaultdict(list)
    for (service, profile_type, labels, hour, function), (_, _, profiles) in counted(map(group, range(96))).items():
        if function and (function == name or (is_prefix and function.startswith(name))) and 2 <= hour / NS_PER_HOUR < 9:
            expected[function, service, profile_type, dict(labels)["version"]].append((hour, profiles))
    found = {
        (row["function"], row["service_name"], row["profile_type"], row["label version"]): (
            row["first_ns"], row["last_ns"], row["profiles"],
        )
        for row in (table.to_pylist() if table else [])
    }  # fmt: skip
    assert found == {
        key: (min(hours)[0], max(hours)[0], sum(profiles for _, profiles in hours)) for key, hours in expected.items()
    }


class CountingBucket(MemoryBucket):
    """Knows how much was read."""

    fetched_bytes = 0

    def read(self, key: str, start: int, size: int) -> bytes:
        self.fetched_bytes += size
        return super().read(key, start, size)


def test_a_reader_of_one_function_fetches_little_of_a_large_file(tmp_path: Path) -> None:
    rows = 200_000
    names = [None, *(f"f{number:06d}" for number in range(1, rows))]
    random = np.random.default_rng(1).integers(1, 2**40, rows)
    columns = [["shop"] * rows, [CPU_TYPE] * rows, names, [[]] * rows, [0] * rows, random, random, random]
    earlier = pa.schema([one for one in SCHEMA if one not in GAUGES])
    table = pa.table([pa.array(column, one.type) for column, one in zip(columns, earlier, strict=True)], schema=earlier)
    pq.write_table(table, tmp_path / "functions", row_group_size=10_000)
    bucket = CountingBucket()
    size_bytes = bucket.put("functions", tmp_path / "functions")
    wanted = RollupQuery("f123456", CPU_TYPE, None, 0, NS_PER_HOUR)
    found = list(read_function(ObjectFile(bucket, "functions", size_bytes), wanted))
    assert [(one.is_whole, one.total_value) for one in found] == [(True, random[0]), (False, random[123_456])]
    assert bucket.fetched_bytes < size_bytes / 5
