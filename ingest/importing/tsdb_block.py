"""A TSDB block of Prometheus, Mimir or Thanos as the source of an import."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec
import numpy as np

from ingest.importing.source import Batch, Unreadable
from ingest.importing.tsdb_files import Index, read_chunks, read_tombstones
from ingest.promql.series import Labels, Series
from ingest.storage.metrics.samples import left_of

META: Final = "meta.json"
DELETION_MARK: Final = "deletion-mark.json"
HISTOGRAMS: Final = "native histograms cannot be imported"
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
    """See :class:`ingest.importing.source.Source`."""

    def __init__(self, folder: Path) -> None:
        """Read the meta. Raises Unreadable and OSError."""
        self._folder = folder
        if not (folder / META).exists():
            raise Unreadable(f"{folder / META} is missing: the block was not copied or uploaded to its end")
        try:
            self._meta = msgspec.json.decode((folder / META).read_bytes(), type=_Meta)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise Unreadable(f"{folder / META} is not that of a TSDB block: {error}") from error
        if self._meta.version != 1:
            raise Unreadable(f"{folder / META} has version {self._meta.version}, which this program cannot read")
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

    def batches(self) -> Iterator[Batch]:
        """Yield the samples that are not deleted, series by series."""
        index, tombstones = Index(self._folder / "index"), read_tombstones(self._folder / "tombstones")
        done = done_bytes = 0
        for entries in index.entries():
            chunks = read_chunks(self._folder / "chunks", entries.chunks)
            offsets = np.concatenate(([0], np.cumsum(chunks.counts)))[entries.offsets]
            kept = np.ones(len(chunks.times_ms), np.bool_)
            for row, reference in enumerate(entries.references.tolist()):
                for first_ms, last_ms in tombstones.get(reference, ()):
                    own = slice(offsets[row], offsets[row + 1])
                    kept[own] &= (chunks.times_ms[own] < first_ms) | (chunks.times_ms[own] > last_ms)
            rows, offsets = left_of(offsets, kept)
            labels = [entries.labels[row] for row in rows.tolist()]
            done += len(entries.labels)
            before, done_bytes = done_bytes, self.size_bytes * done // len(index)
            yield Batch(
                Series(labels, offsets, chunks.times_ms[kept], chunks.values[kept]),
                done_bytes - before,
                {HISTOGRAMS: chunks.histograms, DELETED: int((~kept).sum())},
            )
