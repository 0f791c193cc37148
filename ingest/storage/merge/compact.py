"""Compacts one tenant's profile blocks into deduplicated blocks that each cover an hour or a day."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import numpy as np

from ingest.profiles.retention_rules import RetentionRule
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import COMPACTED, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.fs import DISK, Files
from ingest.storage.merge.bounds import BOUNDS, Bounds
from ingest.storage.merge.duplicates import NO_ROWS, RowKeys
from ingest.storage.merge.errors import CompactionMismatchError, CompactionTooLargeError
from ingest.storage.merge.merged import MergedContent
from ingest.storage.merge.regrouped import RuleLookup
from ingest.storage.merge.rows import Piece, rows_of, windows_of
from ingest.storage.merge.sources import AllSeries, Source, open_sources, positions
from ingest.storage.merge.stacks import stacks_of
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

#: Compaction level for each window length.
LEVELS: Final = {NS_PER_HOUR: 2, NS_PER_DAY: 3}


def compact(
    blocks: Sequence[Block],
    window_ns: int,
    folder: Path,
    new_ulid: Callable[[], str],
    *,
    rule_for: Callable[[Labels], str] = lambda _: "",
    rules: Sequence[RetentionRule] = (),
    deletions: Sequence[Deletion] = (),
    duplicates: RowKeys = NO_ROWS,
    files: Files = DISK,
    bounds: Bounds = BOUNDS,
) -> tuple[BlockMeta, ...]:
    """Compact one tenant's ``blocks`` into new blocks in ``folder``, and return their metadata (empty if no rows
    remain).

    Each output stays within one epoch-aligned window of ``window_ns`` (an hour, a day or, for sums, several days),
    and gets its id from ``new_ulid``. Series with different retention rules (``rule_for``) go to different blocks. Rows
    covered by ``deletions`` are dropped. A row of a level-1 block is also dropped if its key is in ``duplicates``,
    which must be sorted. The outputs are read back and verified against the sources. ``rules`` has the rules behind
    ``rule_for``, to apply them to sample labels as well.

    Raises BlockDamagedError if a source is damaged, CompactionTooLargeError if a source does not fit in memory,
    CompactionMismatchError if the verification fails, and OSError if the disk fails or is full. After an error, all
    outputs are removed.
    """
    if len({block.tenant for block in blocks}) > 1:
        raise ValueError("the source blocks belong to several tenants")
    # Of two copies of a row, the first is retained. It must be the compacted copy, whose groups may have been detached.
    ordered = sorted(blocks, key=lambda block: (not block.is_compacted, block.part_id))
    sources, series = open_sources(ordered, RuleLookup(rule_for, rules), deletions, bounds, duplicates)
    job = _Job(sources, series, LEVELS[min(window_ns, NS_PER_DAY)], folder, new_ulid, files, bounds)
    starts = [window * window_ns for window in reversed(windows_of(sources, window_ns))]
    shares = series.shares()[::-1]
    waiting = [Piece(*share, start_ns, start_ns + window_ns) for start_ns in starts for share in shares]
    try:
        while waiting:
            waiting += reversed(job.write(waiting.pop()))
        job.verify()
    except BaseException:
        for meta in job.written:
            shutil.rmtree(folder / meta.ulid, ignore_errors=True)
        raise
    return tuple(job.written)


class _Job:
    """The state of one :func:`compact` call."""

    def __init__(
        self,
        sources: Sequence[Source],
        series: AllSeries,
        level: int,
        folder: Path,
        new_ulid: Callable[[], str],
        files: Files,
        bounds: Bounds,
    ) -> None:
        self._sources, self._series = sources, series
        self._level, self._folder, self._new_ulid = level, folder, new_ulid
        self._files, self._bounds = files, bounds
        self._read = np.zeros(len(sources), np.int64)
        self._expected = SeriesChecksums(series.fingerprints)
        self.written: list[BlockMeta] = []

    def write(self, piece: Piece) -> tuple[Piece, ...]:
        """Write the rows of a *piece* (a range of services and time) as one block.

        If the piece is too large, write nothing and return its two halves. The caller must then write each half.
        """
        rows = None
        try:
            rows, read = rows_of(self._sources, self._series, piece, self._bounds)
            if len(rows):
                stacks = stacks_of(self._sources, self._series, rows, self._bounds)
                content = MergedContent(self._sources, self._series, rows, stacks)
                self._expected.add(rows["series"], rows["id_hi"], rows["id_lo"], rows["total"])
        except CompactionTooLargeError:
            halves = piece.halves(rows)
            if halves is None:
                raise
            return halves
        self._read += read
        if len(rows):
            del rows  # free memory: the content has copied the columns that it needs
            self.written.append(write_block(content, self._identity(piece), self._folder, self._files))
        return ()

    def verify(self) -> None:
        """Raise CompactionMismatchError unless every source row was read once and every distinct row was written."""
        for source, read in zip(self._sources, self._read.tolist(), strict=True):
            rows = source.groups.row_count
            if read != rows:
                raise CompactionMismatchError(
                    f"{read} rows were read from block {source.block.part_id}, which has {rows} rows"
                )
        found = SeriesChecksums(self._series.fingerprints)
        try:
            for meta in self.written:
                found.add_block(Block.open(self._folder / meta.ulid))
        except BlockDamagedError as error:  # an output is damaged, but callers take BlockDamagedError to mean a source
            raise CompactionMismatchError(str(error)) from error
        if found != self._expected:
            raise CompactionMismatchError(
                f"the contents of the output blocks {[meta.ulid for meta in self.written]} differ from the "
                "source blocks"
            )

    def _identity(self, piece: Piece) -> BlockIdentity:
        blocks = [source.block for source in self._sources]
        return BlockIdentity(
            self._new_ulid(),
            blocks[0].tenant,
            COMPACTED,
            min(block.meta.created_at_ns for block in blocks),
            self._level,
            tuple(sorted({ulid for block in blocks for ulid in block.meta.sources})),
            retention_rule=self._series.rules[piece.first_service],
        )


class SeriesChecksums:
    """A checksum for each series: its row count, the sum of its profile ids and the sum of its row totals.

    The sums are taken modulo 2^64. Profile ids are cryptographic hashes, so two sets of rows with the same count and
    sums are equal.
    """

    def __init__(self, fingerprints: U64) -> None:
        self._fingerprints = fingerprints
        self._sums = np.zeros((4, len(fingerprints)), np.uint64)

    def add(self, series: I64, id_hi: U64, id_lo: U64, total: I64) -> None:
        for sums, column in zip(self._sums, (np.ones(len(series)), id_hi, id_lo, total), strict=True):
            np.add.at(sums, series, column.astype(np.uint64))

    def add_block(self, block: Block) -> None:
        """Add all rows of a block. Raises BlockDamagedError if a row's samples do not add up to its total."""
        numbers = positions(self._fingerprints, block.series.fingerprints())
        block.forget()
        groups = block.row_groups()
        for group in range(len(groups.extents)):
            rows = groups.rows(group)
            groups.sample_groups(group, groups.samples(group, with_spans=False, with_traces=False))
            self.add(numbers[rows.series], rows.id_hi, rows.id_lo, rows.total)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SeriesChecksums) and np.array_equal(self._sums, other._sums)

    __hash__ = None  # type: ignore[assignment]
