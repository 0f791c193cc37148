"""Imports a TSDB block written by Prometheus, Mimir or Thanos."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
import numpy as np

from ingest.maintenance.importing.source import SampleBatch, UnreadableSourceError
from ingest.maintenance.importing.tsdb_files import Chunks, Entries, Index, read_tombstones
from ingest.metrics.sent_histograms import validate_histograms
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
    """An :class:`ingest.maintenance.importing.source.ImportSource` for a TSDB block."""

    def __init__(self, folder: Path) -> None:
        """Read ``meta.json``. Raises UnreadableSourceError and OSError."""
        self._folder = folder
        if not (folder / META).exists():
            raise UnreadableSourceError(f"{folder / META} is missing: the block was not copied or uploaded completely")
        try:
            self._meta = msgspec.json.decode((folder / META).read_bytes(), type=_Meta)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise UnreadableSourceError(f"{folder / META} is not valid TSDB block metadata: {error}") from error
        if self._meta.version != 1:
            raise UnreadableSourceError(
                f"{folder / META} has version {self._meta.version}, which this program cannot read"
            )
        self.name = str(folder)
        self.size_bytes = sum(path.stat().st_size for path in folder.glob("chunks/*"))
        # Use Thanos' external labels, but not Mimir's tenant and shard labels, which start with two underscores.
        self.labels: Labels = tuple(pair for pair in (self._meta.thanos.labels or {}).items() if pair[0][:2] != "__")

    @property
    def is_deletable(self) -> bool:
        """Whether Prometheus was about to delete the block."""
        return self._meta.compaction.deletable

    @property
    def is_downsampled(self) -> bool:
        """Whether the block contains downsampled aggregates instead of raw samples."""
        return self._meta.thanos.downsample.resolution > 0

    def fingerprint(self) -> bytes:
        """Return the block's ULID and tombstones, which identify its content because the rest of a block is
        immutable.
        """
        return repr((self._meta.ulid, sorted(read_tombstones(self._folder / "tombstones").items()))).encode()

    def batches(self) -> Iterator[SampleBatch]:
        """Yield the samples that are not deleted, series by series."""
        index, tombstones = Index(self._folder / "index"), read_tombstones(self._folder / "tombstones")
        done = done_bytes = 0
        for entries in index.entries():
            chunks = Chunks(self._folder / "chunks", entries.chunks)
            for draft in chunks.histograms():
                of_chunks = np.searchsorted(entries.offsets, draft.series, side="right") - 1
                (offsets, times_ms, values), rejected = validate_histograms(
                    draft._replace(series=of_chunks), len(entries.labels)
                )
                mask = _undeleted(entries, offsets, times_ms, tombstones)
                series = _left(Series(entries.labels, offsets, times_ms, np.zeros(len(mask))), mask)
                left_out = {why.message.rstrip("."): count for why, count in rejected}
                yield SampleBatch(series, 0, {**left_out, DELETED: int((~mask).sum())}, values[mask])
            offsets, times_ms, floats = chunks.floats()
            series = Series(entries.labels, offsets[entries.offsets], times_ms, floats)
            mask = _undeleted(entries, series.offsets, times_ms, tombstones)
            done += len(entries.labels)
            before, done_bytes = done_bytes, self.size_bytes * done // len(index)
            yield SampleBatch(_left(series, mask), done_bytes - before, {DELETED: int((~mask).sum())})


def _undeleted(
    entries: Entries, offsets: I64, times_ms: I64, tombstones: Mapping[int, Sequence[tuple[int, int]]]
) -> Flags:
    """Return a mask of the samples that no tombstone covers."""
    mask = np.ones(len(times_ms), np.bool_)
    for row in np.flatnonzero(np.diff(offsets)).tolist() if tombstones else ():
        own = slice(offsets[row], offsets[row + 1])
        for first_ms, last_ms in tombstones.get(int(entries.references[row]), ()):
            mask[own] &= (times_ms[own] < first_ms) | (times_ms[own] > last_ms)
    return mask


def _left(series: Series, mask: Flags) -> Series:
    """Return the samples that ``mask`` selects, dropping series that become empty."""
    rows, offsets = left_of(series.offsets, mask)
    return Series([series.labels[row] for row in rows.tolist()], offsets, series.times_ms[mask], series.values[mask])
