"""Reads the counts of calls, attempts and sent tasks. Health checks are not work, and are left out."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.calls.kinds import CallKind, CallKinds
from ingest.insights.calls.step_table import StepTable
from ingest.insights.calls.steps import of_types
from ingest.insights.findings.minute_cache import MinuteQuery, MinuteReader
from ingest.insights.findings.shortfalls.thresholds import NEAR_MINUTES
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.calls import HANDLER_LABELS, LABEL_QUEUE, LABEL_TASK, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.outcomes import (
    TASK_REVOKED,
    TASK_UNKNOWN,
    Attempt,
    Server,
    StatusClass,
    delay_minutes,
    held_minutes,
    parse_attempt,
    parse_call_outcome,
    parse_sent_task,
    parse_task_event,
)
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import (
    CALL_OUTCOMES,
    CALLS,
    DESTINATION_OUTCOMES,
    TASK_EVENTS,
    TASKS_DELAYED,
    TASKS_SENT,
)
from phlareweb.common.profiles.process_state import (
    HEARTBEATS,
    LABEL_WORKER_POOL,
    STOPPED,
    WEB_POOL,
    WORKER_BUSY,
    WORKER_CAPACITY,
)
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE

#: What a rate needs. Profiles without statuses have these too.
RATE_TYPES: Final = (CALLS, HEARTBEATS)
_WORK_TYPES: Final = (*RATE_TYPES, CALL_OUTCOMES, DESTINATION_OUTCOMES, TASKS_SENT, TASKS_DELAYED, TASK_EVENTS)
_WORKER_TYPES: Final = (WORKER_BUSY, WORKER_CAPACITY)
ALL_TYPES: Final = (*_WORK_TYPES, *_WORKER_TYPES)
_TYPE_OF_ID: Final = {kind.id: kind for kind in ALL_TYPES}


@dataclass(slots=True)
class ServiceCounts:
    """What one service has reported. Each array has one value per step."""

    calls: dict[Handler, F64] = field(default_factory=dict)  #: without runs of scripts
    runs: dict[Handler, F64] = field(default_factory=dict)
    statuses: dict[Handler, dict[str, F64]] = field(default_factory=dict)  #: of the calls that did not fail
    #: A late failure is subtracted from the status ``ok``, which can therefore be negative.
    attempts: dict[Server, dict[str, F64]] = field(default_factory=dict)
    #: The attempts of each handler, by status.
    callers: dict[Server, dict[Handler, dict[str, F64]]] = field(default_factory=dict)
    sent: dict[tuple[str, str], F64] = field(default_factory=dict)  #: by queue and task, when they became due
    #: The delayed tasks that count as sent only once a worker has released them, when they became due.
    held: dict[tuple[str, str], F64] = field(default_factory=dict)
    revoked: dict[tuple[str, str], F64] = field(default_factory=dict)  #: or expired, when its workers discarded them
    unknown: dict[tuple[str, str], F64] = field(default_factory=dict)  #: discarded, because its workers lack the task
    consumed: dict[tuple[str, str], F64] = field(default_factory=dict)  #: by queue and task
    heartbeats: dict[str, F64] = field(default_factory=dict)  #: of running programs, by release
    stops: dict[str, F64] = field(default_factory=dict)  #: by release
    task_time: dict[ProfileType, F64] = field(default_factory=dict)  #: the busy time and the capacity of task workers

    def add_attempts(self, attempt: Attempt, handler: Handler | None, row: F64) -> None:
        """Add the attempts that have one server and status."""
        statuses = self.attempts.setdefault(attempt.server, {})
        _add(statuses, attempt.status, row)
        if attempt.is_late:
            _add(statuses, "ok", -row)
        if handler:
            _add(self.callers.setdefault(attempt.server, {}).setdefault(handler, {}), attempt.status, row)


@dataclass(frozen=True)
class WorkCounts:
    """The counts of all services in consecutive steps. The last step may be incomplete."""

    start_ms: int
    end_ms: int  #: exclusive
    step_ms: int
    release_label: str = ""
    services: defaultdict[str, ServiceCounts] = field(default_factory=lambda: defaultdict(ServiceCounts))
    _requests: dict[str, F64] = field(default_factory=dict, init=False)

    @cached_property
    def lengths(self) -> F64:
        """The length of each step, in steps."""
        return np.minimum(1.0, (self.end_ms - np.arange(self.start_ms, self.end_ms, self.step_ms)) / self.step_ms)

    def total(self, rows: Iterable[F64]) -> F64:
        """Return the sum of some rows, of which there may be none."""
        return sum(rows, np.zeros(len(self.lengths)))

    def heartbeats(self, service: str) -> F64:
        """Return a service's heartbeats. In a step without any, the service did not run or its uploads were lost."""
        return self.total(self.services[service].heartbeats.values())

    def requests(self, service: str) -> F64:
        """Return the calls of all of a service's routes. Nothing may be added afterwards."""
        if service not in self._requests:
            calls = self.services[service].calls.items()
            routed = (row for handler, row in calls if handler.label != LABEL_TASK and not handler.is_mixture)
            self._requests[service] = self.total(routed)
        return self._requests[service]

    def is_running(self, service: str) -> bool:
        """Return whether a service has sent heartbeats lately. It may upload only once per minute."""
        return bool(self.heartbeats(service)[-3:].any())

    def utilization(self, service: str) -> float | None:
        """Return the fraction of the last minutes that a service's workers spent in tasks, or None if it is unknown."""
        times = {kind: float(row[-3:].sum()) for kind, row in self.services[service].task_time.items()}
        return times.get(WORKER_BUSY, 0.0) / times[WORKER_CAPACITY] if times.get(WORKER_CAPACITY) else None

    def was_deployed(self, service: ServiceCounts, step: int) -> bool:
        """Return whether one of a service's programs was stopped, or its release changed, near a minute."""
        near = slice(max(0, step - NEAR_MINUTES), step + NEAR_MINUTES)
        releases = sum(bool(row[near].any()) for row in service.heartbeats.values())
        return releases > 1 or any(row[near].any() for row in service.stops.values())

    def release_at(self, service: str, step: int) -> str:
        """Return the release that followed another in the three minutes up to a step, or an empty string."""
        firsts = {name: int(np.argmax(row > 0)) for name, row in self.services[service].heartbeats.items()}
        return next((name for name, at in firsts.items() if step - 2 <= at <= step and at > min(firsts.values())), "")

    def step_at(self, time_ms: int) -> int:
        """Return the step of a time, or 0 if that is before the first."""
        return max(0, (time_ms - self.start_ms) // self.step_ms)

    def add(self, kind: ProfileType, labels: Mapping[str, str], leaf: str, row: F64) -> None:
        """Add the totals of one series and leaf frame."""
        own, handler = self.services[labels.get(LABEL_SERVICE_NAME, "")], handler_of(labels)
        if kind is CALLS and handler:
            _add(own.runs if labels.get("call_kind") == CallKind.RUN else own.calls, handler, row)
            if queue := labels.get(LABEL_QUEUE):
                _add(own.consumed, (queue, handler.name), row)
        elif kind is CALL_OUTCOMES and handler and leaf:
            if (outcome := parse_call_outcome(leaf)).status_class is not StatusClass.FAILED:
                _add(own.statuses.setdefault(handler, {}), outcome.status, row)
        elif kind is DESTINATION_OUTCOMES and (attempt := parse_attempt(leaf)):
            own.add_attempts(attempt, handler, row)
        elif kind in (TASKS_SENT, TASKS_DELAYED):
            _add(own.sent, parse_sent_task(leaf), row if kind is TASKS_SENT else -row)
        elif kind is TASK_EVENTS:
            self._add_task_event(own, leaf, row)
        elif kind is HEARTBEATS:
            _add(own.stops if leaf == STOPPED else own.heartbeats, labels.get(self.release_label, ""), row)
        elif kind in (WORKER_BUSY, WORKER_CAPACITY) and labels.get(LABEL_WORKER_POOL) != WEB_POOL:
            _add(own.task_time, kind, row)

    def _add_task_event(self, own: ServiceCounts, leaf: str, row: F64) -> None:
        key, event = parse_task_event(leaf)
        if event == TASK_REVOKED:
            _add(own.revoked, key, row)
        elif event == TASK_UNKNOWN:
            _add(own.unknown, key, row)
        elif (minutes := delay_minutes(event)) is not None:
            _add(own.sent, key, self._when_due(row, minutes))
        elif (minutes := held_minutes(event)) is not None:
            _add(own.held, key, self._when_due(row, minutes))

    def _when_due(self, row: F64, minutes: int) -> F64:
        steps = minutes * MS_PER_MINUTE // self.step_ms
        due = np.concatenate((np.zeros(steps), row))[: len(row)]
        # Only a part of an earlier step's tasks is due in the incomplete last step.
        return due * self.lengths if steps else due


def _add[K](rows: dict[K, F64], key: K, row: F64) -> None:
    rows[key] = rows[key] + row if key in rows else row


def read_counts(
    reader: ProcessStateReader,
    kinds: CallKinds,
    sel: Selection,
    step_ms: int,
    types: tuple[ProfileType, ...],
    release_label: str = "",
) -> WorkCounts:
    """Return the counts of a selection. Raises QueryRejectedError and UnavailableError."""
    names = LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME, release_label, LABEL_WORKER_POOL, *HANDLER_LABELS
    sel = reader.bounded(sel)
    totals = reader.querier.totals(of_types(sel, types), step_ms, sorted({*filter(None, names)}), by_leaf=True)
    counts = WorkCounts(sel.start_ms, sel.end_ms + 1, step_ms, release_label)
    _add_table(counts, kinds, StepTable.of(reader.value(totals), len(counts.lengths)))
    return counts


def read_recent_counts(read_minutes: MinuteReader, kinds: CallKinds, sel: Selection, release_label: str) -> WorkCounts:
    """Like :func:`read_counts` for ``ALL_TYPES`` by minute, from the cache. The limits must allow the whole range."""
    counts = WorkCounts(sel.start_ms, sel.end_ms + 1, MS_PER_MINUTE, release_label)
    work = MinuteQuery(_WORK_TYPES, tuple(sorted({release_label, *HANDLER_LABELS} - {""})), by_leaf=True)
    # The time of workers is not needed by route, where it would nearly double the rows.
    for query in (work, MinuteQuery(_WORKER_TYPES, (LABEL_WORKER_POOL,))):
        for table in read_minutes(sel, query).values():
            _add_table(counts, kinds, table)
    return counts


def _add_table(counts: WorkCounts, kinds: CallKinds, table: StepTable) -> None:
    for labels, leaf, row in table.rows():
        if kinds.of(labels) is not CallKind.HEALTH_CHECK:
            counts.add(_TYPE_OF_ID[labels[LABEL_PROFILE_TYPE]], labels, leaf, row)
