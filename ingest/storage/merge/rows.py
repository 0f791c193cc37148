"""Collects and deduplicates the source rows for one output block.

The range of services and the range of time that an output block covers are together called a *piece*.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64
from ingest.storage.merge.bounds import Bounds
from ingest.storage.merge.duplicates import contains, row_keys
from ingest.storage.merge.errors import CompactionTooLargeError
from ingest.storage.merge.sources import AllSeries, Source
from ingest.storage.parts.grouping import first_occurrences

#: A row's metadata and the location of its samples: row ``place`` of row group ``group`` in block ``source``.
ROW: Final = np.dtype(
    [
        ("series", np.int32),
        ("source", np.int32),
        ("group", np.int32),
        ("place", np.int32),
        ("time_ns", np.int64),
        ("id_hi", np.uint64),
        ("id_lo", np.uint64),
        ("duration_ns", np.int64),
        ("period", np.int64),
        ("total", np.int64),
    ]
)
Rows = NDArray[np.void]


@dataclass(frozen=True, slots=True)
class Piece:
    """The services and the time range that one output block covers.

    Services are given as a range of service numbers. Both ranges are half-open.
    """

    first_service: int
    end_service: int
    start_ns: int
    end_ns: int
    #: The range of ``id_hi``, ends included. Agents that align their uploads send many profiles with one timestamp.
    ids: tuple[int, int] = (0, 2**64 - 1)

    def halves(self, rows: Rows | None) -> tuple[Piece, Piece] | None:
        """Split the piece in two by service, or else by time, or else by profile id. Return None for a single profile.

        ``rows`` has the rows of the piece, unless they are too many to read. With them, neither half is empty.
        """
        if self.end_service - self.first_service > 1:
            service = (self.first_service + self.end_service) // 2
            return replace(self, end_service=service), replace(self, first_service=service)
        first_ns, last_ns = (self.start_ns, self.end_ns - 1) if rows is None else _extremes(rows["time_ns"])
        if first_ns < last_ns:
            middle_ns = (first_ns + last_ns + 1) // 2
            return replace(self, end_ns=middle_ns), replace(self, start_ns=middle_ns)
        first_id, last_id = self.ids if rows is None else _extremes(rows["id_hi"])
        if first_id < last_id:
            middle = (first_id + last_id) // 2
            return replace(self, ids=(self.ids[0], middle)), replace(self, ids=(middle + 1, self.ids[1]))
        return None


def _extremes(column: Any) -> tuple[int, int]:
    return int(column.min()), int(column.max())


def windows_of(sources: Sequence[Source], window_ns: int) -> list[int]:
    """Return the numbers of the time windows that contain rows, in ascending order.

    Window n starts at ``n * window_ns``.
    """
    found: set[int] = set()
    for source in sources:
        for group, extent in enumerate(source.groups.extents):
            first, last = extent.min_time_ns // window_ns, extent.max_time_ns // window_ns
            if first == last:
                found.add(first)
            else:
                found.update(np.unique(source.groups.times(group) // window_ns).tolist())
    return sorted(found)


def rows_of(sources: Sequence[Source], series: AllSeries, piece: Piece, bounds: Bounds) -> tuple[Rows, I64]:
    """Return the deduplicated rows for one output block, and the number of rows read from each source block.

    ``piece`` gives the services and the time range of the output block. The counts include deleted rows. The rows are
    sorted by source, row group and position. Among rows with the same series and profile id, the row from the first
    source is retained. Raises CompactionTooLargeError if the output block must be split.
    """
    held: list[Rows] = [np.zeros(0, ROW)]
    read = np.zeros(len(sources), np.int64)
    waiting = 0
    for number, source in enumerate(sources):
        for rows, deleted in _rows_of_source(source, number, series, piece):
            read[number] += len(rows) + deleted
            held.append(_without_duplicates(rows, source, series))
            waiting += len(held[-1])
            if waiting > bounds.rows_read:
                held = [_distinct(held)]
                waiting = len(held[0])
                _check_rows(waiting, source, bounds)
    rows = _distinct(held)
    if len(rows):
        largest = sources[int(read.argmax())]
        _check_rows(len(rows), largest, bounds)
        size = _output_bytes(rows, sources)
        if size > bounds.output_bytes:
            raise CompactionTooLargeError(largest.block.part_id, f"one profile has {size} bytes")
    return rows, read


def _rows_of_source(source: Source, number: int, series: AllSeries, piece: Piece) -> Iterator[tuple[Rows, int]]:
    """Yield the rows of each row group that are not deleted, and the number of those that are."""
    service = series.service[source.series]
    wanted = (service >= piece.first_service) & (service < piece.end_service)
    for group, extent in enumerate(source.groups.extents):
        if extent.max_time_ns < piece.start_ns or extent.min_time_ns >= piece.end_ns:
            continue
        if not wanted[extent.first_series : extent.last_series + 1].any():
            continue
        columns = source.groups.rows(group)
        mask = wanted[columns.series] & (columns.time_ns >= piece.start_ns) & (columns.time_ns < piece.end_ns)
        mask &= (columns.id_hi >= piece.ids[0]) & (columns.id_hi <= piece.ids[1])
        place = np.flatnonzero(mask & ~source.deletions.row_mask(columns.series, columns.time_ns))
        rows: Rows = np.empty(len(place), ROW)
        rows["series"], rows["source"] = source.series[columns.series[place]], number
        rows["group"], rows["place"] = group, place
        for name in ("time_ns", "id_hi", "id_lo", "duration_ns", "period", "total"):
            rows[name] = getattr(columns, name)[place]
        yield rows, int(np.count_nonzero(mask)) - len(rows)


def _without_duplicates(rows: Rows, source: Source, series: AllSeries) -> Rows:
    if not len(source.duplicates):
        return rows
    keys = row_keys(series.fingerprints[rows["series"]], rows["id_hi"], rows["id_lo"])
    return rows[~contains(source.duplicates, keys)]


def _distinct(held: list[Rows]) -> Rows:
    """Deduplicate rows by series and profile id; the first occurrence wins.

    To save memory, each array in ``held`` is released as soon as it has been copied.
    """
    names = "id_lo", "id_hi", "series"
    first = first_occurrences([np.concatenate([rows[name] for rows in held]).astype(np.uint64) for name in names])
    mask = first == np.arange(len(first))
    del first
    distinct: Rows = np.empty(np.count_nonzero(mask), ROW)
    read = written = 0
    for number, rows in enumerate(held):
        held[number] = distinct[:0]
        selected = rows[mask[read : read + len(rows)]]
        distinct[written : written + len(selected)] = selected
        read, written = read + len(rows), written + len(selected)
    return distinct


def _check_rows(count: int, source: Source, bounds: Bounds) -> None:
    if count > bounds.rows:
        raise CompactionTooLargeError(source.block.part_id, f"one profile has more than {bounds.rows} rows")


def _output_bytes(rows: Rows, sources: Sequence[Source]) -> int:
    """Estimate the size of a file with these rows. Each source row group contributes in proportion to the number of its
    rows that are selected.
    """
    size = 0.0
    for number, group, part in runs(rows):
        extent = sources[number].groups.extents[group]
        size += extent.size_bytes * (part.stop - part.start) / extent.rows
    return int(size)


def runs(rows: Rows) -> Iterator[tuple[int, int, slice]]:
    """Yield (source, row group, slice) for each run of consecutive rows from the same row group."""
    source: Any = rows["source"]
    group: Any = rows["group"]
    starts = np.flatnonzero(np.concatenate(([True], (source[1:] != source[:-1]) | (group[1:] != group[:-1]))))
    ends = [*starts[1:].tolist(), len(rows)]
    for start, end in zip(starts.tolist(), ends, strict=True):
        yield int(source[start]), int(group[start]), slice(start, end)
