"""Kernels that merge and deduplicate the samples of several sources."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U64


@kernel
def find_between(offsets: Any, times: Any, rows: I64, first: int, last: int, starts: I64, stops: I64) -> None:
    """Find the samples of each series with ``first <= time <= last``. Times must be sorted.

    The index range of those samples is written to ``starts`` and ``stops``.
    """
    for index in range(rows.shape[0]):
        low, end = np.int64(offsets[rows[index]]), np.int64(offsets[rows[index] + 1])
        high = end
        while low < high:
            middle = (low + high) >> 1
            if times[middle] < first:
                low = middle + 1
            else:
                high = middle
        starts[index] = low
        high = end
        while low < high:
            middle = (low + high) >> 1
            if times[middle] <= last:
                low = middle + 1
            else:
                high = middle
        stops[index] = low


@kernel
def add_samples(
    targets: I64, starts: I64, stops: I64, times: Any, first_ms: int, bits: U64,
    begins: I64, ends: I64, into_times: I64, into_bits: U64,
) -> None:  # fmt: skip
    """Merge new samples into the existing samples of each target series.

    A target's existing samples occupy the range from ``begins`` to ``ends``, and there must be free space after that
    range. Both inputs are sorted by time. If two samples have the same timestamp, the value with the larger bit pattern
    wins, regardless of input order.
    """
    for index in range(targets.shape[0]):
        target = targets[index]
        there, end, start, stop = begins[target], ends[target], starts[index], stops[index]
        # Skip the prefix on which the replicas agree.
        while (
            there < end
            and start < stop
            and into_times[there] == first_ms + times[start]
            and into_bits[there] == bits[start]
        ):
            there += 1
            start += 1
        if start == stop:
            continue
        whole = end + stop - start
        if there == end or into_times[end - 1] < first_ms + times[start]:
            for place in range(start, stop):
                into_times[end + place - start] = first_ms + times[place]
                into_bits[end + place - start] = bits[place]
            ends[target] = whole
            continue
        old, new, place = end - 1, stop - 1, whole - 1  # merge backwards, so that nothing is overwritten
        while new >= start:
            time_ms, found = first_ms + times[new], bits[new]
            if old >= there and into_times[old] > time_ms:
                into_times[place], into_bits[place] = into_times[old], into_bits[old]
                old -= 1
            else:
                if old >= there and into_times[old] == time_ms:
                    found = max(found, into_bits[old])
                    old -= 1
                into_times[place], into_bits[place] = time_ms, found
                new -= 1
            place -= 1
        gap = place - old  # the number of duplicate timestamps
        if gap:
            for later in range(place + 1, whole):
                into_times[later - gap], into_bits[later - gap] = into_times[later], into_bits[later]
        ends[target] = whole - gap


@kernel
def close_up(begins: I64, ends: I64, times: I64, bits: U64) -> int:
    """Move the samples of all target series together so that no gaps remain.

    Updates ``begins`` and returns the number of samples.
    """
    count = 0
    for target in range(begins.shape[0]):
        begin, length = begins[target], ends[target] - begins[target]
        if begin != count:
            for place in range(length):
                times[count + place], bits[count + place] = times[begin + place], bits[begin + place]
        begins[target] = count
        count += length
    return count


@kernel
def find_in_windows(
    offsets: I64, times: I64, end: int, step: int, length: int, selected: I64, new_offsets: I64
) -> None:
    """Write to ``selected`` the indexes of the samples that fall into an evaluation window.

    Each window is ``length`` long and ends at ``end`` plus or minus a multiple of ``step``.
    """
    count = 0
    for series in range(offsets.shape[0] - 1):
        until = -(1 << 62)  # the end of the next window
        for place in range(offsets[series], offsets[series + 1]):
            if times[place] > until:
                until = times[place] + (end - times[place]) % step
            if times[place] > until - length:
                selected[count] = place
                count += 1
        new_offsets[series + 1] = count


def warm_up() -> None:
    """Compile every kernel of this file, for both uint32 (head chunk) and int64 timestamps."""
    row, one, bits = np.array([0]), np.array([1]), np.array([1], np.uint64)
    read = bits.copy()
    for offsets, times in ((np.array([0, 1], np.uint32), np.array([1], np.uint32)), (np.array([0, 1]), one.copy())):
        starts, stops, ends = row.copy(), row.copy(), row.copy()
        times.flags.writeable = read.flags.writeable = False
        find_between(offsets, times, row, 0, 9, starts, stops)
        add_samples(row, starts, stops, times, 0, read, row, ends, one.copy(), bits.copy())
    read_times = one.copy()
    read_times.flags.writeable = False
    find_in_windows(np.array([0, 1]), read_times, 9, 3, 2, row.copy(), np.zeros(2, np.int64))
    close_up(row.copy(), one, one.copy(), bits.copy())
