"""Evaluates the rule groups that are due, and passes their alerts to the notifiers."""

import math
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import FIRST_COMPLETED, Executor, Future, wait
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

import msgspec
import structlog

from ingest.alerting.rules.alerts import AlertState
from ingest.alerting.rules.evaluation import RetryLaterError, RuleState, States, evaluate, lag_ms, last_evaluation_ms
from ingest.alerting.rules.groups import METRICS_OFFSET_MS, Group
from ingest.alerting.rules.notifier import AlertOrigin, Notifier, PendingNotifications, is_fully_notified
from ingest.promql.evaluate import Range, Value
from ingest.promql.series import Series
from ingest.scheduling.fair_scheduler import Capacity

log = structlog.get_logger(__name__)

#: The groups that one worker evaluates concurrently. A rule spends most of its time waiting for ingesters. An
#: evaluation cannot be interrupted, so without the reserve one tenant's slow groups could stop all other tenants'
#: alerts. The groups wait in the store, which all workers share, and not in a scheduler.
LANES: Final = Capacity(slots=4, client_reserve=0, tenant_reserve=4)
#: After this time a cycle leaves its slow groups running, so that the next cycle starts with an empty read cache.
_CYCLE_SECONDS: Final = 10.0
#: While groups are running, the store is checked for due groups at least this often.
_POLL_SECONDS: Final = 1.0
#: Minimum delay before a group is evaluated again, or retried after a service was unavailable.
_PAUSE_MS: Final = 10_000
#: Minimum delay between cycles. Without this delay, a process that is shutting down would busy-loop, because groups are
#: due but the process no longer claims them.
_MIN_CYCLE_PAUSE_MS: Final = 100
#: Delay before a group runs again after a failed notification.
_NOTIFICATION_RETRY_MS: Final = 60_000
#: A worker renews its lease on a group once the evaluation has taken this long.
_LEASE_RENEWAL_MS: Final = 60_000
#: How long after a server start the groups wait for clients to send their buffered samples. A group with a shorter
#: query offset may wait less.
_BACKLOG_MS: Final = 30_000

_states = msgspec.msgpack.Decoder(dict[str, RuleState])


@dataclass(frozen=True, slots=True)
class StoredRuleGroup:
    """A rule group with its stored state."""

    id: int
    token: int  #: fencing token; changes when another worker claims the group
    tenant: str
    namespace: str
    group: Group  #: has no rules if the group was deleted
    is_deleted: bool
    state: bytes
    now_ms: int = 0  #: when the group was claimed
    waited_ms: int = 0  #: for how long it had been due by then

    def states(self) -> States:
        """Return the states of the rules, by their keys."""
        return _states.decode(self.state) if self.state else {}


