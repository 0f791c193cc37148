"""Finds a tenant's expired blocks and their next lifecycle state. Pure functions: the current time is a parameter.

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
             by compaction   │ PENDING │ if never published
                             └─────────┘

The state is stored in two columns of the block's catalogue row (format version 2). ``state`` is one of the values
below, at most 16 bytes of ASCII; version 1 had no PENDING and no SUPERSEDED. ``state_since_ms`` is a signed 8-byte
integer: the time of the last transition in Unix milliseconds by the database's clock, or 0 for a block that has always
been KEPT. Queries see only KEPT blocks. All code that deletes blocks goes through these states.

* MARKED hides a block while running queries finish, and leaves time to correct a wrong retention period.
* DELETING is written before the first object is deleted. A deletion is always completed, even if the period has changed
  since, because a partial block is unusable.
* GONE is a tombstone. If an ingester uploads the block again after replaying an old WAL, this row prevents it from
  becoming visible, and its objects are deleted again before the row is removed.
* SUPERSEDED means that compacted blocks contain all of the block's profiles. Running queries may still read it, and no
  retention period restores it.
* PENDING is a block that compaction is uploading. The row is written before the first object, so that an abandoned
  upload is found and deleted, and a catalogue rebuild does not list it beside its sources.

A bucket's lifecycle rules cannot see profile timestamps, and a separate command could have other defaults than the
workers.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from ingest.profiles.retention_rules import Periods


class BlockState(StrEnum):
    """Lifecycle state of a block. The values are stored in the catalogue."""

    KEPT = "kept"
    MARKED = "marked"
    DELETING = "deleting"
    GONE = "gone"
    SUPERSEDED = "superseded"
    PENDING = "pending"


class RetentionAction(StrEnum):
    """Transitions between block states."""

    MARK = "mark"
    UNMARK = "unmark"
    DELETE = "delete"
    FINISH = "finish"
    FORGET = "forget"
    REPLACE = "replace"
    PUBLISH = "publish"


#: (state, action) -> next state, or None if the row is removed. Any other pair is a bug.
ALLOWED: Mapping[tuple[BlockState, RetentionAction], BlockState | None] = {
    (BlockState.KEPT, RetentionAction.MARK): BlockState.MARKED,
    (BlockState.MARKED, RetentionAction.UNMARK): BlockState.KEPT,
    (BlockState.MARKED, RetentionAction.DELETE): BlockState.DELETING,
    (BlockState.DELETING, RetentionAction.DELETE): BlockState.DELETING,
    (BlockState.DELETING, RetentionAction.FINISH): BlockState.GONE,
    (BlockState.GONE, RetentionAction.FINISH): BlockState.GONE,  # re-uploaded objects were deleted again
    (BlockState.GONE, RetentionAction.FORGET): None,
    (BlockState.KEPT, RetentionAction.REPLACE): BlockState.SUPERSEDED,
    (BlockState.SUPERSEDED, RetentionAction.DELETE): BlockState.DELETING,
    (BlockState.PENDING, RetentionAction.PUBLISH): BlockState.KEPT,
    (BlockState.PENDING, RetentionAction.DELETE): BlockState.DELETING,
}

#: Time allowed for uploading a compaction job's output. It is longer than any real upload.
UPLOAD_NS = 6 * 3600 * 10**9


@dataclass(frozen=True, slots=True)
class CatalogueBlock:
    """A block's row in the catalogue. Times are Unix nanoseconds."""

    ulid: str
    tenant: str
    prefix: str  #: the tenant's folder in the bucket
    min_time_ns: int
    max_time_ns: int  #: timestamp of the newest profile
    size_bytes: int
    state: BlockState = BlockState.KEPT
    since_ns: int = 0  #: when the block entered this state
    is_superseded: bool = False  #: replaced by compacted blocks, or a compaction output that was never published
    level: int = 1  #: 1 for a block written by an ingester
    retention_rule: str = ""  #: selector of the rule that applies to all its profiles, or empty
    is_needed: bool = False  #: a roll-up whose block is visible, and which therefore does not expire


@dataclass(frozen=True, slots=True)
class StateDelays:
    """How long a block stays in each state before its next transition."""

    delay_ns: int  #: from marking to deletion; a wrong retention period can be corrected during this time
    grace_ns: int  #: from replacement to deletion; longer than any query that may still read the block
    held_ns: int  #: how long an ingester may have a local copy; the GONE row stops that copy from reappearing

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
    """One transition of one block."""

    action: RetentionAction
    block: CatalogueBlock


def step(state: BlockState, action: RetentionAction) -> BlockState | None:
    """Return the state after ``action``. Raises ValueError if the transition is not allowed."""
    if (state, action) not in ALLOWED:
        raise ValueError(f"{action.value} is not allowed for a block that is {state.value}")
    return ALLOWED[(state, action)]


def cutoff_ns(period_ns: int, now_ns: int) -> int | None:
    """Return the time before which data has expired, or None for unlimited retention.

    A block expires when its newest profile is older than this time.
    """
    return now_ns - period_ns if period_ns > 0 else None


def plan_retention(
    blocks: Iterable[CatalogueBlock],
    periods: Periods,
    now_ns: int,
    waits: StateDelays,
    since_step_ns: int | None = None,
) -> list[RetentionStep]:
    """Return the steps that are due, at most one per block, in the order of ``blocks``.

    If the clock was stepped ``since_step_ns`` ago, every delay began again at that time.
    """
    planned = ((_due(block, periods, now_ns, waits, since_step_ns), block) for block in blocks)
    return [RetentionStep(action, block) for action, block in planned if action is not None]


def _due(
    block: CatalogueBlock, periods: Periods, now_ns: int, waits: StateDelays, since_step_ns: int | None
) -> RetentionAction | None:
    cutoff = cutoff_ns(periods.of(block.level, block.retention_rule), now_ns)
    is_old = cutoff is not None and block.max_time_ns < cutoff and not block.is_needed
    waited_ns = now_ns - block.since_ns
    has_waited = (waited_ns if since_step_ns is None else min(waited_ns, since_step_ns)) >= waits.of(block.state)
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
