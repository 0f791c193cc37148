"""Finds the hours whose sums are exact. A year has tens of thousands of blocks, so they are checked in columns.

See :mod:`ingest.storage.sums.manifest` for the rule.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import I64, U64
from ingest.storage.sums.manifest import HOURS_AHEAD, HOURS_BACK, HOURS_PER_DAY, Manifest, block_checksum
from phlareweb.common.time_units import NS_PER_HOUR

_INEXACT = -1


class BlockColumns(NamedTuple):
    """Blocks of profiles that are visible to queries."""

    ulids: Sequence[str]
    min_time_ns: I64
    max_time_ns: I64  #: inclusive
    is_compacted: NDArray[np.bool_]
    has_pending_deletion: NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class SumView:
    """The sums of some days that were exact at one time."""

    manifests: Mapping[int, Manifest]
    blocks: BlockColumns
    hours: range
    dropped_sets: Sequence[frozenset[str]]  #: the distinct sets of labels that were summed over
    #: int64[2, hours]: for the plain sums and the integrals of each hour, an index into ``dropped_sets``, or -1
    dropped: I64
    step_blocks: Mapping[int, Mapping[str, int]]  #: of the hours that have any

    @classmethod
    def of(
        cls, manifests: Mapping[int, Manifest], blocks: BlockColumns, local_parts: Collection[tuple[int, int]]
    ) -> SumView:
        """Check the hours from the first to the last day of ``manifests``. An hour without profiles is exact.

        ``local_parts`` has the first and last timestamp of each head and block that an ingester has yet to hand over.
        """
        hours = range(min(manifests) * HOURS_PER_DAY, (max(manifests) + 1) * HOURS_PER_DAY)
        summed = [hour for manifest in manifests.values() for hour in manifest.hours]
        numbers: dict[frozenset[str] | None, int] = {None: _INEXACT, frozenset(): 0}
        cells = (
            np.array([hour.key.is_integral for hour in summed], np.int64),
            np.array([hour.key.hour for hour in summed], np.int64) - hours.start,
        )
        dropped, checksums = np.zeros((2, len(hours)), np.int64), np.zeros((2, len(hours)), np.uint64)
        dropped[cells] = [numbers.setdefault(hour.dropped, len(numbers) - 1) for hour in summed]
        checksums[cells] = np.array([hour.checksum for hour in summed], np.uint64)
        is_exact = (checksums == _checksums(blocks, hours)) & _is_settled(blocks, local_parts, hours)
        return cls(
            manifests,
            blocks,
            hours,
            [names for names in numbers if names is not None],
            np.where(is_exact, dropped, _INEXACT),
            {hour.key.hour: hour.step_blocks for hour in summed if hour.step_blocks},
        )

    def exact_hours(self, labels: Collection[str], with_integrals: bool) -> I64:
        """Return the ascending hours whose sums are up to date, and have retained ``labels``."""
        is_usable = np.array([*(names.isdisjoint(labels) for names in self.dropped_sets), False])
        has_sums, has_integrals = is_usable[self.dropped]
        return self.hours.start + np.flatnonzero(has_sums & has_integrals if with_integrals else has_sums)

    def cuts_block(self, time_ns: int) -> bool:
        """Return whether a block has profiles on both sides of a range's boundary."""
        return bool(((self.blocks.min_time_ns < time_ns) & (time_ns <= self.blocks.max_time_ns)).any())


def _checksums(blocks: BlockColumns, hours: range) -> U64:
    """Return :meth:`HourIndex.checksum` for the plain sums and the integrals of each hour. Sums wrap around."""
    first_hour, count = hours.start - HOURS_BACK, HOURS_BACK + len(hours) + HOURS_AHEAD
    own = np.fromiter(map(block_checksum, blocks.ulids), np.uint64, len(blocks.ulids)) * blocks.is_compacted
    changes = np.zeros(count + 1, np.uint64)
    np.add.at(changes, np.clip(blocks.min_time_ns // NS_PER_HOUR - first_hour, 0, count), own)
    np.subtract.at(changes, np.clip(blocks.max_time_ns // NS_PER_HOUR + 1 - first_hour, 0, count), own)
    by_hour = np.cumsum(changes[:count])
    windows = np.lib.stride_tricks.sliding_window_view(by_hour, HOURS_BACK + 1 + HOURS_AHEAD)
    return np.stack((windows[:, HOURS_BACK], windows.sum(axis=1)))


def _is_settled(blocks: BlockColumns, local_parts: Collection[tuple[int, int]], hours: range) -> NDArray[np.bool_]:
    """Return :meth:`HourIndex.is_settled` for the plain sums and the integrals of each hour."""
    is_unsettled = blocks.has_pending_deletion | ~blocks.is_compacted
    stored = np.stack((blocks.min_time_ns, blocks.max_time_ns), axis=1)[is_unsettled]
    first, last = np.concatenate((stored, np.array([*local_parts], np.int64).reshape(-1, 2))).T // NS_PER_HOUR
    unsettled = Coverage.of(first[first <= last], last[first <= last] + 1)  # in hours; an empty head has none
    hour = np.arange(hours.start, hours.stop)
    overlaps = unsettled.lengths_ns(hour, hour + 1), unsettled.lengths_ns(hour - HOURS_BACK, hour + 1 + HOURS_AHEAD)
    is_settled: NDArray[np.bool_] = np.stack(overlaps) == 0
    return is_settled
