"""Records which deletions a block or roll-up reflects, without relying on a clock.

Each deletion has a *position*, and each row has a *watermark* in its column ``deletions_ms``. The invariant is:

    A row's watermark is below the position of every overlapping deletion that the row does not reflect.

Compaction derives the watermark from the deletions that it has applied, and a new deletion lowers the watermarks that
would cover it. Both hold one lock until they commit. Positions may therefore be in any order. They are derived from the
creation time only so that rows whose watermark is a time remain valid.

The functions that use the database raise django.db.DatabaseError.
"""

from collections.abc import Collection, Sequence
from typing import Final

import numpy as np
from django.db import transaction
from numpy.typing import NDArray

from ingest.models import BlockRecord, InstallationRecord, MetricBlockRecord, ProfileDeletion, RollupRecord
from ingest.profiles.stacks.columns import I64
from ingest.storage.parts.deletions import Deletion

#: A watermark that is a time allows this long between reading the clock and committing a deletion.
_POSITION_OFFSET: Final = 60_000

PositionedDeletions = Sequence[tuple[int, Deletion]]


def position_of(created_ms: int) -> int:
    return created_ms + _POSITION_OFFSET


def lock_watermarks() -> None:
    """Take the lock until the end of the transaction. SQLite needs none, because it has one writer at a time."""
    InstallationRecord.objects.select_for_update().first()


def insert_deletion(row: ProfileDeletion) -> None:
    """Save a deletion, which no block or roll-up reflects yet."""
    position = position_of(row.created_ms)
    with transaction.atomic():
        lock_watermarks()
        row.save()
        for records in (BlockRecord, MetricBlockRecord, RollupRecord):
            overlapping = records.objects.filter(
                tenant=row.tenant, max_time_ns__gte=row.start_ns, min_time_ns__lt=row.end_ns
            )
            overlapping.filter(deletions_ms__gte=position).update(deletions_ms=position - 1)


def watermark_of(overlapping: PositionedDeletions, applied: Collection[Deletion]) -> int:
    """Return the watermark of a block, given the deletions that overlap it now and those that it reflects."""
    if pending := [position for position, deletion in overlapping if deletion not in applied]:
        return min(pending) - 1
    return max((position for position, _ in overlapping), default=0)


def unapplied_deletions(
    deletions: PositionedDeletions, watermark: int, first_ns: int, last_ns: int
) -> tuple[Deletion, ...]:
    """Return the deletions that overlap a row's time range, and that the row may not reflect."""
    later = (deletion for position, deletion in deletions if position > watermark)
    return tuple(deletion for deletion in later if deletion.overlaps(first_ns, last_ns))


def has_unapplied(deletions: PositionedDeletions, watermark: I64, first_ns: I64, last_ns: I64) -> NDArray[np.bool_]:
    """Return a mask of the rows for which :func:`unapplied_deletions` is not empty."""
    mask = np.zeros(len(watermark), np.bool_)
    for position, deletion in deletions:
        mask |= (position > watermark) & (first_ns < deletion.end_ns) & (last_ns >= deletion.start_ns)
    return mask
