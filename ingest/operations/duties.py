"""The work that a server must keep doing, and the one rule by which all of it is judged.

A duty is overdue if work has been waiting for longer than its deadline without a success. The reason does not matter,
so this also notices work that hangs or never starts, which no count of failures would.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, Protocol, assert_never

#: The default deadline of a push.
WRITE_DEADLINE_SECONDS: Final = 5.0


class Duty(StrEnum):
    WRITES = "writes"
    UPLOADS = "uploads"
    BLOCK_READS = "block-reads"
    RULES = "rules"
    CHECKS = "checks"
    NOTIFICATIONS = "notifications"
    COMPACTION = "compaction"
    RETENTION = "retention"
    AUDIT = "audit"


#: Each ingester has these. The workers share the others.
INGESTER_DUTIES: Final = (Duty.WRITES, Duty.UPLOADS)
WORKER_DUTIES: Final = tuple(duty for duty in Duty if duty not in INGESTER_DUTIES)


class DutyState(StrEnum):
    OK = "ok"  #: it has succeeded within its deadline
    IDLE = "idle"  #: it has no work
    UNKNOWN = "unknown"  #: there is no record, and its deadline has not passed yet
    OVERDUE = "overdue"


class Schedule(Protocol):
    """The settings that determine the deadlines."""

    @property
    def tick_seconds(self) -> float: ...
    @property
    def upload_interval_seconds(self) -> float: ...
    @property
    def leave_timeout_seconds(self) -> float: ...
    @property
    def query_deadline_seconds(self) -> float: ...
    @property
    def retention_interval_seconds(self) -> float: ...
    @property
    def compaction_interval_seconds(self) -> float: ...
    @property
    def compaction_enabled(self) -> bool: ...


@dataclass(frozen=True, slots=True)
class DutyStatus:
    """What is known about one duty."""

    duty: Duty
    deadline_seconds: float
    success_age_seconds: float | None  #: None if no success is on record
    waiting_seconds: float | None  #: for how long work has been waiting without a success; None if that is unknown
    ingester: str = ""

    @property
    def state(self) -> DutyState:
        if self.waiting_seconds is None:
            return DutyState.UNKNOWN
        if self.waiting_seconds > self.deadline_seconds:
            return DutyState.OVERDUE
        if self.success_age_seconds is not None and self.success_age_seconds <= self.deadline_seconds:
            return DutyState.OK
        return DutyState.UNKNOWN if self.waiting_seconds else DutyState.IDLE

    @property
    def is_overdue(self) -> bool:
        return self.state is DutyState.OVERDUE


@dataclass(frozen=True, slots=True)
class WorkerRecords:
    """What the workers have recorded, in seconds before now. Records that are missing or in the future are left out."""

    successes: Mapping[Duty, float] = field(default_factory=dict)
    #: For how long one worker's own work has been waiting. The successes of other workers do not end that.
    stalls: Mapping[Duty, float] = field(default_factory=dict)
    last_tick: float | None = None
    #: When ticks last began after a gap or a loss of the records. No deadline runs from earlier than this.
    ticking_since: float | None = None


def tick_patience_seconds(schedule: Schedule) -> float:
    """Return the time without a tick after which the scheduler or the workers count as down."""
    return 3 * schedule.tick_seconds + 15.0


def deadline_seconds(duty: Duty, schedule: Schedule) -> float:
    """Return a duty's deadline: a few of its intervals, and the time of one slow run."""
    match duty:
        case Duty.WRITES:
            return WRITE_DEADLINE_SECONDS
        case Duty.UPLOADS:
            return 2 * schedule.upload_interval_seconds + schedule.leave_timeout_seconds + 60
        case Duty.BLOCK_READS:
            return tick_patience_seconds(schedule) + schedule.query_deadline_seconds
        case Duty.RULES | Duty.NOTIFICATIONS:
            return 4 * schedule.tick_seconds + 240
        case Duty.CHECKS:  # an overload leaves them one run in 12 ticks
            return 20 * schedule.tick_seconds + 120
        case Duty.COMPACTION:  # an overload leaves it one run in three
            return 6 * schedule.compaction_interval_seconds + 1800
        case Duty.RETENTION | Duty.AUDIT:
            return 3 * schedule.retention_interval_seconds + 120
        case _:
            assert_never(duty)


def worker_duties(records: WorkerRecords, schedule: Schedule, are_ticks_down: bool) -> tuple[DutyStatus, ...]:
    """Return the status of the workers' duties. They are periodic, so work is always waiting.

    Without a recent tick on record, nothing is known unless ``are_ticks_down``: older workers record none.
    """
    has_recent_tick = records.last_tick is not None and records.last_tick <= tick_patience_seconds(schedule)
    watched_seconds = records.ticking_since if has_recent_tick or are_ticks_down else None

    def waiting_seconds(duty: Duty) -> float | None:
        if duty is Duty.COMPACTION and not schedule.compaction_enabled:
            return 0.0
        if watched_seconds is None:
            return None
        return max(min(records.successes.get(duty, watched_seconds), watched_seconds), records.stalls.get(duty, 0.0))

    return tuple(
        DutyStatus(duty, deadline_seconds(duty, schedule), records.successes.get(duty), waiting_seconds(duty))
        for duty in WORKER_DUTIES
    )
