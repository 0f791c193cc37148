"""Profiles with different retention rules are stored in different blocks, and each block records its rule."""

from pathlib import Path

import msgspec
import pytest

from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import periods_of
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.merging import all_rows, block_of, ulids
from tests.support.storage.pushes import Group, samples

STAGING, CPU = '{env="staging"}', '{__type__="cpu"}'
RULES = periods_of(Limits(compactor_retention_rules=f"{STAGING} 3d\n{CPU} 14d"))


def group(number: int) -> Group:
    env = "staging" if number % 2 else "production"
    labels = (("__name__", "process_cpu"), ("env", env), ("service_name", f"service-{number % 3}"))
    return Group(samples(**{f"main__f{number}": (1, 10)}), number, number * NS_PER_HOUR // 8, labels)


def test_each_rule_has_blocks_of_its_own_and_nothing_is_lost(tmp_path: Path) -> None:
    new_ulid = ulids()
    sources = [block_of(map(group, numbers), tmp_path, new_ulid()) for numbers in (range(12), range(4, 20))]
    wanted = {key: row for source in sources for key, row in all_rows(source).items()}
    hours = compact(sources, NS_PER_HOUR, tmp_path / "hours", new_ulid, rule_for=RULES.selector_for)
    days = compact(
        [Block.open(tmp_path / "hours" / meta.ulid) for meta in hours],
        NS_PER_DAY,
        tmp_path / "days",
        new_ulid,
        rule_for=RULES.selector_for,
    )
    assert len(hours) == 9
    assert sorted(meta.retention_rule for meta in days) == ["", CPU, STAGING]
    for folder, metas in ((tmp_path / "hours", hours), (tmp_path / "days", days)):
        found = [(meta, all_rows(Block.open(folder / meta.ulid))) for meta in metas]
        assert {key: row for _, content in found for key, row in content.items()} == wanted
        assert sum(len(content) for _, content in found) == len(wanted)
        assert {(meta.retention_rule, RULES.selector_for(key[0])) for meta, content in found for key in content} == {
            ("", ""), (CPU, CPU), (STAGING, STAGING),
        }  # fmt: skip


def test_only_a_block_with_a_rule_needs_a_reader_that_knows_rules(tmp_path: Path) -> None:
    source = block_of(map(group, range(8)), tmp_path, "01K")
    metas = compact([source], NS_PER_HOUR, tmp_path / "out", ulids(), rule_for=RULES.selector_for)
    assert {(meta.retention_rule, meta.version) for meta in metas} == {("", 1), (CPU, 3), (STAGING, 3)}
    for meta in metas:
        assert BlockMeta.from_json(meta.to_json(), meta.ulid) == meta
        wrong = msgspec.structs.replace(meta, version=4 - meta.version).to_json()
        with pytest.raises(BlockDamagedError, match=r"does not allow the value .* for retention_rule"):
            BlockMeta.from_json(wrong, meta.ulid)
