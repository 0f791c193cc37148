"""The files of a TSDB block as Prometheus, Mimir and Thanos write them: index, chunks and tombstones.

Every byte that is used has passed its checksum. Files are mapped for one step at a time, so that memory does not grow
with their size.
"""

from __future__ import annotations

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

from ingest.importing.source import UnreadableSourceError
from ingest.metrics import histograms
from ingest.metrics import tsdb_kernels as kernels
from ingest.metrics.sent_histograms import BucketSide, UncheckedHistograms
from ingest.promql.series import F64, I64, Flags, Labels

Bytes = NDArray[np.uint8]

#: Magic number and version with which each kind of file begins.
_INDEX: Final = 0xBAAAD700, (2, 3)
_CHUNKS: Final = 0x85BD40DD, (1,)
_TOMBSTONES: Final = 0x0130BA30, (1,)
_HEADER: Final = struct.Struct(">IB")
#: The end of an index: where its six sections begin, and a checksum.
_CONTENTS: Final = struct.Struct(">6QI")
#: Entries of series lie at multiples of this, and are referred to by the factor.
_ALIGNMENT: Final = 16
#: Encodings of chunks. The last three can have start timestamps, which are skipped.
_XOR, _HISTOGRAM, _FLOAT_HISTOGRAM, _XOR2, _HISTOGRAM_ST, _FLOAT_HISTOGRAM_ST = _ENCODINGS = range(1, 7)
#: Encoding and number of samples, with which every chunk begins. Those of histograms go on with a byte of flags; with
#: start timestamps that byte describes those, and the flags are the top two bits of the number.
_CHUNK_HEAD: Final = 3
_GAUGE_FLAGS: Final = 0b1100_0000
#: Buckets of one step, some 150 bytes each while they are checked.
_BUCKETS_AT_ONCE: Final = 1 << 19
#: No chunk has more: Prometheus ends one with many buckets after 240 samples at the latest.
_MAX_CHUNK_BUCKETS: Final = 1 << 22
#: Series of one step, and bytes of their entries: a chunk of 120 samples takes about eight.
_SERIES_AT_ONCE: Final = 10_000
_ENTRY_BYTES_AT_ONCE: Final = 64 << 10
_CAUSES: Final = {
    kernels.CUT_OFF: "lies beyond the end of the file, which is cut off",
    kernels.CHECKSUM: "has a wrong checksum",
    kernels.MALFORMED: "is malformed",
}


@dataclass(frozen=True, slots=True)
class Entries:
    """Series of an index. The chunks of series i are at ``offsets[i]`` to ``offsets[i + 1]``."""

    references: I64
    labels: Sequence[Labels]
    offsets: I64
    chunks: I64  #: number of the file from 0 in the upper half, place in it in the lower


