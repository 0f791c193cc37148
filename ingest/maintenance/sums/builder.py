"""Writes the next version of a day's sum blocks: the previous version without its stale hours, plus the new hours."""

import shutil
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np
import structlog

from ingest.maintenance.sums.files import open_remote, upload_sums
from ingest.maintenance.sums.plan import DayUpdate
from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.profiles.stacks.columns import U64
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import COMPACTED, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.merge.compact import compact
from ingest.storage.merge.errors import CompactionTooLargeError
from ingest.storage.parts.content import PartContent
from ingest.storage.parts.deletions import Deletion
from ingest.storage.sums.content import (
    NotSummableError,
    SummedContent,
    check_distinct,
    hourly_integrals,
    hourly_sums,
    row_hashes,
)
from ingest.storage.sums.manifest import BlockSpan, HourIndex, HourKey, Manifest, SummedHour, sums_folder
from ingest.storage.sums.reader import LABEL_INTEGRAL, SumBlock
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

log = structlog.get_logger(__name__)

#: The sums of a block are stored if they have at most this share of its size, or at most this size per hour.
MAX_SHARE: Final = 1 / 4
SMALL_BYTES: Final = 256 << 10
#: An hour with this many rows also gets step blocks. Five Python workers send about as many.
MIN_STEP_ROWS: Final = 40_000

#: The reasons for which blocks cannot be summed, and another attempt would fail too.
UNUSABLE: Final = (BlockDamagedError, ObjectNotFoundError, NotSummableError, CompactionTooLargeError)


