"""Writes the views of the periods that end with one day."""

import shutil
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from ingest.maintenance.sums.builder import UNUSABLE
from ingest.maintenance.sums.files import open_remote, upload_sums
from ingest.maintenance.sums.plan import PeriodUpdate
from ingest.storage.block.meta import COMPACTED
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.bucket import Bucket
from ingest.storage.merge.compact import compact
from ingest.storage.sums.content import NotSummableError
from ingest.storage.sums.manifest import (
    Manifest,
    PeriodView,
    SummedPeriod,
    period_checksum,
    stored_period,
    sums_folder,
)
from ingest.storage.sums.periods import summed_over, view_omissions
from ingest.storage.sums.reader import SumBlock
from phlareweb.common.time_units import NS_PER_DAY

log = structlog.get_logger(__name__)

#: A period with larger sums gets no views, so that an update ends well within its lease.
MAX_SOURCE_BYTES: Final = 512 << 20


@dataclass(frozen=True, slots=True)
class PeriodBuilder:
    """One update of the periods that end with ``last_day``. Methods raise StorageError and OSError."""

    tenant: str
    last_day: int
    manifests: Mapping[int, Manifest]  #: of all days of these periods
    labels: Collection[str]  #: retained if possible
    release_label: str
    bucket: Bucket
    scratch: Path  #: an empty folder
    new_ulid: Callable[[], str]

    def update_periods(self, update: PeriodUpdate) -> tuple[SummedPeriod, ...]:
        """Upload the views of the due periods, and return these periods together with the valid ones."""
        periods = list(update.valid)
        for length in update.due:
            days = range(self.last_day + 1 - length, self.last_day + 1)
            shorter = max((period for period in periods if period.days < length), key=_length, default=None)
            try:
                views = self._views_of_days(days) if shorter is None else self._views_of_periods(days, shorter)
            except UNUSABLE as error:
                log.info("period_not_summed", tenant=self.tenant, day=self.last_day, days=length, reason=str(error))
                views = ()
            periods.append(SummedPeriod(length, period_checksum(self.manifests, days), views))
        return tuple(periods)

    def _views_of_days(self, days: range) -> tuple[PeriodView, ...]:
        sources = [(day, self.manifests[day].blocks) for day in days if day in self.manifests]
        _check_size(sizes for _, sizes in sources)
        omissions = view_omissions(self.release_label)
        pieces, dropped = [list[Block]() for _ in omissions], [set[str]() for _ in omissions]
        for day, ulid in ((day, ulid) for day, sizes in sources for ulid in sizes):
            source = self._download(day, ulid)
            for omitted, own_pieces, own_dropped in zip(omissions, pieces, dropped, strict=True):
                summed = summed_over(source, omitted, self.labels)
                identity = BlockIdentity(self.new_ulid(), self.tenant, COMPACTED, 0)
                meta = write_block(summed.content, identity, self.scratch)
                own_pieces.append(Block(self.scratch / meta.ulid, meta))
                own_dropped.update(summed.dropped)
            shutil.rmtree(source.directory)
        return tuple(self._view(days, *own) for own in zip(pieces, dropped, strict=True))

    def _views_of_periods(self, days: range, last: SummedPeriod) -> tuple[PeriodView, ...]:
        """Merge the views of the shorter periods that ``days`` consists of. ``last`` is not in its manifest yet."""
        parts = {self.last_day: last}
        for start in days[: -last.days : last.days]:
            part = stored_period(self.manifests, range(start, start + last.days))
            assert part is not None, "a period is due only after its parts"
            parts[start + last.days - 1] = part
        if not all(part.views for part in parts.values()):
            raise NotSummableError("a shorter period has no views")
        _check_size(view.blocks for part in parts.values() for view in part.views)
        views = []
        for alike in zip(*(part.views for part in parts.values()), strict=True):
            blocks = [self._download(day, ulid) for day, view in zip(parts, alike, strict=True) for ulid in view.blocks]
            views.append(self._view(days, blocks, {name for view in alike for name in view.dropped}))
        return tuple(views)

    def _view(self, days: range, blocks: Sequence[Block], dropped: Collection[str]) -> PeriodView:
        metas = compact(blocks, len(days) * NS_PER_DAY, self.scratch, self.new_ulid)
        for meta in metas:
            upload_sums(self.bucket, sums_folder(self.tenant, self.last_day), meta, self.scratch)
        return PeriodView({meta.ulid: meta.size_bytes for meta in metas}, frozenset(dropped))

    def _download(self, day: int, ulid: str) -> SumBlock:
        return open_remote(self.bucket, sums_folder(self.tenant, day), ulid, SumBlock, self.scratch)


def _length(period: SummedPeriod) -> int:
    return period.days


def _check_size(sources: Iterable[Mapping[str, int]]) -> None:
    if sum(size for sizes in sources for size in sizes.values()) > MAX_SOURCE_BYTES:
        raise NotSummableError("the sums of the period are too large")
