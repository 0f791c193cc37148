"""Wall samples by time slot, in which the threads and processes of a run can be compared."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import LabelPairs

SLOT_NS = 200_000_000
#: All processes have reported a slot after this many further ones, unless their uploads are very rare.
OPEN_SLOTS = 600


class Strand(StrEnum):
    """What a wall sample was taken of."""

    MAIN_THREAD = "main thread"
    THREAD = "thread"
    TASK = "task"  #: also a greenlet


class Activity(StrEnum):
    """What a strand was doing."""

    RUNS = "runs"  #: or would, if it had a core and the GIL
    WAITS_FOR_LOCK = "waits for a lock"  #: also for a queue or another thread
    WAITS = "waits"


class SlotLabels(NamedTuple):
    """The labels of a sample of ``schemas.TIMELINE``."""

    slot: int
    strand: Strand
    activity: Activity


@lru_cache(maxsize=256)
def label_pairs(slot: int, strand: Strand, activity: Activity) -> LabelPairs:
    """Return :class:`SlotLabels` as the labels of a sample."""
    return ("slot", str(slot)), ("strand", strand), ("activity", activity)


@lru_cache(maxsize=256)
def slot_labels(pairs: LabelPairs) -> SlotLabels:
    """The inverse of :func:`label_pairs`."""
    (_, slot), (_, strand), (_, activity) = pairs
    return SlotLabels(int(slot), Strand(strand), Activity(activity))


def slots_before(end_ns: int, wall_ns: int) -> Iterator[tuple[int, int]]:
    """Divide the time that ends at the monotonic ``end_ns`` among slots. Yield each slot's number and its part."""
    start_ns = end_ns - min(wall_ns, OPEN_SLOTS * SLOT_NS)
    for slot in range(start_ns // SLOT_NS, end_ns // SLOT_NS + 1):
        yield slot, min(end_ns, (slot + 1) * SLOT_NS) - max(start_ns, slot * SLOT_NS)
