"""The querier's side of weighting rows by time, see :mod:`ingest.profiles.gauges`.

A profile's *hold* is the interval for which its values are valid. The hold depends on the timestamps of the previous
and next profiles from the same process, which may be stored in other parts (heads or blocks). The querier collects
these neighbouring timestamps from the deduplicated rows, and sends them with the request for each part.

If a process's parts follow each other in time, a few timestamps per part suffice. All timestamps are needed only if the
parts are *interleaved* in time. Interleaving is caused by out-of-order profiles, by replicas with gaps, or by sample
labels that place a process's series on different ingesters.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

import msgspec
import numpy as np

from ingest.profiles.coverage import Coverage, overlapping, ranges
from ingest.profiles.gauges import (
    DEFAULT_HOLD_NS,
    LOOK_AHEAD_NS,
    LOOK_BACK_NS,
    MAX_GAP_NS,
    MIN_OUTAGE_NS,
    NEIGHBOURS,
    distinct_timestamps,
)
from ingest.profiles.stacks.columns import I64, U64
from ingest.querier.plan import PartDigest, PartRead
from ingest.query_executor.messages import (
    PartSelection,
    ReadReply,
    ReadRequest,
    TimeWeighting,
    i64_bytes,
    i64_column,
    u64_bytes,
    u64_column,
)

_MAX_NS: Final = 2**63 - 1
_NO_IDS: Final = np.zeros(0, np.uint64)
_NO_TIMES: Final = np.zeros(0, np.int64)


def time_weighted(request: ReadRequest, is_gauge: bool, now_ns: int, look_back_ns: int = 0) -> ReadRequest:
    """Return a copy of the request that weights rows by time.

    A gauge profile is weighted by the time for which its values are valid. Other profiles are weighted by their
    duration.
    """
    back_ns, ahead_ns = (look_back_ns or LOOK_BACK_NS, LOOK_AHEAD_NS) if is_gauge else (MAX_GAP_NS, MAX_GAP_NS)
    start_ns, end_ns = max(request.start_ns - back_ns, -_MAX_NS), min(request.end_ns + ahead_ns, _MAX_NS)
    weighting = TimeWeighting(is_gauge, request.matchers, start_ns, end_ns, now_ns)
    return msgspec.structs.replace(request, weighting=weighting)


def covered_ns(replies: Sequence[ReadReply]) -> int:
    """Return the length of time that the merged profiles cover, in nanoseconds. The result is at least 1."""
    return max(1, Coverage.union(Coverage.from_bytes(reply.coverage) for reply in replies).length_ns)


class ProcessLayout:
    """Records which parts (heads or blocks) have rows from each process, and for which time ranges.

    The columns have one entry per (process, part) pair that is read, ordered by process and first timestamp.
    """

    def __init__(self, digests: Sequence[PartDigest], reads: Sequence[PartRead]) -> None:
        by_key = {(digest.source, digest.part_id): digest for digest in digests}
        self._digests = {read.part_id: by_key[read.source, read.part_id] for read in reads}
        self._numbers = {read.part_id: number for number, read in enumerate(reads)}
        columns: list[tuple[U64, I64, I64, I64]] = [(_NO_IDS, _NO_TIMES, _NO_TIMES, _NO_TIMES)]
        for number, read in enumerate(reads):
            digest = self._digests[read.part_id]
            is_read = np.isin(digest.fingerprint, np.concatenate((read.whole, read.row_fingerprint)))
            process, of_series = np.unique(digest.processes[is_read], return_inverse=True)
            first_ns, last_ns = np.full(len(process), _MAX_NS), np.full(len(process), -_MAX_NS)
            np.minimum.at(first_ns, of_series, digest.min_time_ns[is_read])
            np.maximum.at(last_ns, of_series, digest.max_time_ns[is_read])
            columns.append((process, np.full(len(process), number), first_ns, last_ns))
        process, part, first_ns, last_ns = map(np.concatenate, zip(*columns, strict=True))
        order = np.lexsort((first_ns, process))
        self._process, self._part = process[order], part[order]
        self._first_ns, self._last_ns = first_ns[order], last_ns[order]
        self._is_interleaved = overlapping(self._process, self._first_ns, self._last_ns)

    def self_contained(self, start_ns: int, end_ns: int) -> set[str]:
        """Return the blocks in the range whose roll-ups have valid time weights.

        A roll-up's weights are computed from its own block alone, so they are wrong if they depend on profiles in other
        parts. A block is therefore excluded if one of its processes also has profiles in another part during the same
        time. A block is also excluded if it contains just one profile from a process that sends rarely.
        """
        gap_ns = self._first_ns[1:] - self._last_ns[:-1]
        is_slow = (self._process[1:] == self._process[:-1]) & (gap_ns > MIN_OUTAGE_NS) & (gap_ns <= MAX_GAP_NS)
        has_slow_neighbour = np.zeros(len(self._process), np.bool_)
        has_slow_neighbour[1:] |= is_slow
        has_slow_neighbour[:-1] |= is_slow
        depends = self._is_interleaved | (has_slow_neighbour & (self._first_ns == self._last_ns))
        excluded = set(self._part[depends | (self._first_ns < start_ns) | (self._last_ns >= end_ns)].tolist())
        return {part_id for part_id, number in self._numbers.items() if number not in excluded}

    def wanted_timestamps(self, read: Collection[str]) -> dict[str, U64]:
        """Return the parts from which timestamps must be fetched, in order to weight the parts in ``read`` by time.

        The result maps each part id to a list of processes. A process is listed if its profiles in that part are
        interleaved in time with its profiles in other parts.
        """
        is_read = np.isin(self._part, [self._numbers[part_id] for part_id in read])
        is_wanted = self._is_interleaved.copy()
        # A (process, part) entry may have only one timestamp, and the neighbours of an interleaved entry need not be in
        # the adjacent entries.
        is_wanted |= np.isin(self._process, self._process[self._is_interleaved])
        for distance in range(1, NEIGHBOURS + 1):
            same = self._process[distance:] == self._process[:-distance]
            is_wanted[distance:] |= same & is_read[:-distance]
            is_wanted[:-distance] |= same & is_read[distance:]
        wanted = set(self._part[is_wanted].tolist())
        return {
            part_id: self._process[self._is_interleaved & (self._part == number)]
            for part_id, number in self._numbers.items()
            if number in wanted
        }

    def with_neighbours(self, selections: Iterable[PartSelection], replies: Iterable[ReadReply]) -> list[PartSelection]:
        """Add the neighbouring timestamps to each selection. ``replies`` contain the timestamps that were fetched."""
        timestamps = [times for reply in replies for times in reply.timestamps]
        process, time_ns, index = distinct_timestamps(
            np.concatenate([self._process, self._process, *(u64_column(times.process) for times in timestamps)]),
            np.concatenate([self._first_ns, self._last_ns, *(i64_column(times.time_ns) for times in timestamps)]),
        )
        first, last = index[: 2 * len(self._process)].reshape(2, -1)
        first = np.maximum(first - NEIGHBOURS, np.searchsorted(process, self._process, side="left"))
        end = np.minimum(last + NEIGHBOURS + 1, np.searchsorted(process, self._process, side="right"))
        completed = []
        for selection in selections:
            own = self._part == self._numbers[selection.part_id]
            _, near = ranges(first[own], (end - first)[own])
            completed.append(
                msgspec.structs.replace(
                    selection,
                    neighbour_process=u64_bytes(process[near]),
                    neighbour_time_ns=i64_bytes(time_ns[near]),
                )
            )
        return completed

    @property
    def usual_interval_ns(self) -> int:
        """The median interval between the profiles of a series, or 0 if it is unknown.

        It is used to estimate weights for sums that were stored without time weights.
        """
        intervals = np.concatenate([_NO_TIMES, *map(_mean_intervals, self._digests.values())])
        return int(np.median(intervals)) if len(intervals) else 0


def _mean_intervals(digest: PartDigest) -> I64:
    mean_ns = (digest.max_time_ns - digest.min_time_ns) // np.maximum(digest.count - 1, 1)
    return np.where(mean_ns > 0, mean_ns, DEFAULT_HOLD_NS)
