"""The cache of decoded samples stays within its limit and never changes a result."""

from pathlib import Path

import numpy as np
import pytest

from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import no_traces
from ingest.storage.block import schema, writer
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import RowGroupSamples
from ingest.storage.block.sample_cache import SampleCache
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.profiles.stack_model import plain
from tests.support.storage.pushes import ALWAYS, Group, Sample, push

PROFILES = 12


@pytest.fixture
def directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Return two blocks with several row groups. The values of block n sum to ``n * PROFILES`` in each span."""
    monkeypatch.setattr(writer, "ROW_GROUP_SAMPLES", 6)
    for value in (1, 2):
        identity = BlockIdentity(f"01J{value:023}", "team-a", "ingester-1", 0)
        head = Head(identity.ulid, "team-a", "ingester-1", 0)
        for number in range(PROFILES):
            spans = tuple(Sample(plain("main", f"f{span}"), (value, 0), span=span) for span in (1, 2))
            head.append(push(Group(spans, number, number)))
        write_block(head.snapshot().content(), identity, tmp_path)
    return sorted(tmp_path.iterdir())


def total(block: Block, choice: SampleFilter = EVERY_SAMPLE) -> int:
    rows = block.rows(block.select_series(()), *ALWAYS)
    return int(block.merge(rows.row_index, True, choice).node_self.sum())


@pytest.mark.parametrize("max_bytes", [0, 3000, 1 << 20])
def test_results_are_the_same_at_any_limit(directories: list[Path], max_bytes: int) -> None:
    cache = SampleCache(max_bytes)
    blocks = [Block.open(directory, cache) for directory in directories]
    for value, block in [*enumerate(blocks, 1)] * 2:
        assert total(block) == 2 * value * PROFILES
        assert total(block, SampleFilter(spans=(2,))) == value * PROFILES
        assert min(max_bytes, 1) <= cache.memory_bytes <= max_bytes


def test_the_file_is_read_again_only_after_the_block_is_evicted(directories: list[Path]) -> None:
    cache = SampleCache(1 << 20)
    block = Block.open(directories[0], cache)
    total(block)
    (block.directory / schema.PROFILES).unlink()
    assert total(block) == 2 * PROFILES
    cache.evict(block.part_id)
    assert cache.memory_bytes == 0
    with pytest.raises(BlockDamagedError):
        total(block)


@pytest.mark.parametrize("value", [255, 256, 2**16, 2**32 - 1, 2**32, 2**63 - 1, -1])
def test_a_cached_column_has_the_same_values_and_type(value: int) -> None:
    columns = np.array([1, value % 2**32], np.uint32), np.array([1, value], np.int64)
    cache, reads = SampleCache(1 << 20), [RowGroupSamples(np.arange(3), *columns, np.zeros(0, np.uint64), no_traces())]
    for samples in (cache.samples("block", 0, reads.pop) for _ in range(2)):
        for found, expected in zip((samples.node, samples.value), columns, strict=True):
            np.testing.assert_array_equal(found, expected, strict=True)
