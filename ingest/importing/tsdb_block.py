"""A TSDB block of Prometheus, Mimir or Thanos as the source of an import."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
import numpy as np

from ingest.importing.source import SampleBatch, UnreadableSourceError
from ingest.importing.tsdb_files import Chunks, Entries, Index, read_tombstones
from ingest.metrics.sent_histograms import checked
from ingest.promql.series import I64, Flags, Labels, Series
from ingest.storage.metrics.samples import left_of

META: Final = "meta.json"
DELETION_MARK: Final = "deletion-mark.json"
DELETED: Final = "deleted in Prometheus (tombstones)"


class _Compaction(msgspec.Struct):
    deletable: bool = False


class _Downsampling(msgspec.Struct):
    resolution: int = 0


class _Thanos(msgspec.Struct):
    labels: dict[str, str] | None = None
    downsample: _Downsampling = msgspec.field(default_factory=_Downsampling)


class _Meta(msgspec.Struct):
    ulid: str
    version: int
    compaction: _Compaction = msgspec.field(default_factory=_Compaction)
    thanos: _Thanos = msgspec.field(default_factory=_Thanos)  #: Mimir writes it too


class TsdbBlock:
    """See :class:`ingest.importing.source.ImportSource`."""

    def __init__(self, folder: Path) -> None:
        """Read the meta. Raises UnreadableSourceError and OSError."""
        self._folder = folder
        if not (folder / META).exists():
            raise UnreadableSourceError(f"{folder / META} is missing: the block was not copied or uploaded to its end")
        try:
            self._meta = msgspec.json.decode((folder / META).read_bytes(), type=_Meta)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise UnreadableSourceError(f"{folder / META} is not that of a TSDB block: {error}") from error
        if self._meta.version != 1:
            raise UnreadableSourceError(
                f"{folder / META} has version {self._meta.version}, which this program cannot read"
            )
        self.name = str(folder)
        self.size_bytes = sum(path.stat().st_size for path in folder.glob("chunks/*"))
        # Mimir notes its tenant and shards in names with underscores; Thanos what tells its Prometheus servers apart.
        self.labels: Labels = tuple(one for one in (self._meta.thanos.labels or {}).items() if one[0][:2] != "__")

    @property
    def is_deletable(self) -> bool:
        """Whether Prometheus was about to delete the block."""
        return self._meta.compaction.deletable

    @property
    def is_downsampled(self) -> bool:
        """Whether the block holds aggregates in the place of samples."""
        return self._meta.thanos.downsample.resolution > 0

    def fingerprint(self) -> bytes:
        """Return the ULID with the tombstones: nothing else of a block ever changes."""
        return repr((self._meta.ulid, sorted(read_tombstones(self._folder / "tombstones").items()))).encode()

    def batches(self) -> Iterator[SampleBatch]:
        """Yield the samples that are not deleted, series by series."""
        index, tombstones = Index(self._folder / "index"), read_tombstones(self._folder / "tombstones")
        done = done_bytes = 0
        for entries in index.entries():
            chunks = Chunks(self._folder / "chunks", entries.chunks)
            for draft in chunks.histograms():
                of_chunks = np.searchsorted(entries.offsets, draft.series, side="right") - 1
                (offsets, times_ms, values), refused = checked(draft._replace(series=of_chunks), len(entries.labels))
                kept = _undeleted(entries, offsets, times_ms, tombstones)
                series = _left(Series(entries.labels, offsets, times_ms, np.zeros(len(kept))), kept)
                left_out = {why.message.rstrip("."): count for why, count in refused}
                yield SampleBatch(series, 0, {**left_out, DELETED: int((~kept).sum())}, values[kept])
            offsets, times_ms, floats = chunks.floats()
            series = Series(entries.labels, offsets[entries.offsets], times_ms, floats)
            kept = _undeleted(entries, series.offsets, times_ms, tombstones)
            done += len(entries.labels)
            before, done_bytes = done_bytes, self.size_bytes * done // len(index)
            yield SampleBatch(_left(series, kept), done_bytes - before, {DELETED: int((~kept).sum())})


def _undeleted(
    entries: Entries, offsets: I64, times_ms: I64, tombstones: Mapping[int, Sequence[tuple[int, int]]]
) -> Flags:
    """Return which samples of these series are not deleted."""
    kept = np.ones(len(times_ms), np.bool_)
    for row in np.flatnonzero(np.diff(offsets)).tolist() if tombstones else ():
        own = slice(offsets[row], offsets[row + 1])
        for first_ms, last_ms in tombstones.get(int(entries.references[row]), ()):
            kept[own] &= (times_ms[own] < first_ms) | (times_ms[own] > last_ms)
    return kept


def _left(series: Series, kept: Flags) -> Series:
    """Return these of the samples, and the series that have any."""
    rows, offsets = left_of(series.offsets, kept)
    return Series([series.labels[row] for row in rows.tolist()], offsets, series.times_ms[kept], series.values[kept])
