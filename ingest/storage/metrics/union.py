"""Merges and deduplicates samples of the same series from several sources."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64
from ingest.storage.metrics.union_kernels import add_samples, close_up, find_between, find_in_windows

F64 = NDArray[np.float64]


def _read_only(column: NDArray[Any]) -> NDArray[Any]:
    """Return a read-only view of an array.

    The kernels are compiled for read-only arrays, because arrays that come from files and messages are read-only.
    """
    view = column.view()
    view.flags.writeable = False
    return view


@dataclass(frozen=True, slots=True)
class Run:
    """Samples of some series from one source, sorted by time and without duplicate timestamps."""

    targets: I64  #: index of each series in the union
    starts: I64  #: first sample of each series
    stops: I64  #: end of each series' samples, exclusive
    times: NDArray[Any]  #: milliseconds since ``first_ms``
    values: F64
    first_ms: int = 0

    @classmethod
    def between(
        cls,
        series: I64,
        offsets: NDArray[Any],
        times: NDArray[Any],
        values: F64,
        range_ms: tuple[int, int],
        first_ms: int = 0,
    ) -> Run:
        """Build a :class:`Run` from the samples of ``series`` that are within ``range_ms`` (both ends inclusive).

        ``offsets`` gives the start of each series in the sample columns. The selected series are renumbered from 0, and
        the result's ``targets`` contains the new numbers.
        """
        starts, stops = np.empty_like(series), np.empty_like(series)
        find_between(offsets, _read_only(times), series, range_ms[0] - first_ms, range_ms[1] - first_ms, starts, stops)
        return cls(np.arange(len(series)), starts, stops, times, values, first_ms)


def in_windows(offsets: I64, times_ms: I64, end_ms: int, step_ms: int, length_ms: int) -> tuple[I64, I64]:
    """Return the indexes of the samples that fall into a query's evaluation windows, and the new series offsets.

    Each window ends at ``end_ms`` plus or minus a multiple of ``step_ms``.
    """
    places, new_offsets = np.empty(len(times_ms), np.int64), np.zeros(len(offsets), np.int64)
    find_in_windows(offsets, _read_only(times_ms), end_ms, step_ms, length_ms, places, new_offsets)
    return places[: new_offsets[-1]], new_offsets


def union(series: int, runs: Sequence[Run]) -> tuple[I64, I64, F64]:
    """Merge ``runs``, and return offsets, timestamps and values. ``series`` is the number of series in the result.

    If two samples of a series have the same timestamp, the same value is chosen regardless of the order of the runs.
    """
    most = np.zeros(series + 1, np.int64)
    for run in runs:
        np.add.at(most, run.targets + 1, run.stops - run.starts)
    begins = np.cumsum(most)
    times_ms, bits = np.empty(begins[-1], np.int64), np.empty(begins[-1], np.uint64)
    offsets, ends = begins, begins[:-1].copy()
    for run in runs:
        found = _read_only(run.times), run.first_ms, _read_only(run.values.view(np.uint64))
        add_samples(run.targets, run.starts, run.stops, *found, begins, ends, times_ms, bits)
    if not np.array_equal(ends, begins[1:]):
        count = close_up(offsets[:-1], ends, times_ms, bits)
        offsets[-1] = count
        times_ms, bits = times_ms[:count], bits[:count]
    return offsets, times_ms, bits.view(np.float64)
