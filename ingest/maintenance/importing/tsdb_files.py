"""Reads the index, chunk and tombstone files of a Prometheus, Mimir or Thanos TSDB block.

All data is verified against its checksum before use. Files are memory-mapped for one batch at a time, so memory use
does not grow with file size.
"""

import struct
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.maintenance.importing.source import UnreadableSourceError
from ingest.metrics import histograms
from ingest.metrics import tsdb_kernels as kernels
from ingest.metrics.sent_histograms import BucketSide, UncheckedHistograms
from ingest.promql.series import F64, I64, Flags, Labels

Bytes = NDArray[np.uint8]

#: Magic number and supported versions of each file type.
_INDEX: Final = 0xBAAAD700, (2, 3)
_CHUNKS: Final = 0x85BD40DD, (1,)
_TOMBSTONES: Final = 0x0130BA30, (1,)
_HEADER: Final = struct.Struct(">IB")
#: The table of contents at the end of an index: six section offsets and a checksum.
_CONTENTS: Final = struct.Struct(">6QI")
#: Series entries are aligned to this many bytes. A series reference is the offset divided by the alignment.
_ALIGNMENT: Final = 16
#: Encodings of chunks. The last three can have start timestamps, which are skipped.
_XOR, _HISTOGRAM, _FLOAT_HISTOGRAM, _XOR2, _HISTOGRAM_ST, _FLOAT_HISTOGRAM_ST = _ENCODINGS = range(1, 7)
#: Every chunk starts with its encoding and sample count. Histogram chunks continue with a flags byte. In encodings with
#: start timestamps, that byte describes the start timestamps, and the flags are the top two bits of the count.
_CHUNK_HEAD: Final = 3
_GAUGE_FLAGS: Final = 0b1100_0000
#: Maximum buckets per batch. Validation takes about 150 bytes per bucket.
_BUCKETS_AT_ONCE: Final = 1 << 19
#: Upper bound for a valid chunk: Prometheus cuts a chunk with many buckets after at most 240 samples.
_MAX_CHUNK_BUCKETS: Final = 1 << 22
#: Maximum number of series per batch, and maximum total size of their index entries. An entry takes about eight bytes
#: per chunk of 120 samples.
_SERIES_AT_ONCE: Final = 10_000
_ENTRY_BYTES_AT_ONCE: Final = 64 << 10
_CAUSES: Final = {
    kernels.CUT_OFF: "extends past the end of the file, which is cut off",
    kernels.CHECKSUM: "has a wrong checksum",
    kernels.MALFORMED: "is malformed",
}


@dataclass(frozen=True, slots=True)
class Entries:
    """Series of an index. The chunks of series i are at ``offsets[i]`` to ``offsets[i + 1]``."""

    references: I64
    labels: Sequence[Labels]
    offsets: I64
    chunks: I64  #: chunk references: zero-based file number in the upper 32 bits, offset in the lower


class Index:
    """Reads the series of a block's index. All methods may raise UnreadableSourceError and OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        data = _map_file(path, *_INDEX)
        contents = len(data) - _CONTENTS.size
        if contents < _HEADER.size or not kernels.has_checksum(data, contents, len(data) - 4):
            raise UnreadableSourceError(f"{path}: the table of contents has a wrong checksum; the file may be cut off")
        symbols, *_, postings, _ = _CONTENTS.unpack(data[contents:].tobytes())
        count, start, end = self._section(data, symbols, "symbol table")
        self._starts, self._ends = _zeros(min(count, end - start)), _zeros(min(count, end - start))
        if not kernels.find_symbols(data, start, end, self._starts, self._ends):
            raise UnreadableSourceError(f"{path}: the symbol table is malformed")
        self._references = self._all_series(data, postings)

    def __len__(self) -> int:
        return len(self._references)

    def entries(self) -> Iterator[Entries]:
        """Yield all series, in batches of about a million samples."""
        for first in range(0, len(self), _SERIES_AT_ONCE):
            data = _map_file(self._path, *_INDEX)
            references = self._references[first : first + _SERIES_AT_ONCE]
            places = references * _ALIGNMENT
            starts, ends = _zeros(len(places)), _zeros(len(places))
            _check(kernels.find_entries(data, places, 0, starts, ends), self._path, "series", places)
            steps = np.flatnonzero(np.diff(np.cumsum(ends - starts) // _ENTRY_BYTES_AT_ONCE)) + 1
            for low, high in pairwise([0, *steps.tolist(), len(places)]):
                yield self._read(data, references[low:high], starts[low:high], ends[low:high])

    def _read(self, data: Bytes, references: I64, starts: I64, ends: I64) -> Entries:
        size = int((ends - starts).sum())
        symbols, chunks = _zeros(size), _zeros(size)
        symbol_offsets, offsets = _zeros(len(starts) + 1), _zeros(len(starts) + 1)
        found = kernels.read_series(data, starts, ends, symbols, symbol_offsets[1:], chunks, offsets[1:])
        _check(found, self._path, "series", references * _ALIGNMENT)
        symbols = symbols[: symbol_offsets[-1]]
        if ((symbols < 0) | (symbols >= len(self._starts))).any():
            raise UnreadableSourceError(f"{self._path}: a series has a label that is missing from the symbol table")

        @lru_cache(None)
        def text(symbol: int) -> str:
            return data[self._starts[symbol] : self._ends[symbol]].tobytes().decode(errors="surrogateescape")

        texts = list(map(text, symbols.tolist()))
        labels = [
            tuple(zip(texts[low:high:2], texts[low + 1 : high : 2], strict=True))
            for low, high in pairwise(symbol_offsets.tolist())
        ]
        return Entries(references, labels, offsets, chunks[: offsets[-1]])

    def _all_series(self, data: Bytes, table: int) -> I64:
        """Return the references of all series.

        The postings list of the empty label contains all series. It is the first entry in the postings table.
        """
        count, start, end = self._section(data, table, "table of postings")
        if not count:
            return _zeros(0)
        numbers = _zeros(13)
        kernels.read_numbers(data, start, min(end, start + len(numbers)), numbers)
        if numbers[:3].tolist() != [2, 0, 0]:  # two empty strings
            raise UnreadableSourceError(f"{self._path}: the list of all series is missing")
        count, start, end = self._section(data, int(numbers[3]), "list of all series")
        if end - start != 4 * count:
            raise UnreadableSourceError(f"{self._path}: the list of all series has an unknown encoding")
        return data[start:end].view(">u4").astype(np.int64)

    def _section(self, data: Bytes, at: int, name: str) -> tuple[int, int, int]:
        """Verify a section's checksum, and return its entry count and the start and end offsets of the entries."""
        length, count = (int.from_bytes(data[place : place + 4].tobytes()) for place in (at, at + 4))
        end = at + 4 + length
        if at < 0 or length < 4 or end + 4 > len(data) or not kernels.has_checksum(data, at + 4, end):
            raise UnreadableSourceError(f"{self._path}: the {name} has a wrong checksum")
        return count, at + 8, end


