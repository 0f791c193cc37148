"""The metrics head: one tenant's samples that are not in a block yet.

A sample can be queried as soon as it is appended.
"""

import threading
from array import array
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from operator import is_
from typing import Any, Final

import numpy as np
import xxhash
from numpy.typing import NDArray

from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.byte_strings import ByteStrings, Numbering
from ingest.profiles.stacks.columns import I64, U32, Labels
from ingest.scheduling.bounded_cache import bounded_cache
from ingest.storage.head.head import AppendOutcome
from ingest.storage.head.states import HeadState, HeadTransition, HeadTransitionError, step
from ingest.storage.metrics.head_histograms import HeadHistograms
from ingest.storage.metrics.order import ALL_SERIES, SeriesRange
from ingest.storage.metrics.record import SampleRecord
from ingest.storage.metrics.samples import Samples, histograms_in_order, identity_of, in_order, labels_of, together
from ingest.storage.metrics.union import F64, Run
from ingest.storage.parts.series_table import SeriesIndex, SeriesTable
from phlareweb.common.time_units import NS_PER_MS

#: Samples are buffered in arrival order until there are this many, and then sorted into a chunk.
CHUNK_SAMPLES: Final = 1 << 17

#: Caches the identities of frequently queried series.
_identity = bounded_cache(16 << 20)(identity_of)

#: The series number, timestamp and value of each sample.
_Columns = tuple[I64, I64, F64]


@dataclass(frozen=True, slots=True)
class _Chunk:
    """A batch of samples, sorted by series and time. Each sample takes 12 bytes."""

    offsets: U32  #: uint32[series + 1], for the series that existed when the chunk was built
    first_ms: int
    last_ms: int
    times: NDArray[np.integer]  #: milliseconds since ``first_ms``; uint32 unless the chunk spans over seven weeks
    values: F64

    @classmethod
    def of(cls, series: int, columns: _Columns) -> _Chunk:
        """Build a chunk by sorting and deduplicating samples."""
        offsets, times_ms, values = in_order(series, *columns)
        first_ms, last_ms = int(times_ms.min()), int(times_ms.max())
        since: NDArray[Any] = (times_ms - first_ms).astype(np.uint32 if last_ms - first_ms < 1 << 32 else np.int64)
        return cls(offsets.astype(np.uint32), first_ms, last_ms, since, values)

    @property
    def memory_bytes(self) -> int:
        return int(self.offsets.nbytes + self.times.nbytes + self.values.nbytes)

    def run(self, series: I64, range_ms: tuple[int, int]) -> Run:
        """Return the samples of ``series`` in a time range.

        ``series`` must be in ascending order. The result's ``targets`` are indexes into ``series``.
        """
        here = series[: np.searchsorted(series, len(self.offsets) - 1)]
        return Run.between(here, self.offsets, self.times, self.values, range_ms, self.first_ms)


