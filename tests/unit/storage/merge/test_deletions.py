"""A compaction's output has every profile except the deleted profiles."""

from pathlib import Path

import pyarrow.parquet as pq

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.merging import all_rows, block_of, ulids
from tests.support.storage.pushes import Group, samples

LEAKY = matchers_to_json([Matcher("service_name", "=", "leaky")])


def group(number: int) -> Group:
    labels = (("__name__", "process_cpu"), ("service_name", "leaky" if number % 2 else "sound"))
    return Group(samples(**{f"main__secret{number}": (1, 10)}), number, number * NS_PER_HOUR // 8, labels)


def test_deleted_profiles_and_their_function_names_are_removed(tmp_path: Path) -> None:
    new_ulid = ulids()
    sources = [block_of(map(group, numbers), tmp_path, new_ulid()) for numbers in (range(12), range(4, 20))]
    everywhere = {key: row for source in sources for key, row in all_rows(source).items()}
    deletion = Deletion(LEAKY, 3 * NS_PER_HOUR // 8, 9 * NS_PER_HOUR // 8)
    metas = compact(sources, NS_PER_DAY, tmp_path / "out", new_ulid, deletions=[deletion])
    [output] = [Block.open(tmp_path / "out" / meta.ulid) for meta in metas]
    wanted = {
        key: row
        for key, row in everywhere.items()
        if ("service_name", "sound") in key[0] or not deletion.start_ns <= row.time_ns < deletion.end_ns
    }
    assert len(everywhere) - len(wanted) == 6
    assert all_rows(output) == wanted
    names = set(pq.read_table(tmp_path / "out" / output.part_id / "functions.parquet")["name"].to_pylist())
    assert {f"secret{number}" for number in range(20)} - names == {"secret3", "secret5", "secret7"}


def test_fully_deleted_blocks_give_no_output(tmp_path: Path) -> None:
    source = block_of(map(group, (1, 3)), tmp_path, "01K")
    assert compact([source], NS_PER_HOUR, tmp_path, ulids(), deletions=[Deletion(LEAKY, 0, NS_PER_HOUR)]) == ()