@dataclass(frozen=True, slots=True)
class _File:
    """A selection of the chunks in one chunk file."""

    path: Path
    data: Bytes
    numbers: I64  #: index of each chunk among all requested chunks
    places: I64
    starts: I64  #: offset of each chunk's content, which starts with its encoding
    ends: I64

    @property
    def counts(self) -> I64:
        """The sample count of each chunk."""
        counts: I64 = self.data[self.starts + 1].astype(np.int64) << 8 | self.data[self.starts + 2]
        return np.where(self.encodings >= _HISTOGRAM_ST, counts & 0x3FFF, counts)

    @property
    def encodings(self) -> Bytes:
        """The encoding of each chunk."""
        return self.data[self.starts]

    def of(self, chosen: Flags | slice) -> _File:
        """Return the chosen subset of the chunks."""
        columns = (self.numbers, self.places, self.starts, self.ends)
        return _File(self.path, self.data, *(np.ascontiguousarray(column[chosen]) for column in columns))

    def check(self, found: tuple[int, int]) -> None:
        """Raise UnreadableSourceError if a kernel's result reports an error."""
        _check(found, self.path, "chunk", self.places)


class Chunks:
    """Reads chunks from a block's chunk files. All methods may raise UnreadableSourceError and OSError."""

    def __init__(self, folder: Path, references: I64) -> None:
        self._count = len(references)
        self._floats: list[_File] = []
        self._histograms: list[_File] = []
        for number in np.unique(references >> 32).tolist():
            path, chosen = folder / f"{number + 1:06d}", np.flatnonzero(references >> 32 == number)
            places = references[chosen] & 0xFFFF_FFFF
            file = _File(path, _map_file(path, *_CHUNKS), chosen, places, _zeros(len(chosen)), _zeros(len(chosen)))
            file.check(kernels.find_entries(file.data, places, 1, file.starts, file.ends))
            if len(unknown := np.setdiff1d(file.encodings, _ENCODINGS)):
                raise UnreadableSourceError(
                    f"{path}: chunks have the encoding {unknown[0]}, which this version cannot read"
                )
            are_floats = np.isin(file.encodings, (_XOR, _XOR2))
            self._floats.append(file.of(are_floats))
            self._histograms.append(file.of(~are_floats & (file.counts > 0)))

    def floats(self) -> tuple[I64, I64, F64]:
        """Return the float samples as three arrays: chunk offsets, timestamps in milliseconds, and values.

        The offsets array has the start of each chunk's samples, followed by the end of the last chunk's samples.
        """
        counts = _zeros(self._count)
        for file in self._floats:
            counts[file.numbers] = file.counts
        offsets = histograms.offsets_of(counts)
        times_ms, bits = _zeros(offsets[-1]), _zeros(offsets[-1])
        for file in self._floats:
            starts, firsts = file.starts + _CHUNK_HEAD, offsets[file.numbers]
            are_xor2 = file.encodings == _XOR2
            file.check(kernels.read_chunks(file.data, starts, file.ends, are_xor2, firsts, file.counts, times_ms, bits))
        return offsets, times_ms, bits.view(np.float64)

    def histograms(self) -> Iterator[UncheckedHistograms]:
        """Yield the native histograms in batches. Their ``series`` column contains chunk numbers."""
        for file in self._histograms:
            widths = _zeros(len(file.numbers))
            file.check(kernels.measure_histograms(file.data, file.starts + _CHUNK_HEAD + 1, file.ends, widths))
            weights = file.counts * (widths + histograms.HEAD_WEIGHT)
            if weights.max(initial=0) > _MAX_CHUNK_BUCKETS:
                file.check((kernels.MALFORMED, int(weights.argmax())))
            steps = np.cumsum(weights) // _BUCKETS_AT_ONCE
            for low, high in pairwise([*np.flatnonzero(np.diff(steps, prepend=-1)).tolist(), len(widths)]):
                yield _draft(file.of(slice(low, high)), widths[low:high])


