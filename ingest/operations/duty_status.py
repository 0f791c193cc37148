"""The one rule by which all duties are judged.

A duty is overdue if work has been waiting for longer than its deadline without a success. The reason does not matter,
so this also notices work that hangs or never starts, which no count of failures would.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from ingest.config import IngestConfig
from ingest.operations.duties import JOBS, Duty, deadline_seconds, tick_patience_seconds


class DutyState(StrEnum):
    OK = "ok"  #: it has succeeded within its deadline
    IDLE = "idle"  #: it has no work
    UNKNOWN = "unknown"  #: there is no record, and its deadline has not passed yet
    OVERDUE = "overdue"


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
    #: Since when the workers have had each duty. It is later than the start after an upgrade or a change of settings.
    assignments: Mapping[Duty, float] = field(default_factory=dict)
    last_tick: float | None = None
    #: When ticks last began after a gap or a loss of the records. No deadline runs from earlier than this.
    ticking_since: float | None = None


def worker_duties(records: WorkerRecords, config: IngestConfig, are_ticks_down: bool) -> tuple[DutyStatus, ...]:
    """Return the status of the workers' duties. They are periodic, so work is always waiting.

    Without a recent tick on record, nothing is known unless ``are_ticks_down``.
    """
    has_recent_tick = records.last_tick is not None and records.last_tick <= tick_patience_seconds(config)
    watched_seconds = records.ticking_since if has_recent_tick or are_ticks_down else None

    def waiting_seconds(duty: Duty) -> float | None:
        ages = [times[duty] for times in (records.successes, records.assignments) if duty in times]
        if duty not in records.assignments and not JOBS[duty].is_enabled(config):
            return 0.0
        if watched_seconds is None or not ages:  # the preceding release may not have this duty
            return None
        return min(watched_seconds, max(min(ages), records.stalls.get(duty, 0.0)))

    return tuple(
        DutyStatus(duty, deadline_seconds(duty, config), records.successes.get(duty), waiting_seconds(duty))
        for duty in JOBS
    )
