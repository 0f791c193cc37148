"""Metrics blocks: ``meta.json``, a Parquet file of floats, and optionally a Parquet file of native histograms.

Each file has one row per series, sorted by metric, job and labels. So the bounds of a row group show which metrics it
contains, and the series of one job are adjacent. ``ingest/storage/docs/block.md`` describes the columns.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.profiles.stacks.columns import I64, Labels
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.block.errors import BlockDamagedError, reading
from ingest.storage.block.files import footer_checksum
from ingest.storage.block.meta import (
    HISTOGRAMS_FORMATS,
    HISTOGRAMS_VERSION,
    RULED_SAMPLES_VERSION,
    SAMPLES_FORMATS,
    SAMPLES_VERSION,
    BlockMeta,
    BlockStats,
)
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, file_entry, put_block
from ingest.storage.files.fs import DISK, Files
from ingest.storage.metrics.block_series import CachedBlockSeries, MetricBlockSeries
from ingest.storage.metrics.columns import FLOAT_COLUMNS, HISTOGRAM_COLUMNS, LABELS, Columns
from ingest.storage.metrics.order import ALL_SERIES, JOB_LABEL, SeriesRange, metric_and_job, place_of
from ingest.storage.metrics.samples import Samples, labels_of, merged_by_kind
from phlareweb.common.time_units import NS_PER_MS

SAMPLES: Final = "samples.parquet"
HISTOGRAMS: Final = "histograms.parquet"
_COLUMNS: Final[dict[str, Columns]] = {SAMPLES: FLOAT_COLUMNS, HISTOGRAMS: HISTOGRAM_COLUMNS}
#: Float samples (or the equivalent weight in histograms) per row group. A group may have up to twice as many.
ROW_GROUP_SAMPLES: Final = 1 << 16
_COMPRESSION_LEVEL: Final = 6
_EVER: Final = -(2**62), 2**62


def write_samples(
    samples: Samples[Any] | Sequence[Samples[Any]], identity: BlockIdentity, blocks: Path, files: Files = DISK
) -> BlockMeta:
    """Write sorted, deduplicated samples to the block directory ``blocks / ulid``.

    Raises the same errors as ``put_block``.
    """

    def write(directory: Path) -> BlockMeta:
        file = SamplesFile(directory / SAMPLES)
        for some in merged_by_kind([samples] if isinstance(samples, Samples) else samples):
            order = sorted(range(len(some.series)), key=[place_of(series) for series in some.series].__getitem__)
            file.add(some.of(np.array(order, np.int64)))
        return file.close(identity)

    return put_block(identity.ulid, blocks, files, write)


class SamplesFile:
    """Writes the files of a metrics block.

    Float series must be added in :func:`place_of` order, and so must histogram series.
    """

    def __init__(self, path: Path) -> None:
        """``path`` is the file for floats. Histograms are written to the same directory."""
        self._folder = path.parent
        self._files = {SAMPLES: _File(path, FLOAT_COLUMNS)}

    def add(self, samples: Samples[Any]) -> None:
        """Add series to the block. The samples must be either all floats or all histograms.

        All floats of a series must be added in a single call, and so must all its histograms.
        """
        name = HISTOGRAMS if samples.are_histograms and len(samples) else SAMPLES
        if name not in self._files:
            self._files[name] = _File(self._folder / name, _COLUMNS[name])
        self._files[name].add(samples)

    def close(self, identity: BlockIdentity) -> BlockMeta:
        """Close the files and return the block's metadata."""
        files = self._files.values()
        for file in files:
            file.close()
        version, formats = RULED_SAMPLES_VERSION if identity.retention_rule else SAMPLES_VERSION, SAMPLES_FORMATS
        if HISTOGRAMS in self._files:
            version, formats = HISTOGRAMS_VERSION, HISTOGRAMS_FORMATS
        times_ms = [time_ms for file in files for time_ms in file.times_ms]
        series, samples = sum(file.series for file in files), sum(file.samples for file in files)
        return BlockMeta(
            version=version,
            ulid=identity.ulid,
            tenant=identity.tenant,
            owner=identity.owner,
            created_at_ns=identity.created_at_ns,
            min_time_ns=min(times_ms) * NS_PER_MS,
            max_time_ns=max(times_ms) * NS_PER_MS,
            level=identity.level,
            sources=identity.sources or (identity.ulid,),
            stats=BlockStats(series=series, rows=0, profiles=0, samples=samples),
            files=tuple(file_entry(self._folder, file.path.name, file.series) for file in files),
            formats=formats,
            retention_rule=identity.retention_rule,
        )


