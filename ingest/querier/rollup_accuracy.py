"""Detects when a result is inexact because it uses roll-ups whose blocks have been deleted by retention.

While a block exists, queries can deduplicate and filter its rows. After the block is deleted, only the sums in its
roll-up remain, which has two consequences. Replicas that were uploaded too late for compaction can no longer be
deduplicated. Also, a deleted profile can be removed only by omitting its whole hour.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cache

from ingest.profiles.stacks.columns import Labels
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_HOUR

#: The labels that a sum is grouped by, and the start of its hour in Unix nanoseconds.
HourKey = tuple[Labels, int]


@dataclass(frozen=True, slots=True)
class RollupExtent:
    """A roll-up in the range of a query, with the timestamps of its oldest and newest profile in Unix nanoseconds."""

    block: str
    first_ns: int
    last_ns: int
    is_expired: bool  #: retention has deleted its block
    deletions: Sequence[Deletion] = ()  #: deletions that its sums do not reflect


def is_approximate(
    rollups: Sequence[RollupExtent], uploads: Sequence[tuple[int, int]], hours_of: Callable[[str], Collection[HourKey]]
) -> bool:
    """Return whether the result may count profiles twice, or may omit hours that contain deleted profiles.

    ``uploads`` has the inclusive time ranges of the matching rows that are not compacted yet. ``hours_of`` takes a
    block id and returns the matching (labels, hour) pairs in that block's roll-up. It is called only if the roll-up
    overlaps a range in ``uploads``, a deletion or another roll-up.
    """
    hours = cache(hours_of)
    expired = (rollup for rollup in rollups if rollup.is_expired)
    for rollup in expired:
        late = [(first, last) for first, last in uploads if first <= rollup.last_ns and last >= rollup.first_ns]
        if not (late or rollup.deletions):
            continue
        for labels, start_ns in hours(rollup.block):
            last_ns = start_ns + NS_PER_HOUR - 1
            if any(first <= last_ns and last >= start_ns for first, last in late):
                return True
            if any(deletion.may_affect(labels, start_ns, last_ns) for deletion in rollup.deletions):
                return True
    # Blocks that compaction split by service or by retention rule overlap in time, but have different sums.
    return any(
        not set(hours(rollup.block)).isdisjoint(hours(other.block))
        for rollup, other in _overlapping(rollups)
        if rollup.is_expired or other.is_expired
    )


def _overlapping(rollups: Sequence[RollupExtent]) -> Iterator[tuple[RollupExtent, RollupExtent]]:
    unfinished: list[RollupExtent] = []
    for rollup in sorted(rollups, key=lambda rollup: rollup.first_ns):
        unfinished = [earlier for earlier in unfinished if earlier.last_ns >= rollup.first_ns]
        yield from ((earlier, rollup) for earlier in unfinished)
        unfinished.append(rollup)