def _draft(file: _File, widths: I64) -> UncheckedHistograms:
    """Decode the histograms in ``file``. ``widths`` is the number of buckets and bounds in each chunk."""
    counts, are_floats = file.counts, np.isin(file.encodings, (_FLOAT_HISTOGRAM, _FLOAT_HISTOGRAM_ST))
    chunks = np.repeat(np.arange(len(counts)), counts)
    rows = np.repeat(np.arange(len(chunks)), widths[chunks])
    times_ms, bits = _zeros(len(chunks)), np.zeros((len(chunks), histograms.HEAD_NUMBERS), np.int64)
    cells, starts = np.zeros((len(rows), 3), np.int64), file.starts + _CHUNK_HEAD + 1
    has_start_times = file.encodings >= _HISTOGRAM_ST
    start_headers = np.where(has_start_times, file.data[starts - 1], 0).astype(np.int64)
    file.check(
        kernels.read_histograms(file.data, starts, file.ends, counts, are_floats, start_headers, times_ms, bits, cells)
    )
    heads = bits.view(np.float64)
    # Like Prometheus, ignore counter reset hints: the preceding chunk may have changed since they were written.
    are_gauges = file.data[np.where(has_start_times, file.starts + 1, starts - 1)] & _GAUGE_FLAGS == _GAUGE_FLAGS
    heads[:, histograms.HINT] = np.where(are_gauges, histograms.GAUGE, histograms.NO_HINT)[chunks]

    def side(kind: int) -> BucketSide:
        here = cells[:, 0] == kind
        return BucketSide(rows[here], cells[here, 1], cells[here, 2].view(np.float64))

    negative, positive, bounds = side(kernels.NEGATIVE), side(kernels.POSITIVE), side(kernels.BOUND)
    # Skip the bucket count check. Prometheus has either checked the counts at ingestion, or has been serving these
    # histograms unchecked.
    none = np.zeros(len(chunks), np.bool_)
    return UncheckedHistograms(
        file.numbers[chunks], times_ms, heads, negative, positive, bounds.rows, bounds.counts, none, none
    )


def read_tombstones(path: Path) -> Mapping[int, Sequence[tuple[int, int]]]:
    """Return the deleted time ranges (inclusive) by series reference. Raises UnreadableSourceError and OSError."""
    if not path.exists():  # Mimir does not upload tombstone files
        return {}
    data = _map_file(path, *_TOMBSTONES)
    end = len(data) - 4
    if end < _HEADER.size or not kernels.has_checksum(data, _HEADER.size, end):
        raise UnreadableSourceError(f"{path}: the checksum is wrong")
    numbers = _zeros(end)
    count = kernels.read_numbers(data, _HEADER.size, end, numbers)
    if count < 0 or count % 3:
        raise UnreadableSourceError(f"{path}: the entries are malformed")
    found = defaultdict(list)
    for reference, *zigzag in numbers[:count].view(np.uint64).reshape(-1, 3).tolist():
        first, last = (encoded >> 1 ^ -(encoded & 1) for encoded in zigzag)
        found[reference].append((first, last))
    return dict(found)


def _map_file(path: Path, magic: int, versions: Sequence[int]) -> Bytes:
    """Memory-map a file, after checking its magic number and version."""
    if not path.is_file():
        raise UnreadableSourceError(f"{path} is missing")
    if path.stat().st_size < _HEADER.size:
        raise UnreadableSourceError(f"{path}: the file is cut off")
    data = np.asarray(np.memmap(path, np.uint8, "r"))
    found, version = _HEADER.unpack(data[: _HEADER.size].tobytes())
    if found != magic:
        raise UnreadableSourceError(f"{path}: the file does not begin with the expected Prometheus magic number")
    if version not in versions:
        raise UnreadableSourceError(f"{path}: the file has version {version}, which this program cannot read")
    return data


def _zeros(count: int) -> I64:
    return np.zeros(count, np.int64)


def _check(found: tuple[int, int], path: Path, what: str, places: I64) -> None:
    status, number = found
    if status != kernels.OK:
        raise UnreadableSourceError(f"{path}: the {what} at byte {places[number]} {_CAUSES[status]}")