class Index:
    """The series of a block. Everything raises UnreadableSourceError and OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        data = _mapped(path, *_INDEX)
        contents = len(data) - _CONTENTS.size
        if contents < _HEADER.size or not kernels.has_checksum(data, contents, len(data) - 4):
            raise UnreadableSourceError(f"{path}: the table of contents has a wrong checksum; the file may be cut off")
        symbols, *_, postings, _ = _CONTENTS.unpack(data[contents:].tobytes())
        count, start, end = self._section(data, symbols, "symbol table")
        self._starts, self._ends = _room(min(count, end - start)), _room(min(count, end - start))
        if not kernels.find_symbols(data, start, end, self._starts, self._ends):
            raise UnreadableSourceError(f"{path}: the symbol table is malformed")
        self._references = self._all_series(data, postings)

    def __len__(self) -> int:
        return len(self._references)

    def entries(self) -> Iterator[Entries]:
        """Yield all series, as many at a time as have about a million samples."""
        for first in range(0, len(self), _SERIES_AT_ONCE):
            data = _mapped(self._path, *_INDEX)
            references = self._references[first : first + _SERIES_AT_ONCE]
            places = references * _ALIGNMENT
            starts, ends = _room(len(places)), _room(len(places))
            _check(kernels.find_entries(data, places, 0, starts, ends), self._path, "series", places)
            steps = np.flatnonzero(np.diff(np.cumsum(ends - starts) // _ENTRY_BYTES_AT_ONCE)) + 1
            for low, high in pairwise([0, *steps.tolist(), len(places)]):
                yield self._read(data, references[low:high], starts[low:high], ends[low:high])

    def _read(self, data: Bytes, references: I64, starts: I64, ends: I64) -> Entries:
        size = int((ends - starts).sum())
        symbols, chunks = _room(size), _room(size)
        symbol_offsets, offsets = _room(len(starts) + 1), _room(len(starts) + 1)
        found = kernels.read_series(data, starts, ends, symbols, symbol_offsets[1:], chunks, offsets[1:])
        _check(found, self._path, "series", references * _ALIGNMENT)
        symbols = symbols[: symbol_offsets[-1]]
        if ((symbols < 0) | (symbols >= len(self._starts))).any():
            raise UnreadableSourceError(f"{self._path}: a series has a label that the symbol table lacks")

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
        """Return the references of all series: the postings of the label without a name, the first of the table."""
        count, start, end = self._section(data, table, "table of postings")
        if not count:
            return _room(0)
        numbers = _room(13)
        kernels.read_numbers(data, start, min(end, start + len(numbers)), numbers)
        if numbers[:3].tolist() != [2, 0, 0]:  # two texts, both empty
            raise UnreadableSourceError(f"{self._path}: the list of all series is missing")
        count, start, end = self._section(data, int(numbers[3]), "list of all series")
        if end - start != 4 * count:
            raise UnreadableSourceError(f"{self._path}: the list of all series has an unknown encoding")
        return data[start:end].view(">u4").astype(np.int64)

    def _section(self, data: Bytes, at: int, name: str) -> tuple[int, int, int]:
        """Return the number of entries of a section, and where they begin and end."""
        length, count = (int.from_bytes(data[place : place + 4].tobytes()) for place in (at, at + 4))
        end = at + 4 + length
        if at < 0 or length < 4 or end + 4 > len(data) or not kernels.has_checksum(data, at + 4, end):
            raise UnreadableSourceError(f"{self._path}: the {name} has a wrong checksum")
        return count, at + 8, end


@dataclass(frozen=True, slots=True)
class _File:
    """Some chunks of one file."""

    path: Path
    data: Bytes
    numbers: I64  #: of each among all that were asked for
    places: I64
    starts: I64  #: of their contents, each of which begins with its encoding
    ends: I64

    @property
    def counts(self) -> I64:
        """Samples of each."""
        counts: I64 = self.data[self.starts + 1].astype(np.int64) << 8 | self.data[self.starts + 2]
        return np.where(self.encodings >= _HISTOGRAM_ST, counts & 0x3FFF, counts)

    @property
    def encodings(self) -> Bytes:
        """Encoding of each."""
        return self.data[self.starts]

    def of(self, chosen: Flags | slice) -> _File:
        """Return these of the chunks."""
        columns = (self.numbers, self.places, self.starts, self.ends)
        return _File(self.path, self.data, *(np.ascontiguousarray(one[chosen]) for one in columns))

    def check(self, found: tuple[int, int]) -> None:
        """Raise UnreadableSourceError for what a kernel has found."""
        _check(found, self.path, "chunk", self.places)


class Chunks:
    """Chunks in the files of a folder. Everything raises UnreadableSourceError and OSError."""

    def __init__(self, folder: Path, references: I64) -> None:
        self._count = len(references)
        self._floats: list[_File] = []
        self._histograms: list[_File] = []
        for number in np.unique(references >> 32).tolist():
            path, chosen = folder / f"{number + 1:06d}", np.flatnonzero(references >> 32 == number)
            places = references[chosen] & 0xFFFF_FFFF
            file = _File(path, _mapped(path, *_CHUNKS), chosen, places, _room(len(chosen)), _room(len(chosen)))
            file.check(kernels.find_entries(file.data, places, 1, file.starts, file.ends))
            if len(unknown := np.setdiff1d(file.encodings, _ENCODINGS)):
                raise UnreadableSourceError(
                    f"{path}: chunks have the encoding {unknown[0]}, which this version cannot read"
                )
            are_floats = np.isin(file.encodings, (_XOR, _XOR2))
            self._floats.append(file.of(are_floats))
            self._histograms.append(file.of(~are_floats & (file.counts > 0)))

    def floats(self) -> tuple[I64, I64, F64]:
        """Return where the floats of each chunk begin and those of the last end, their times in ms and their values."""
        counts = _room(self._count)
        for file in self._floats:
            counts[file.numbers] = file.counts
        offsets = histograms.offsets_of(counts)
        times_ms, bits = _room(offsets[-1]), _room(offsets[-1])
        for file in self._floats:
            starts, firsts = file.starts + _CHUNK_HEAD, offsets[file.numbers]
            are_xor2 = file.encodings == _XOR2
            file.check(kernels.read_chunks(file.data, starts, file.ends, are_xor2, firsts, file.counts, times_ms, bits))
        return offsets, times_ms, bits.view(np.float64)

    def histograms(self) -> Iterator[UncheckedHistograms]:
        """Yield the native histograms, some at a time, with the numbers of their chunks as those of series."""
        for file in self._histograms:
            widths = _room(len(file.numbers))
            file.check(kernels.measure_histograms(file.data, file.starts + _CHUNK_HEAD + 1, file.ends, widths))
            weights = file.counts * (widths + histograms.HEAD_WEIGHT)
            if weights.max(initial=0) > _MAX_CHUNK_BUCKETS:
                file.check((kernels.MALFORMED, int(weights.argmax())))
            steps = np.cumsum(weights) // _BUCKETS_AT_ONCE
            for low, high in pairwise([*np.flatnonzero(np.diff(steps, prepend=-1)).tolist(), len(widths)]):
                yield _draft(file.of(slice(low, high)), widths[low:high])


def _draft(file: _File, widths: I64) -> UncheckedHistograms:
    """Return the histograms of chunks with so many buckets and bounds each."""
    counts, are_floats = file.counts, np.isin(file.encodings, (_FLOAT_HISTOGRAM, _FLOAT_HISTOGRAM_ST))
    chunks = np.repeat(np.arange(len(counts)), counts)
    rows = np.repeat(np.arange(len(chunks)), widths[chunks])
    times_ms, bits = _room(len(chunks)), np.zeros((len(chunks), histograms.HEAD_NUMBERS), np.int64)
    cells, starts = np.zeros((len(rows), 3), np.int64), file.starts + _CHUNK_HEAD + 1
    has_start_times = file.encodings >= _HISTOGRAM_ST
    start_headers = np.where(has_start_times, file.data[starts - 1], 0).astype(np.int64)
    file.check(
        kernels.read_histograms(file.data, starts, file.ends, counts, are_floats, start_headers, times_ms, bits, cells)
    )
    heads = bits.view(np.float64)
    # Prometheus itself trusts no flag that says whether a counter was reset: the chunk before may be another by now.
    are_gauges = file.data[np.where(has_start_times, file.starts + 1, starts - 1)] & _GAUGE_FLAGS == _GAUGE_FLAGS
    heads[:, histograms.HINT] = np.where(are_gauges, histograms.GAUGE, histograms.NO_HINT)[chunks]

    def side(kind: int) -> BucketSide:
        here = cells[:, 0] == kind
        return BucketSide(rows[here], cells[here, 1], cells[here, 2].view(np.float64))

    negative, positive, bounds = side(kernels.NEGATIVE), side(kernels.POSITIVE), side(kernels.BOUND)
    # Prometheus has counted their buckets when it took them, or has answered with them as they are ever since.
    none = np.zeros(len(chunks), np.bool_)
    return UncheckedHistograms(
        file.numbers[chunks], times_ms, heads, negative, positive, bounds.rows, bounds.counts, none, none
    )


def read_tombstones(path: Path) -> Mapping[int, Sequence[tuple[int, int]]]:
    """Return the deleted ranges, ends included, by the reference of their series. Raises UnreadableSourceError and
    OSError.
    """
    if not path.exists():  # Mimir uploads none
        return {}
    data = _mapped(path, *_TOMBSTONES)
    end = len(data) - 4
    if end < _HEADER.size or not kernels.has_checksum(data, _HEADER.size, end):
        raise UnreadableSourceError(f"{path}: the checksum is wrong")
    numbers = _room(end)
    count = kernels.read_numbers(data, _HEADER.size, end, numbers)
    if count < 0 or count % 3:
        raise UnreadableSourceError(f"{path}: the entries are malformed")
    found = defaultdict(list)
    for reference, *zigzag in numbers[:count].view(np.uint64).reshape(-1, 3).tolist():
        first, last = (one >> 1 ^ -(one & 1) for one in zigzag)
        found[reference].append((first, last))
    return dict(found)


def _mapped(path: Path, magic: int, versions: Sequence[int]) -> Bytes:
    """Return the bytes of a file that begins as it should."""
    if not path.is_file():
        raise UnreadableSourceError(f"{path} is missing")
    if path.stat().st_size < _HEADER.size:
        raise UnreadableSourceError(f"{path}: the file is cut off")
    data = np.asarray(np.memmap(path, np.uint8, "r"))
    found, version = _HEADER.unpack(data[: _HEADER.size].tobytes())
    if found != magic:
        raise UnreadableSourceError(f"{path}: the file does not begin as those of Prometheus do")
    if version not in versions:
        raise UnreadableSourceError(f"{path}: the file has version {version}, which this program cannot read")
    return data


def _room(count: int) -> I64:
    return np.zeros(count, np.int64)


def _check(found: tuple[int, int], path: Path, what: str, places: I64) -> None:
    status, number = found
    if status != kernels.OK:
        raise UnreadableSourceError(f"{path}: the {what} at byte {places[number]} {_CAUSES[status]}")
