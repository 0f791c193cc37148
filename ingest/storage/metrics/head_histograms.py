"""The native histograms of a head. They lie as they came: a head has few of them beside its floats."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.metrics.histograms import Histograms
from ingest.profiles.stacks.columns import I64

#: Appended parts of which one is made, so that a question has few to look at.
_LOOSE_PARTS: Final = 32


class HistogramChunk(NamedTuple):
    """Histograms with the number of the series and the time of each."""

    series: I64
    times_ms: I64
    values: Histograms

    @classmethod
    def joined(cls, parts: Sequence[HistogramChunk]) -> HistogramChunk:
        """Return one or more parts as one."""
        series, times_ms, values = zip(*parts, strict=True)
        return cls(np.concatenate(series), np.concatenate(times_ms), Histograms.joined(values))


class HistogramSnapshot(NamedTuple):
    """What a head held at one moment."""

    parts: Sequence[HistogramChunk]
    series: I64  #: the numbers of those that have any, ascending

    def select(self, series: I64, start_ms: int, end_ms: int) -> HistogramChunk | None:
        """Return the histograms of these series in a range, each with the place of its series among them."""
        if not self.parts:
            return None
        is_known = np.isin(series, self.series)
        if not is_known.any():
            return None
        places = np.full(self.series[-1] + 1, -1)
        places[series[is_known]] = np.flatnonzero(is_known)
        found = []
        for numbers, times_ms, values in self.parts:
            kept = np.flatnonzero((places[numbers] >= 0) & (times_ms >= start_ms) & (times_ms <= end_ms))
            if len(kept):
                found.append(HistogramChunk(places[numbers[kept]], times_ms[kept], values[kept]))
        return HistogramChunk.joined(found) if found else None


class HeadHistograms:
    """Takes histograms. One thread at a time; a snapshot never changes."""

    def __init__(self) -> None:
        self.memory_bytes = 0
        self._parts: tuple[HistogramChunk, ...] = ()
        self._loose = 0
        self._series: I64 = np.zeros(0, np.int64)

    def append(self, series: I64, times_ms: I64, values: Histograms) -> None:
        """Add histograms, each with the number of its series and its time."""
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
        """Return what there is now."""
        return HistogramSnapshot(self._parts, self._series)