class SampleHead:
    """One tenant's metric samples in memory. One thread appends at a time, and any thread may read.

    Appended data is immutable, so a reader takes references under the lock and then reads without it.
    """

    profile_count = 0

    def __init__(self, part_id: str, tenant: str, owner: str, created_at_ns: int, hash_seed: int = 0) -> None:
        """``hash_seed`` should be unpredictable, so that clients cannot choose labels that collide."""
        self.part_id = part_id
        self.tenant = tenant
        self.owner = owner
        self.created_at_ns = created_at_ns
        self.row_count = 0  #: samples appended, including duplicates
        self.min_time_ns = 0  #: 0 without samples
        self.max_time_ns = -1  #: inclusive; -1 without samples
        self._lock = threading.Lock()
        self._state = HeadState.OPEN
        self._story = [HeadTransition(created_at_ns, HeadState.OPEN, "created")]
        self._index = SeriesIndex()
        self._identities = Numbering(hash_seed)
        self._series = array("q")  # maps identity numbers to series numbers
        self._chunks: list[_Chunk] = []
        self._recent: list[_Columns] = []
        self._recent_count = 0
        self._histograms = HeadHistograms()

    @property
    def state(self) -> HeadState:
        return self._state

    def advance(self, to: HeadState, at_ns: int, why: str) -> None:
        """Change the state to ``to``. Raises HeadTransitionError if that is not allowed."""
        with self._lock:
            self._state = step(self._state, to, self._story)
            self._story.append(HeadTransition(at_ns, to, why))

    def append(self, push: SampleRecord) -> tuple[AppendOutcome, ...]:
        """Append a record's samples. Duplicates are dropped on read, so replaying the WAL twice is harmless."""
        samples = push.samples
        with self._lock:
            if self._state is not HeadState.OPEN:
                raise HeadTransitionError(self._state, HeadState.OPEN, self._story)
            numbers = self._numbers(samples.series)
            if len(samples):
                columns = np.repeat(numbers, samples.counts), samples.times_ms, samples.values
                if samples.are_histograms:
                    self._histograms.append(*columns)
                else:
                    self._recent.append(columns)
                    self._recent_count += len(samples)
                self._extend_range(int(samples.times_ms.min()) * NS_PER_MS, int(samples.times_ms.max()) * NS_PER_MS)
                self.row_count += len(samples)
            if self._recent_count >= CHUNK_SAMPLES:
                self._chunks.append(_Chunk.of(len(self._index), _concatenate(self._recent)))
                self._recent, self._recent_count = [], 0
        return (AppendOutcome.PARTLY if push.is_cut else AppendOutcome.STORED,)

    @property
    def memory_bytes(self) -> int:
        """Estimated memory use, accurate to 20 %."""
        chunks = sum(chunk.memory_bytes for chunk in self._chunks) + self._histograms.memory_bytes
        numbers = self._identities.memory_bytes + 8 * len(self._series)
        return self._index.memory_bytes + numbers + chunks + 24 * self._recent_count

    @property
    def series(self) -> SeriesTable:
        """Labels of each series that the head currently has."""
        return self._index.table()

    def label_sets(self, matchers: Sequence[Matcher]) -> Iterator[Labels]:
        """Yield the labels of the series that satisfy all matchers."""
        table = self.series
        return map(table.labels, table.select(matchers).tolist())

    def weights(self, matchers: Sequence[Matcher], start_ms: int, end_ms: int) -> Iterator[tuple[bytes, float]]:
        """Yield each series that :meth:`read` would return, with the memory size (weight) of its samples."""
        for found in self.read(matchers, start_ms, end_ms):
            yield from zip(found.series, np.diff(found.weights).tolist(), strict=True)

    def read(
        self, matchers: Sequence[Matcher], start_ms: int, end_ms: int, series_range: SeriesRange = ALL_SERIES
    ) -> Iterator[Samples[Any]]:
        """Yield the samples of the series that satisfy all matchers, with ``start_ms <= time <= end_ms``."""
        with self._lock:
            table, chunks, recent = self._index.table(), tuple(self._chunks), tuple(self._recent)
            histograms = self._histograms.snapshot()
        chosen = table.select(matchers)
        identities = [_identity(table.labels(row)) for row in chosen.tolist()]
        if series_range != ALL_SERIES:
            inside = series_range.rows(identities)
            chosen, identities = chosen[inside], [identities[at] for at in inside.tolist()]
        if not len(chosen):
            return
        if recent:
            is_chosen = np.zeros(len(table), np.bool_)
            is_chosen[chosen] = True
            columns = _concatenate([_of_series(part, is_chosen) for part in self._joined_once(recent)])
            if len(columns[0]):
                chunks = (*chunks, _Chunk.of(len(table), columns))
        in_range = (chunk for chunk in chunks if chunk.first_ms <= end_ms and chunk.last_ms >= start_ms)
        yield together(identities, [chunk.run(chosen, (start_ms, end_ms)) for chunk in in_range])
        if (found := histograms.select(chosen, start_ms, end_ms)) is not None:
            yield histograms_in_order(identities, *found)

    def _joined_once(self, recent: Sequence[_Columns]) -> Sequence[_Columns]:
        """Concatenate the recently appended batches into one or two arrays, and store the result for the next reader.

        If the first batch is much larger than the rest, it stays a separate array, so that a read after a small write
        does not have to copy all samples.
        """
        stays = int(len(recent[0][0]) > 8 * sum([len(part[0]) for part in recent[1:]]))
        if len(recent) <= stays + 1:
            return recent
        joined = [*recent[:stays], _concatenate(recent[stays:])]
        with self._lock:
            # Store the result only if no other thread has replaced these batches in the meantime.
            if len(self._recent) >= len(recent) and all(map(is_, self._recent, recent, strict=False)):
                self._recent[: len(recent)] = joined
        return joined

    def _numbers(self, identities: Sequence[bytes]) -> I64:
        """Return the series number for each identity, adding the series that are new."""
        found = self._identities.numbers(ByteStrings.of(identities))
        for number in range(len(self._series), len(self._identities)):
            identity = self._identities[number]
            self._series.append(self._index.add(labels_of(identity), xxhash.xxh64_intdigest(identity)))
        series: I64 = np.asarray(self._series)[found]
        return series

    def _extend_range(self, first_ns: int, last_ns: int) -> None:
        is_first = self.max_time_ns < self.min_time_ns
        self.min_time_ns = first_ns if is_first else min(self.min_time_ns, first_ns)
        self.max_time_ns = last_ns if is_first else max(self.max_time_ns, last_ns)


def _of_series(part: _Columns, is_chosen: NDArray[np.bool_]) -> _Columns:
    rows, times_ms, values = part
    selected = np.flatnonzero(is_chosen[rows])
    return rows[selected], times_ms[selected], values[selected]


def _concatenate(parts: Sequence[_Columns]) -> _Columns:
    rows, times_ms, values = zip(*parts, strict=True)
    return np.concatenate(rows), np.concatenate(times_ms), np.concatenate(values)
