"""Finds the blocks of a tenant that are too old, and their next state on the way out of the bucket. Pure: times are
parameters.

::

            older than the period        after the delay             its objects are gone          after the delay
    ┌──────┐ ──── MARK ────► ┌────────┐ ─── DELETE ───► ┌──────────┐ ─── FINISH ──► ┌──────┐ ─── FORGET ──► no row
    │ KEPT │                 │ MARKED │                 │ DELETING │                │ GONE │
    └──────┘ ◄── UNMARK ──── └────────┘                 └──────────┘                └──────┘
     ▲    │ younger than the period                      ▲  ▲    DELETE again
     │    └── REPLACE ─────► ┌────────────┐ ── DELETE ───┘  │
     │       by compaction   │ SUPERSEDED │ after a grace   │
     │                       └────────────┘                 │
     └─────── PUBLISH ────── ┌─────────┐ ───── DELETE ──────┘
             by compaction   │ PENDING │ nobody published it
                             └─────────┘

Format of the mark, version 2: two columns of the block's row in the catalogue. ``state`` is one of the words below, at
most 16 bytes of ASCII; version 1 had no PENDING and no SUPERSEDED. ``state_since_ms`` is a signed number of 8 bytes:
when it became so, in Unix milliseconds by the clock of the database; 0 for a block that was always kept. Readers see
blocks that are KEPT and no others. Whatever deletes blocks takes this way.

What each state is for:

* MARKED hides a block while queries that know of it end, and is the time in which a mistake is undone.
* DELETING is written before the first object goes. What has begun is finished, whatever the period is by then: half a
  block is none.
* GONE remembers that the block is not to come back. An ingester that uploads it once more, out of a log that was away,
  meets this row and makes nothing visible; its objects are deleted again before the row goes.
* SUPERSEDED is a block whose profiles are all in the blocks that compaction made of it. Queries that know of it still
  read it; no period brings it back.
* PENDING is a block that compaction is uploading. The row is there before the first object, so that an upload which
  never ends is found and deleted, and a rebuild of the catalogue does not show it beside what it was made of.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from ingest.profiles.retention_rules import Periods


class BlockState(StrEnum):
    """State of a block on its way out of the bucket. The words are kept in the catalogue."""

    KEPT = "kept"
    MARKED = "marked"
    DELETING = "deleting"
    GONE = "gone"
    SUPERSEDED = "superseded"
    PENDING = "pending"


class RetentionAction(StrEnum):
    """Moves of a block from one state to the next."""

    MARK = "mark"
    UNMARK = "unmark"
    DELETE = "delete"
    FINISH = "finish"
    FORGET = "forget"
    REPLACE = "replace"
    PUBLISH = "publish"


#: (state, action) -> the state afterwards; None is no row any more. Every other pair is a defect.
ALLOWED: Mapping[tuple[BlockState, RetentionAction], BlockState | None] = {
    (BlockState.KEPT, RetentionAction.MARK): BlockState.MARKED,
    (BlockState.MARKED, RetentionAction.UNMARK): BlockState.KEPT,
    (BlockState.MARKED, RetentionAction.DELETE): BlockState.DELETING,
    (BlockState.DELETING, RetentionAction.DELETE): BlockState.DELETING,
    (BlockState.DELETING, RetentionAction.FINISH): BlockState.GONE,
    (BlockState.GONE, RetentionAction.FINISH): BlockState.GONE,  # objects that came back were deleted again
    (BlockState.GONE, RetentionAction.FORGET): None,
    (BlockState.KEPT, RetentionAction.REPLACE): BlockState.SUPERSEDED,
    (BlockState.SUPERSEDED, RetentionAction.DELETE): BlockState.DELETING,
    (BlockState.PENDING, RetentionAction.PUBLISH): BlockState.KEPT,
    (BlockState.PENDING, RetentionAction.DELETE): BlockState.DELETING,
}

#: Longer than compaction takes to upload what one job made. Shorter than the usual delay of deletions, so that the
#: workers of earlier versions, who look at what waited for that long, never meet a state they do not know.
UPLOAD_NS = 6 * 3600 * 10**9


@dataclass(frozen=True, slots=True)
class CatalogueBlock:
    """Row of one block in the catalogue. Times are Unix nanoseconds."""

    ulid: str
    tenant: str
    prefix: str  #: folder of its tenant in the bucket
    min_time_ns: int
    max_time_ns: int  #: of its newest profile
    size_bytes: int
    state: BlockState = BlockState.KEPT
    since_ns: int = 0  #: when the state became so
    is_superseded: bool = False  #: compacted blocks hold its profiles, or it is one that was never published
    level: int = 1  #: 1 for a block of an ingester
    retention_rule: str = ""  #: selector of the rule for all its profiles; empty without one


@dataclass(frozen=True, slots=True)
class StateDelays:
    """Times that blocks stay in a state before the next step."""

    delay_ns: int  #: from a mark to the deletion: the time in which a wrong period can be taken back
    grace_ns: int  #: from the replacement to the deletion: longer than any query that knows of the block
    held_ns: int  #: how long an ingester may have a copy of its own, which the row keeps from coming back

    def of(self, state: BlockState) -> int:
        """Return the time that a block stays in ``state``."""
        match state:
            case BlockState.KEPT | BlockState.DELETING:
                return 0
            case BlockState.MARKED:
                return self.delay_ns
            case BlockState.GONE:
                return max(self.delay_ns, self.held_ns)
            case BlockState.SUPERSEDED:
                return self.grace_ns
            case BlockState.PENDING:
                return UPLOAD_NS


@dataclass(frozen=True, slots=True)
class RetentionStep:
    """One move of one block."""

    action: RetentionAction
    block: CatalogueBlock


def step(state: BlockState, action: RetentionAction) -> BlockState | None:
    """Return the state after ``action``. Raises ValueError for a move that is not allowed."""
    if (state, action) not in ALLOWED:
        raise ValueError(f"{action.value} is not allowed for a block that is {state.value}")
    return ALLOWED[(state, action)]


def cutoff_ns(period_ns: int, now_ns: int) -> int | None:
    """Return the time before which the newest profile of a block has to lie for it to go; None keeps all for ever."""
    return now_ns - period_ns if period_ns > 0 else None


def plan_retention(
    blocks: Iterable[CatalogueBlock], periods: Periods, now_ns: int, waits: StateDelays
) -> list[RetentionStep]:
    """Return the steps that are due, in the order of ``blocks``: at most one a block.

    A clock that went back delays what is due, it never hastens it.
    """
    planned = ((_due(block, periods, now_ns, waits), block) for block in blocks)
    return [RetentionStep(action, block) for action, block in planned if action is not None]


def _due(block: CatalogueBlock, periods: Periods, now_ns: int, waits: StateDelays) -> RetentionAction | None:
    cutoff = cutoff_ns(periods.of(block.level, block.retention_rule), now_ns)
    is_old = cutoff is not None and block.max_time_ns < cutoff
    has_waited = now_ns - block.since_ns >= waits.of(block.state)
    match block.state:
        case BlockState.KEPT:
            return RetentionAction.MARK if is_old else None
        case BlockState.MARKED if not is_old:
            return RetentionAction.UNMARK
        case BlockState.MARKED | BlockState.SUPERSEDED | BlockState.PENDING:
            return RetentionAction.DELETE if has_waited else None
        case BlockState.DELETING:
            return RetentionAction.DELETE
        case BlockState.GONE:
            return RetentionAction.FORGET if has_waited else None