class RuleGroupStore(Protocol):
    """Stores rule groups and the workers' leases on them. All methods raise RetryLaterError if the store is
    unavailable.
    """

    def claim_due_group(self, busy: Collection[str], is_reserved_lane: bool) -> StoredRuleGroup | None:
        """Claim the next due rule group exclusively, or return None if no group is due.

        Groups of the tenants in ``busy`` have the lowest priority, and are never claimed for a reserved lane.
        """

    def until_due_ms(self) -> int | None:
        """Return the time until the next unclaimed group is due, or None if there are no groups.

        The time is negative if that group is waiting for a lane.
        """

    def renew_lease(self, stored: StoredRuleGroup, after_ms: int) -> bool:
        """Renew the lease on a group that was claimed ``after_ms`` ago. Return whether this worker still holds the
        lease.
        """

    def save_state(self, stored: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
        """Save the group's state and next due time. Return whether this worker still held the lease."""

    def is_latest(self, stored: StoredRuleGroup) -> bool:
        """Return whether this worker's claim on the group is still the latest claim."""

    def save_notifications(self, stored: StoredRuleGroup, state: bytes) -> None:
        """Save the group's state, including which notifications were delivered.

        Does nothing if another worker has claimed the group in the meantime.
        """

    def reschedule(self, stored: StoredRuleGroup, due_ms: int) -> None:
        """Make the group's next evaluation due earlier, at ``due_ms``.

        Does nothing if the evaluation is already due before that time, or if another worker has claimed the group in
        the meantime.
        """

    def forget(self, stored: StoredRuleGroup) -> None:
        """Remove a deleted group, unless it has been recreated."""


class Claims:
    """The groups that one process is evaluating. Thread-safe."""

    def __init__(self) -> None:
        self._claimed: list[tuple[StoredRuleGroup, float]] = []  #: each with the time of its claim
        self._is_ending = False
        self._lock = threading.Lock()

    def claim(self, records: RuleGroupStore, now_seconds: float) -> StoredRuleGroup | None:
        """Claim the next due group. Return None if none is due, no lane is free or the process is shutting down."""
        with self._lock:  # otherwise two threads could claim one tenant's groups while other tenants wait
            running = len(self._claimed)
            if self._is_ending or not LANES.has_slot(running, is_tenant_idle=True):
                return None
            busy = {stored.tenant for stored, _ in self._claimed}
            stored = records.claim_due_group(busy, is_reserved_lane=not LANES.has_slot(running, is_tenant_idle=False))
            if stored is not None:
                self._claimed.append((stored, now_seconds))
            return stored

    def done(self, stored: StoredRuleGroup) -> None:
        """Record that the evaluation of a group has ended."""
        with self._lock:
            self._claimed = [claim for claim in self._claimed if claim[0] is not stored]

    def delay_seconds(self, now_seconds: float) -> float | None:
        """Return for how long the oldest of the running groups has been due, or None if no group is running."""
        with self._lock:
            delays = [stored.waited_ms / 1000 + now_seconds - claimed for stored, claimed in self._claimed]
        return max(delays, default=None)

    def give_up(self, records: RuleGroupStore) -> None:
        """Stop claiming groups. Release the groups that are being evaluated, without waiting for their leases to
        expire.
        """
        with self._lock:
            self._is_ending = True
            try:
                for stored, _ in self._claimed:
                    records.reschedule(stored, stored.now_ms)
            except RetryLaterError as error:
                log.warning("rules_not_handed_over", problem=str(error))


@dataclass(frozen=True, slots=True)
class RuleWorker:
    """Evaluates rule groups, each on a thread of its own, which is called a *lane*.

    ``query`` and ``write`` are like the callbacks of :func:`evaluate`, with the tenant as an extra first argument.
    """

    records: RuleGroupStore
    query: Callable[[str, str, Range], Value]
    write: Callable[[str, Sequence[Series]], None]
    operator_notifiers: Sequence[Notifier]
    alert_origin: Callable[[str, int], AlertOrigin]  #: takes the tenant and the evaluation interval
    lanes: Executor  #: has ``LANES.max_running`` threads
    report_delay: Callable[[float], None]  #: takes the seconds for which the oldest unfinished group has been due
    record_evaluation: Callable[[bool], None]  #: takes whether a group is complete, and not left for a retry
    seconds: Callable[[], float] = time.monotonic
    started_seconds: float = -math.inf  #: process start time on the ``seconds`` clock
    claims: Claims = field(default_factory=Claims)
    #: Returns the notifiers that get only the given tenant's alerts. Raises RetryLaterError.
    tenant_notifiers: Callable[[str], Sequence[Notifier]] = lambda _: ()

    def evaluate_due(self) -> float | None:
        """Run one cycle: give each due group a lane as soon as one is free, until the groups of this cycle are done.

        Returns the seconds until the next cycle should start, which is infinite if there are no groups. Returns None if
        the store is unavailable, which is logged.
        """
        end_seconds = self.seconds() + _CYCLE_SECONDS
        running: set[Future[None]] = set()
        try:
            while True:
                running |= self._fill_lanes()
                pause_seconds = self._measure_backlog()
                if not running or self.seconds() >= end_seconds:
                    return pause_seconds
                finished, running = wait(running, min(pause_seconds, _POLL_SECONDS), FIRST_COMPLETED)
                for lane in finished:
                    lane.result()
        except RetryLaterError as error:
            log.warning("rules_not_evaluated", problem=str(error))
            return None

    def _fill_lanes(self) -> set[Future[None]]:
        """Claim due groups for the free lanes, and start them.

        None starts before all are claimed. Otherwise quick groups would free their lanes meanwhile, and the caller
        would not notice their errors or the end of its cycle.
        """
        claimed: list[StoredRuleGroup] = []
        try:
            while (stored := self.claims.claim(self.records, self.seconds())) is not None:
                claimed.append(stored)
        finally:
            started = {self.lanes.submit(self._evaluate_in_lane, stored) for stored in claimed}
        return started

    def _measure_backlog(self) -> float:
        """Report the delay of the oldest group that is due or running. Return the seconds until the next check."""
        until_ms = self.records.until_due_ms()
        if until_ms is None:
            self.report_delay(0.0)
            return math.inf
        running_delay_seconds = self.claims.delay_seconds(self.seconds())
        self.report_delay(max(0.0, -until_ms / 1000, running_delay_seconds or 0.0))
        pause_seconds = max(until_ms, _MIN_CYCLE_PAUSE_MS) / 1000
        return pause_seconds if running_delay_seconds is None else min(pause_seconds, _POLL_SECONDS)

    def _evaluate_in_lane(self, stored: StoredRuleGroup) -> None:
        try:
            self._evaluate(stored)
        except RetryLaterError:
            raise
        except Exception:  # one failing group must not block the others
            log.exception("rules_failed", tenant=stored.tenant, namespace=stored.namespace, group=stored.group.name)
            self.record_evaluation(False)
        finally:
            self.claims.done(stored)

    def _evaluate(self, stored: StoredRuleGroup) -> None:
        group, now_ms = stored.group, stored.now_ms
        started, before = self.seconds(), stored.states()
        early_ms = _backlog_ms(group, before, now_ms) - 1000 * (started - self.started_seconds)
        if early_ms > 0:
            self.records.save_state(stored, stored.state, now_ms + round(early_ms))
            return

        def query(expr: str, when: Range) -> Value:
            after_ms = round(1000 * (self.seconds() - started))
            if after_ms > _LEASE_RENEWAL_MS and not self.records.renew_lease(stored, after_ms):
                raise RetryLaterError("Another worker has claimed the group.")
            return self.query(stored.tenant, expr, when)

        origin = self.alert_origin(stored.tenant, group.every_ms)
        states = evaluate(group, before, now_ms, query, partial(self.write, stored.tenant), self.seconds, origin.site)
        last_ms = last_evaluation_ms(group, now_ms)
        is_done = all(states[key].until_ms >= last_ms for key in group.rule_keys())
        due_ms = max(last_ms + group.every_ms + group.behind_ms if is_done else 0, now_ms + _PAUSE_MS)
        # Save before notifying, so that a worker that has lost its lease sends nothing.
        if not self.records.save_state(stored, msgspec.msgpack.encode(states), due_ms):
            return
        self.record_evaluation(is_done)
        self.remove_if_notified(stored, states)
        pending = PendingNotifications(origin, states, now_ms, _GroupStateStore(self, stored))
        for notifier in self._notifiers(stored, states):
            notifier.enqueue(stored.id, pending)

    def _notifiers(self, stored: StoredRuleGroup, states: States) -> Sequence[Notifier]:
        has_alerts = any(state.alerts for state in states.values())
        return [*self.operator_notifiers, *self.tenant_notifiers(stored.tenant)] if has_alerts else ()

    def remove_if_notified(self, stored: StoredRuleGroup, states: States) -> None:
        """Remove a deleted group once its series have ended and all receivers know that its alerts are resolved."""
        has_ended = stored.is_deleted and not any(state.series for state in states.values())
        if has_ended and is_fully_notified(
            states, [notifier.receiver.name for notifier in self._notifiers(stored, states)]
        ):
            self.records.forget(stored)


def _backlog_ms(group: Group, states: States, now_ms: int) -> int:
    """Return how long a rule group waits after a server start, so that clients can send their buffered samples.

    A group that uses the default query offset for metrics always waits, because that offset is short and any evaluation
    could miss the buffered samples. Any other group waits only if it has firing alerts and has missed an evaluation.
    """
    late_ms = lag_ms(group, states, now_ms)
    if late_ms is None:
        return 0
    if group.offset_ms is None and group.behind_ms == METRICS_OFFSET_MS:
        return _BACKLOG_MS
    fires = any(alert.state is AlertState.FIRING for state in states.values() for alert in state.alerts)
    return min(_BACKLOG_MS, group.behind_ms) if fires and late_ms >= group.every_ms else 0


@dataclass(frozen=True, slots=True)
class _GroupStateStore:
    """Saves a group's notification state. If saving fails, receivers may get the same notification twice."""

    worker: RuleWorker
    stored: StoredRuleGroup

    def try_claim(self) -> bool:
        try:
            return self.worker.records.is_latest(self.stored)
        except RetryLaterError:
            return True

    def record_sent(self, states: States) -> None:
        try:
            self.worker.records.save_notifications(self.stored, msgspec.msgpack.encode(states))
            self.worker.remove_if_notified(self.stored, states)
        except RetryLaterError as error:
            log.warning("told_alerts_not_kept", problem=str(error))

    def try_again(self) -> None:
        try:
            self.worker.records.reschedule(self.stored, self.stored.now_ms + _NOTIFICATION_RETRY_MS)
        except RetryLaterError as error:
            log.warning("alerts_told_late", problem=str(error))
