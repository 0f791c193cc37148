"""Compacts one tenant's metrics blocks into deduplicated blocks that each cover an hour or a day."""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, Final

import numpy as np

from ingest.profiles.stacks.columns import Labels
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import COMPACTED, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, put_block
from ingest.storage.files.fs import DISK, Files
from ingest.storage.merge.compact import LEVELS
from ingest.storage.merge.errors import CompactionMismatchError
from ingest.storage.metrics.block import HISTOGRAMS, SAMPLES, SampleBlock, SamplesFile
from ingest.storage.metrics.order import Place, place_of
from ingest.storage.metrics.samples import Samples, labels_of, merged_by_kind, undeleted
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_MS

#: Number of float samples that are merged at a time across all sources, at about 80 bytes each. Histograms count by
#: their weight. A single series may exceed this limit.
AT_ONCE: Final = 1 << 20


def compact_metrics(
    blocks: Sequence[Block],
    window_ns: int,
    folder: Path,
    new_ulid: Callable[[], str],
    *,
    rule_for: Callable[[Labels], str] = lambda _: "",
    deletions: Sequence[Deletion] = (),
    files: Files = DISK,
) -> tuple[BlockMeta, ...]:
    """Compact metrics blocks, as :func:`ingest.storage.merge.compact.compact` does for profiles. Raises the same
    errors.

    All blocks are read in the same series order, so only one row group per source is in memory, however large the
    blocks are. After an error, partial outputs are left in ``folder``.
    """
    outputs: dict[tuple[int, str], SamplesFile] = {}
    opened = [SampleBlock(block) for block in blocks]
    for samples in chain(_side_by_side(opened, SAMPLES), _side_by_side(opened, HISTOGRAMS)):
        for place, some in _split_by_window(undeleted(samples, deletions), window_ns // NS_PER_MS, rule_for):
            if place not in outputs:
                path = folder / f"output-{len(outputs)}" / SAMPLES
                path.parent.mkdir(parents=True)
                outputs[place] = SamplesFile(path)
            outputs[place].add(some)
    sources = tuple(sorted({ulid for block in blocks for ulid in block.meta.sources}))
    created_at_ns = min(block.meta.created_at_ns for block in blocks)
    made = []
    for number, ((_, rule), file) in enumerate(outputs.items()):
        identity = BlockIdentity(
            new_ulid(), blocks[0].tenant, COMPACTED, created_at_ns, LEVELS[window_ns], sources, retention_rule=rule
        )
        made.append(_put(file.close(identity), folder / f"output-{number}", folder, files))
    return tuple(made)


def _put(meta: BlockMeta, written: Path, folder: Path, files: Files) -> BlockMeta:
    """Turn the written files into a block, and read the block back to verify it. Raises CompactionMismatchError on a
    mismatch.
    """

    def move(directory: Path) -> BlockMeta:
        for file in meta.files:
            (written / file.path).rename(directory / file.path)
        return meta

    put_block(meta.ulid, folder, files, move)
    written.rmdir()
    try:
        SampleBlock(Block.open(folder / meta.ulid)).check()
    except BlockDamagedError as error:  # callers take BlockDamagedError to mean a damaged source
        raise CompactionMismatchError(str(error)) from error
    return meta


def _split_by_window(
    samples: Samples[Any], window_ms: int, rule_for: Callable[[Labels], str]
) -> Iterator[tuple[tuple[int, str], Samples[Any]]]:
    """Split samples by window and retention rule. Yields ((window number, rule), samples)."""
    rules = np.array([rule_for(labels_of(series)) for series in samples.series])
    for rule in np.unique(rules).tolist():
        some = samples.of(np.flatnonzero(rules == rule))
        windows = some.times_ms // window_ms
        for window in range(int(windows.min()), int(windows.max()) + 1):
            inside = some.where(windows == window)
            if len(inside):
                yield (window, rule), inside


def _side_by_side(blocks: Sequence[SampleBlock], file: str) -> Iterator[Samples[Any]]:
    """Read the file named ``file`` from all blocks together, and yield batches of series in sort order.

    Each series in a batch has its samples from all blocks.
    """
    share = AT_ONCE // len(blocks)
    readers = [_Reader(block.in_order(file)) for block in blocks if file in block.files]
    while readers := [reader for reader in readers if reader.has_more()]:
        last = min(reader.reach(share) for reader in readers)
        places: dict[bytes, Place] = {}
        found = merged_by_kind([reader.read_through(last, places) for reader in readers])[-1]
        order = sorted(range(len(found.series)), key=[places[series] for series in found.series].__getitem__)
        yield found if order == sorted(order) else found.of(np.array(order, np.int64))


class _Reader:
    """A cursor over the series of one block."""

    def __init__(self, groups: Iterator[Samples[Any]]) -> None:
        self._groups = groups
        self._next: Samples[Any]
        self._places: list[Place] = []  # sort keys of the buffered series

    def has_more(self) -> bool:
        """Return whether any series is left, reading the next row group if needed."""
        if not self._places:
            group = next(self._groups, None)
            if group is None:
                return False
            self._next, self._places = group, [place_of(series) for series in group.series]
        return True

    def reach(self, samples: int) -> Place:
        """Return the sort key of the last buffered series that fits into a batch.

        ``samples`` is the batch's sample limit. If the first buffered series alone exceeds the limit, return the sort
        key of that series.
        """
        whole = int(np.searchsorted(self._next.weights, samples, side="right")) - 1
        return self._places[max(0, whole - 1)]

    def read_through(self, last: Place, places: dict[bytes, Place]) -> Samples[Any]:
        """Consume and return the series whose sort key is at most ``last``. Their sort keys are added to ``places``."""
        count = bisect_right(self._places, last)
        taken = self._next.between(0, count)
        places.update(zip(taken.series, self._places, strict=False))
        self._next, self._places = self._next.between(count, len(self._places)), self._places[count:]
        return taken
