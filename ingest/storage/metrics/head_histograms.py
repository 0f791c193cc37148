"""The native histograms of a head. Histograms are much rarer than floats, so they are simply stored in
arrival order.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.metrics.histograms import Histograms
from ingest.profiles.stacks.columns import I64

#: Appended batches are concatenated once there are this many, so that a query scans only a few batches.
_LOOSE_PARTS: Final = 32


class HistogramChunk(NamedTuple):
    """Histograms, with the series number and timestamp of each."""

    series: I64
    times_ms: I64
    values: Histograms

    @classmethod
    def joined(cls, parts: Sequence[HistogramChunk]) -> HistogramChunk:
        """Concatenate one or more chunks."""
        series, times_ms, values = zip(*parts, strict=True)
        return cls(np.concatenate(series), np.concatenate(times_ms), Histograms.joined(values))


class HistogramSnapshot(NamedTuple):
    """An immutable snapshot of a head's histograms."""

    parts: Sequence[HistogramChunk]
    series: I64  #: ascending numbers of the series that have histograms

    def select(self, series: I64, start_ms: int, end_ms: int) -> HistogramChunk | None:
        """Return the histograms of ``series`` in a time range, or None if there are none.

        The series numbers in the result are indexes into ``series``.
        """
        if not self.parts:
            return None
        is_known = np.isin(series, self.series)
        if not is_known.any():
            return None
        places = np.full(self.series[-1] + 1, -1)
        places[series[is_known]] = np.flatnonzero(is_known)
        found = []
        for numbers, times_ms, values in self.parts:
            selected = np.flatnonzero((places[numbers] >= 0) & (times_ms >= start_ms) & (times_ms <= end_ms))
            if len(selected):
                found.append(HistogramChunk(places[numbers[selected]], times_ms[selected], values[selected]))
        return HistogramChunk.joined(found) if found else None


class HeadHistograms:
    """An append-only store of histograms. Not thread-safe, but snapshots are immutable."""

    def __init__(self) -> None:
        self.memory_bytes = 0
        self._parts: tuple[HistogramChunk, ...] = ()
        self._loose = 0
        self._series: I64 = np.zeros(0, np.int64)

    def append(self, series: I64, times_ms: I64, values: Histograms) -> None:
        """Add histograms, given the series number and timestamp of each."""
        self._parts = (*self._parts, HistogramChunk(series, times_ms, values))
        self._loose += 1
        if self._loose == _LOOSE_PARTS:
            self._parts, self._loose = (
                (*self._parts[:-_LOOSE_PARTS], HistogramChunk.joined(self._parts[-_LOOSE_PARTS:])),
                0,
            )
        if not np.isin(series, self._series).all():
            self._series = np.union1d(self._series, series)
        self.memory_bytes += series.nbytes + times_ms.nbytes + values.nbytes

    def snapshot(self) -> HistogramSnapshot:
        return HistogramSnapshot(self._parts, self._series)