@dataclass(frozen=True, slots=True)
class DayBuilder:
    """One update of one tenant and day. Methods raise StorageError and OSError."""

    tenant: str
    day: int
    index: HourIndex
    labels: Collection[str]  #: retained if possible, beside those of calls
    bucket: Bucket
    scratch: Path  #: an empty folder
    new_ulid: Callable[[], str]

    def update_sums(self, previous: Manifest, update: DayUpdate) -> Manifest:
        """Upload the new sum blocks and return their manifest. If the previous ones are damaged, that is empty."""
        hours = [hour for hour in previous.hours if hour.key not in update.stale]
        folder = sums_folder(self.tenant, self.day)
        try:
            blocks = [self._download(folder, ulid, SumBlock) for ulid in previous.blocks]
            for ulid in () if update else previous.step_blocks:  # an update without changes verifies the blocks
                self._merge_blocks([self._download(folder, ulid, SumBlock)], ())
            if update.stale or not update.due:
                blocks = self._merge_blocks(blocks if hours else [], update.stale)
            for keys in self._batches(update.due):
                pieces, summed = self._sum_batch(keys)
                blocks += pieces
                hours += summed
            metas = [block.meta for block in (self._merge_blocks(blocks, ()) if update.due else blocks)]
        except (BlockDamagedError, ObjectNotFoundError) as error:
            log.warning("sums_damaged", tenant=self.tenant, day=self.day, problem=str(error))
            return Manifest()
        except CompactionTooLargeError as error:
            log.info("hours_not_summed", tenant=self.tenant, day=self.day, reason=str(error))
            return Manifest(hours=tuple(SummedHour(hour.key, hour.checksum, None) for hour in hours))
        for meta in metas:
            self._upload(meta)
        return Manifest({meta.ulid: meta.size_bytes for meta in metas}, tuple(hours))

    def _batches(self, due: Sequence[HourKey]) -> Iterable[list[HourKey]]:
        """Group the hours that have the same blocks, and all integrals, so that each group reads its blocks once."""
        batches: dict[int | None, list[HourKey]] = {}
        for key in due:
            batches.setdefault(None if key.is_integral else self.index.checksum(key), []).append(key)
        return batches.values()

    def _sum_batch(self, keys: Sequence[HourKey]) -> tuple[list[Block], list[SummedHour]]:
        """Return local blocks with the sums of a batch, and its entries in the manifest. Uploads its step blocks."""
        hours, sources = [key.hour for key in keys], self.index.sources(keys)
        pieces, steps, dropped = list[Block](), {hour: list[Block]() for hour in hours}, frozenset[str]()
        max_bytes = MAX_SHARE * sum(block.size_bytes * min(1, len(hours) / len(block.hours)) for block in sources)
        try:
            for sums in self._contents(sources, hours, keys[0].is_integral):
                dropped |= sums.dropped
                pieces += self._write_block(sums.content)
                for hour, content in sums.steps.items():
                    steps[hour] += self._write_block(content)
            spare_bytes = max(max_bytes, SMALL_BYTES * len(hours)) - sum(piece.size_bytes for piece in pieces)
            if spare_bytes < 0:
                raise NotSummableError("the sums are not much smaller than the profiles")
        except UNUSABLE as error:
            log.info("hours_not_summed", tenant=self.tenant, day=self.day, hours=len(hours), reason=str(error))
            return [], [SummedHour(key, self.index.checksum(key), None) for key in keys]
        do_steps_fit = sum(block.size_bytes for blocks in steps.values() for block in blocks) <= spare_bytes
        summed = [SummedHour(key, self.index.checksum(key), dropped) for key in keys]
        for entry in summed if do_steps_fit else ():
            for block in steps[entry.key.hour]:
                self._upload(block.meta)
                entry.step_blocks[block.part_id] = block.size_bytes
        return pieces, summed

    def _write_block(self, content: PartContent) -> Iterator[Block]:
        if content.series:
            identity = BlockIdentity(self.new_ulid(), self.tenant, COMPACTED, 0)
            yield Block(self.scratch / identity.ulid, write_block(content, identity, self.scratch))

    def _contents(self, sources: Sequence[BlockSpan], hours: list[int], is_integral: bool) -> Iterator[SummedContent]:
        if is_integral:
            yield hourly_integrals(self._open_blocks(sources), hours, self.labels)
            return
        hashes: list[U64] = [np.zeros(0, np.uint64)]
        with_steps = sum(source.rows / len(source.hours) for source in sources) >= MIN_STEP_ROWS
        for block in self._open_blocks(sources):
            yield hourly_sums(block, hours, self.labels, with_steps)
            if len(sources) > 1:
                rows = block.rows(np.arange(len(block.series)), hours[0] * NS_PER_HOUR, (hours[-1] + 1) * NS_PER_HOUR)
                hashes.append(row_hashes(block, rows))
        check_distinct(*hashes)

    def _merge_blocks(self, blocks: Sequence[Block], without: Sequence[HourKey]) -> list[Block]:
        deletions = list(map(_deletion_of, without))
        try:
            metas = compact(blocks, NS_PER_DAY, self.scratch, self.new_ulid, deletions=deletions) if blocks else ()
        except CompactionTooLargeError:  # many services with many releases have more series than one job can take
            if not (half := len(blocks) // 2):
                raise
            return self._merge_blocks(blocks[:half], without) + self._merge_blocks(blocks[half:], without)
        return [Block(self.scratch / meta.ulid, meta) for meta in metas]

    def _open_blocks(self, sources: Sequence[BlockSpan]) -> Iterator[Block]:
        """Yield the blocks, of which only one is on the local disk at a time."""
        for source in sources:
            try:
                yield self._download(source.prefix, source.ulid, Block)
            finally:
                shutil.rmtree(self.scratch / source.ulid, ignore_errors=True)

    def _download(self, prefix: str, ulid: str, kind: type[Block]) -> Block:
        return open_remote(self.bucket, prefix, ulid, kind, self.scratch)

    def _upload(self, meta: BlockMeta) -> None:
        upload_sums(self.bucket, sums_folder(self.tenant, self.day), meta, self.scratch)


def _deletion_of(key: HourKey) -> Deletion:
    matchers = matchers_to_json([Matcher(LABEL_INTEGRAL, "!=" if key.is_integral else "=", "")])
    return Deletion(matchers, key.hour * NS_PER_HOUR, (key.hour + 1) * NS_PER_HOUR)
