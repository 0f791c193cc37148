"""Merged blocks of metrics hold each sample of their sources once, divided by time and retention rule."""

import random
from pathlib import Path

import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.merge import samples as merge
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics import block as blocks
from ingest.storage.metrics.block import SampleBlock, write_samples
from ingest.storage.metrics.samples import merged
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.storage.merging import ulids
from tests.support.writing.remote_write import Spelled, decoded_samples, named

#: Never regenerated: buckets outlive the version that wrote their blocks.
GOLDEN = Path(__file__).parent / "golden"
HOUR_MS = NS_PER_HOUR // 10**6
EVER = (-(2**62), 2**62)


def block_of(samples: Spelled, number: int, folder: Path) -> Block:
    identity = BlockIdentity(f"01K{number:023d}", "team-a", f"ingester-{number}", number)
    write_samples(named(samples), identity, folder)
    return Block.open(folder / identity.ulid)


def content(*parts: Block) -> Spelled:
    return decoded_samples(merged(one for part in parts for one in SampleBlock(part).read((), *EVER)))


def test_each_source_sample_is_in_the_output_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocks, "ROW_GROUP_SAMPLES", 30)
    monkeypatch.setattr(merge, "AT_ONCE", 60)
    chance = random.Random(2)
    expected: Spelled = {}
    sources = []
    for number in range(7):
        samples: Spelled = {}
        for name in chance.sample([f"m{metric};pod=p{pod}" for metric in range(8) for pod in range(3)], 15):
            times = sorted(chance.sample(range(3 * HOUR_MS), chance.randrange(1, 25)))
            samples[name] = [(time, float(time)) for time in times]
            expected[name] = sorted({*expected.get(name, []), *samples[name]})
        sources.append(block_of(samples, number, tmp_path))
    metas = compact_metrics(sources, NS_PER_HOUR, tmp_path / "merged", ulids(100))
    made = [Block.open(tmp_path / "merged" / meta.ulid) for meta in metas]
    assert {key: sorted(points) for key, points in content(*made).items()} == expected
    assert sorted(meta.min_time_ns // NS_PER_HOUR for meta in metas) == [0, 1, 2]
    assert all(meta.min_time_ns // NS_PER_HOUR == meta.max_time_ns // NS_PER_HOUR for meta in metas)
    assert sum(meta.stats.samples for meta in metas) == sum(map(len, expected.values()))
    assert {(meta.level, meta.owner, meta.created_at_ns, len(meta.sources)) for meta in metas} == {
        (2, "(compacted)", 0, 7)
    }
    assert sorted(path.name for path in (tmp_path / "merged").iterdir()) == sorted(meta.ulid for meta in metas)


def test_format_1_block_is_read_and_compacted_with_series_grouped_by_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blocks, "ROW_GROUP_SAMPLES", 4)
    expected = {f"up;instance=i{number};job=j{number % 3}": [(1, float(number))] for number in range(6)}
    expected = {name: [(time, value) for time in (1, 2, 3)] for name, [(_, value)] in expected.items()}
    expected |= {"up;instance=i9": [(1, 9.0)], "go_gc;instance=i1;job=j1": [(2, 1.5)]}
    earlier = Block.open(GOLDEN / "format-1" / "01J0000000000000000000001A")
    assert content(earlier) == expected
    new = {"up;instance=i0;job=j0": [(3, 0.0), (4, 0.5)], "up;instance=i7;job=j0": [(1, 7.0)]}
    [meta] = compact_metrics([earlier, block_of(new, 1, tmp_path)], NS_PER_HOUR, tmp_path / "merged", ulids(100))
    found = content(Block.open(tmp_path / "merged" / meta.ulid))
    assert found == {**expected, **new, "up;instance=i0;job=j0": [(1, 0.0), (2, 0.0), (3, 0.0), (4, 0.5)]}
    assert [name.partition("job=")[2] for name in found] == ["j1", "", *["j0"] * 3, *["j1"] * 2, *["j2"] * 2]


def test_retention_rules_get_separate_blocks_and_deleted_samples_are_omitted(tmp_path: Path) -> None:
    source = block_of({"go_gc": [(1, 1.0), (5, 2.0)], "up;pod=a": [(1, 1.0), (9, 0.0)], "up": [(2, 1.0)]}, 1, tmp_path)
    deleted = Deletion(matchers_to_json([Matcher("__name__", "=", "up"), Matcher("pod", "=", "a")]), 0, 5 * 10**6)
    metas = compact_metrics(
        [source],
        NS_PER_HOUR,
        tmp_path / "merged",
        ulids(100),
        rule_for=lambda labels: "go" if dict(labels)["__name__"].startswith("go") else "",
        deletions=[deleted],
    )
    found = {meta.retention_rule: content(Block.open(tmp_path / "merged" / meta.ulid)) for meta in metas}
    assert found == {"go": {"go_gc": [(1, 1.0), (5, 2.0)]}, "": {"up": [(2, 1.0)], "up;pod=a": [(9, 0.0)]}}


def test_block_that_contradicts_its_meta_is_damaged(tmp_path: Path) -> None:
    whole = block_of({"up": [(1, 1.0), (5, 2.0)]}, 1, tmp_path)
    other = block_of({"up": [(1, 1.0), (3, 2.0), (5, 2.0)]}, 2, tmp_path)
    SampleBlock(whole).check()
    with pytest.raises(BlockDamagedError, match="footer"):
        SampleBlock(Block(other.directory, whole.meta)).check()