class _File:
    """Writes one Parquet file of the block."""

    def __init__(self, path: Path, columns: Columns) -> None:
        self.path = path
        self.series = self.samples = 0
        self.times_ms: list[int] = []  #: minimum and maximum time of each written batch
        self._columns = columns
        self._writer = pq.ParquetWriter(
            path,
            columns.schema,
            compression="zstd",
            compression_level=_COMPRESSION_LEVEL,
            use_dictionary=["metric", "labels.key_value.key", "labels.key_value.value"],
            column_encoding=dict(columns.encodings),
            write_page_checksum=True,
            store_schema=False,
            write_statistics=["metric"],
        )
        self._waiting: list[Samples[Any]] = []

    def add(self, samples: Samples[Any]) -> None:
        self._waiting.append(samples)
        if sum(pending.weight for pending in self._waiting) >= ROW_GROUP_SAMPLES:
            self._write()

    def close(self) -> None:
        self._write()
        self._writer.close()

    def _write(self) -> None:
        """Write the buffered rows, in row groups of about equal size."""
        waiting, self._waiting = merged_by_kind(self._waiting)[-1], []
        if not len(waiting):
            return
        groups = max(1, waiting.weight // ROW_GROUP_SAMPLES)
        numbers = waiting.weights[:-1] * groups // waiting.weight
        for first, end in pairwise([0, *(np.flatnonzero(np.diff(numbers)) + 1).tolist(), len(numbers)]):
            rows = waiting.between(first, end)
            names, _, labels = zip(*map(place_of, rows.series), strict=True)
            columns = [pa.array(names, pa.string()), pa.array(labels, LABELS), *self._columns.written(rows)]
            self._writer.write_table(pa.table(columns, schema=self._columns.schema), row_group_size=end - first)
        self.series += len(waiting.series)
        self.samples += len(waiting)
        self.times_ms += [int(waiting.times_ms.min()), int(waiting.times_ms.max())]


@dataclass(frozen=True, slots=True)
class SampleBlock:
    """Reads the samples of a metrics block. Methods that read may raise BlockDamagedError."""

    block: Block
    caches_series: bool = False  #: whether to cache the series on the block for later queries

    @property
    def part_id(self) -> str:
        """The block's ULID."""
        return self.block.part_id

    @property
    def min_time_ns(self) -> int:
        """Time of the earliest sample."""
        return self.block.min_time_ns

    @property
    def max_time_ns(self) -> int:
        """Time of the latest sample, inclusive."""
        return self.block.max_time_ns

    @property
    def files(self) -> list[str]:
        """The names of the block's data files, one per kind of sample."""
        return [name for name in _COLUMNS if name in self.block.meta.formats]

    def label_sets(self, matchers: Sequence[Matcher]) -> Iterator[Labels]:
        """Yield the labels of the matching series. A series with both floats and histograms is yielded twice."""
        for name in self.files:
            for _, _, _, series in self._matching(name, matchers):
                yield from map(labels_of, series)

    def read(
        self, matchers: Sequence[Matcher], start_ms: int, end_ms: int, series_range: SeriesRange = ALL_SERIES
    ) -> Iterator[Samples[Any]]:
        """Yield the samples of the series that satisfy all matchers, with ``start_ms <= time <= end_ms``."""
        for name in self.files:
            yield from self._read(name, matchers, (start_ms, end_ms), series_range)

    def weights(self, matchers: Sequence[Matcher], start_ms: int, end_ms: int) -> Iterator[tuple[bytes, float]]:
        """Estimate the memory size (*weight*) of the samples that :meth:`read` would yield, without reading the
        samples.

        Yields one pair for each batch of consecutive series: the identity of the batch's last series, and the batch's
        memory size. The estimate assumes that a row group's samples are spread evenly over its series and over the
        block's time range.
        """
        first_ms, last_ms = self.min_time_ns // NS_PER_MS, self.max_time_ns // NS_PER_MS
        share = (min(end_ms, last_ms) - max(start_ms, first_ms) + 1) / (last_ms - first_ms + 1)
        for name in self.files:
            for file, group, _, series in self._matching(name, matchers, is_scan=True):
                stored = file.metadata.row_group(group)
                weight = _COLUMNS[name].weight(stored) / stored.num_rows * share
                if self.block.meta.is_by_job:
                    yield series[-1], weight * len(series)
                else:
                    yield from ((member, weight) for member in series)

    def in_order(self, name: str = SAMPLES) -> Iterator[Samples[Any]]:
        """Yield all samples of one file, with series in :func:`place_of` order.

        Blocks in format version 1 are not sorted by job. To bound memory use, such a block is scanned once for each
        combination of metric and job.
        """
        if self.block.meta.is_by_job:
            yield from self._read(name, (), _EVER)
            return
        for metric, job in sorted({metric_and_job(labels) for labels in self.label_sets(())}):
            yield from self.read((Matcher(METRIC_NAME_LABEL, "=", metric), Matcher(JOB_LABEL, "=", job)), *_EVER)

    def check(self) -> None:
        """Read the whole block. Raises BlockDamagedError if it contradicts its metadata or a series is not sorted."""
        meta, series, samples = self.block.meta, 0, 0
        for name in self.files:
            for part in self._read(name, (), _EVER):
                series, samples = series + len(part.series), samples + len(part)
                times_ns = part.times_ms * NS_PER_MS
                is_ascending = np.diff(part.times_ms) > 0
                is_ascending[part.offsets[1:-1] - 1] = True  # series boundaries
                with reading(self.part_id, name):
                    is_inside = meta.min_time_ns <= times_ns.min() and times_ns.max() <= meta.max_time_ns
                    if not (is_inside and is_ascending.all()):
                        raise ValueError("the block has samples that are out of order or outside its time range")
        if (series, samples) != (meta.stats.series, meta.stats.samples):
            found = f"{samples} samples of {series} series"
            raise BlockDamagedError(self.part_id, SAMPLES, f"has {found}, but meta.json says {meta.stats}")

    def _read(
        self, name: str, matchers: Sequence[Matcher], range_ms: tuple[int, int], series_range: SeriesRange = ALL_SERIES
    ) -> Iterator[Samples[Any]]:
        columns = _COLUMNS[name]
        for file, group, rows, series in self._matching(
            name, matchers, series_range, is_scan=series_range != ALL_SERIES
        ):
            with reading(self.part_id, name):
                table = _first_rows(file, group, int(rows[-1]) + 1, columns.of_samples)
                found = columns.read(table, rows, series, range_ms)
            yield found

    def _matching(
        self, name: str, matchers: Sequence[Matcher], series_range: SeriesRange = ALL_SERIES, *, is_scan: bool = False
    ) -> Iterator[tuple[Any, int, I64, list[bytes]]]:
        """Yield (file, row group, matching rows, identities of their series) for each row group with a match.

        Set ``is_scan`` when reading the whole block. The series are then not cached, so they do not evict the series
        that other queries use.
        """
        is_ordered = self.block.meta.is_by_job
        with reading(self.part_id, name):
            known = self._series(name)
            groups = known.groups(matchers)
            file = known.open() if groups else None
            if is_ordered:
                groups = known.within(file, groups, series_range)
        for group in groups:
            check_wanted()
            with reading(self.part_id, name):
                series = known.of(file, group, use_cache=not is_scan)
                rows = series.select(matchers)
            if series_range != ALL_SERIES and (not is_ordered or group in (groups[0], groups[-1])):
                rows = rows[series_range.rows([series.identities[row] for row in rows.tolist()])]
            if len(rows):
                yield file, group, rows, [series.identities[row] for row in rows.tolist()]

    def _series(self, name: str) -> MetricBlockSeries:
        """Return the series index of a file. Raises ValueError if its footer does not match the metadata."""
        cached = self.block.attached
        if not isinstance(cached, CachedBlockSeries):
            cached = CachedBlockSeries()
        if name not in cached.files:
            path = self.block.directory / name
            if footer_checksum(path) != self.block.meta.file(name).footer_xxh64:
                raise ValueError("the footer does not match meta.json")
            cached.files[name] = MetricBlockSeries(path, use_cache=self.caches_series)
            if self.caches_series:
                self.block.attached = cached
        return cached.files[name]


def _first_rows(file: Any, group: int, count: int, columns: Sequence[str]) -> Any:
    """Read only the first ``count`` rows of a row group, because decoding dominates the cost of a small query."""
    batch = next(file.iter_batches(count, [group], columns, use_threads=False), None)
    if batch is None or len(batch) != count:
        raise ValueError("a row group has fewer rows of samples than of labels")
    return pa.Table.from_batches([batch])
