"""Evaluates the rule groups that are due, and passes their alerts to the notifiers."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

import msgspec
import structlog

from ingest.alerting.rules.alerts import AlertState
from ingest.alerting.rules.evaluation import RetryLaterError, RuleState, States, evaluate, lag_ms, last_evaluation_ms
from ingest.alerting.rules.groups import METRICS_OFFSET_MS, Group
from ingest.alerting.rules.notifier import AlertOrigin, Notifier, PendingNotifications, is_known
from ingest.promql.evaluate import Range, Value
from ingest.promql.series import Series

log = structlog.get_logger(__name__)

#: Number of groups that one worker evaluates concurrently. A rule spends most of its time waiting for ingesters.
LANES: Final = 4
#: Minimum delay before a group is evaluated again, or retried after a service was unavailable.
_PAUSE_MS: Final = 10_000
#: Minimum delay between cycles. Without this delay, a process that is shutting down would busy-loop, because groups are
#: due but the process no longer claims them.
_SOONEST_MS: Final = 100
#: Delay before a group runs again after a failed notification.
_AGAIN_MS: Final = 60_000
#: A worker renews its lease on a group once the evaluation has taken this long.
_LONG_MS: Final = 60_000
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

    def states(self) -> States:
        """Return the states of the rules, by their keys."""
        return _states.decode(self.state) if self.state else {}


class RuleGroupStore(Protocol):
    """Stores rule groups and the workers' leases on them. All methods raise RetryLaterError if the store is
    unavailable.
    """

    def take(self, busy: Collection[str]) -> StoredRuleGroup | None:
        """Claim the next due rule group exclusively, or return None if no group is due.

        Groups that belong to the tenants listed in ``busy`` have the lowest priority.
        """

    def until_due_ms(self) -> int | None:
        """Return the time until the next group is due, or None if there are no groups."""

    def hold(self, kept: StoredRuleGroup, after_ms: int) -> bool:
        """Renew the lease on a group that was claimed ``after_ms`` ago. Return whether this worker still holds the
        lease.
        """

    def keep(self, kept: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
        """Save the group's state and next due time. Return whether this worker still held the lease."""

    def is_latest(self, kept: StoredRuleGroup) -> bool:
        """Return whether this worker's claim on the group is still the latest claim."""

    def save_notifications(self, kept: StoredRuleGroup, state: bytes) -> None:
        """Save the group's state, including which notifications were delivered.

        Does nothing if another worker has claimed the group in the meantime.
        """

    def reschedule(self, kept: StoredRuleGroup, due_ms: int) -> None:
        """Make the group's next evaluation due earlier, at ``due_ms``.

        Does nothing if the evaluation is already due before that time, or if another worker has claimed the group in
        the meantime.
        """

    def forget(self, kept: StoredRuleGroup) -> None:
        """Remove a deleted group, unless it has been recreated."""


class Claims:
    """The groups that one process is evaluating. Thread-safe."""

    def __init__(self) -> None:
        self._taken: list[StoredRuleGroup] = []
        self._is_ending = False
        self._lock = threading.Lock()

    def take(self, records: RuleGroupStore) -> StoredRuleGroup | None:
        """Claim the next due group. Return None if none is due or the process is shutting down."""
        with self._lock:  # otherwise two threads could claim one tenant's groups while other tenants wait
            stored = None if self._is_ending else records.take([group.tenant for group in self._taken])
            if stored is not None:
                self._taken.append(stored)
            return stored

    def done(self, stored: StoredRuleGroup) -> None:
        """Record that the evaluation of a group has ended."""
        with self._lock:
            self._taken.remove(stored)

    def give_up(self, records: RuleGroupStore) -> None:
        """Stop claiming groups. Release the groups that are being evaluated, without waiting for their leases to
        expire.
        """
        with self._lock:
            self._is_ending = True
            try:
                for stored in self._taken:
                    records.reschedule(stored, stored.now_ms)
            except RetryLaterError as error:
                log.warning("rules_not_handed_over", problem=str(error))


@dataclass(frozen=True, slots=True)
class RuleWorker:
    """Evaluates rule groups, up to ``LANES`` concurrently.

    ``ask`` and ``write`` are like the callbacks of :func:`evaluate`, with the tenant as an extra first argument.
    """

    records: RuleGroupStore
    ask: Callable[[str, str, Range], Value]
    write: Callable[[str, Sequence[Series]], None]
    messengers: Sequence[Notifier]
    about: Callable[[str, int], AlertOrigin]  #: takes the tenant and the evaluation interval
    lanes: Executor  #: threads for all groups but the first
    show_delay: Callable[[float], None]  #: records how many seconds after its due time a group finished
    record_evaluation: Callable[[bool], None]  #: takes whether a group is complete, and not left for a retry
    seconds: Callable[[], float] = time.monotonic
    started_seconds: float = -math.inf  #: process start time on the ``seconds`` clock
    claims: Claims = field(default_factory=Claims)
    #: Returns the notifiers that get only the given tenant's alerts. Raises RetryLaterError.
    tenant_notifiers: Callable[[str], Sequence[Notifier]] = lambda _: ()

    def evaluate_due(self) -> float | None:
        """Evaluate all due groups, and return the seconds until the next group is due.

        That is infinite if there are no groups. Returns None if the store is unavailable, which is logged.
        """
        try:
            first = self.claims.take(self.records)
            if first is not None:
                others = [self.lanes.submit(self._evaluate_all, None) for _ in range(LANES - 1)]
                self._evaluate_all(first)
                for other in others:
                    other.result()
            until_ms = self.records.until_due_ms()
        except RetryLaterError as error:
            log.warning("rules_not_evaluated", problem=str(error))
            return None
        return math.inf if until_ms is None else max(until_ms, _SOONEST_MS) / 1000

    def _evaluate_all(self, first: StoredRuleGroup | None) -> None:
        """Evaluate the rule group ``first``, if given. Then claim and evaluate further groups until no group is due."""
        stored = first or self.claims.take(self.records)
        while stored is not None:
            try:
                self._evaluate(stored)
            except RetryLaterError:
                raise
            except Exception:  # one failing group must not block the others
                log.exception("rules_failed", tenant=stored.tenant, namespace=stored.namespace, group=stored.group.name)
                self.record_evaluation(False)
            finally:
                self.claims.done(stored)
            stored = self.claims.take(self.records)

    def _evaluate(self, stored: StoredRuleGroup) -> None:
        group, now_ms = stored.group, stored.now_ms
        started, before = self.seconds(), stored.states()
        early_ms = _backlog_ms(group, before, now_ms) - 1000 * (started - self.started_seconds)
        if early_ms > 0:
            self.records.keep(stored, stored.state, now_ms + round(early_ms))
            return

        def ask(expr: str, when: Range) -> Value:
            after_ms = round(1000 * (self.seconds() - started))
            if after_ms > _LONG_MS and not self.records.hold(stored, after_ms):
                raise RetryLaterError("Another worker has claimed the group.")
            return self.ask(stored.tenant, expr, when)

        about = self.about(stored.tenant, group.every_ms)
        states = evaluate(group, before, now_ms, ask, partial(self.write, stored.tenant), self.seconds, about.site)
        last_ms = last_evaluation_ms(group, now_ms)
        is_done = all(states[key].until_ms >= last_ms for key in group.rule_keys())
        due_ms = max(last_ms + group.every_ms + group.behind_ms if is_done else 0, now_ms + _PAUSE_MS)
        # Save before notifying, so that a worker that has lost its lease sends nothing.
        if not self.records.keep(stored, msgspec.msgpack.encode(states), due_ms):
            return
        self.record_evaluation(is_done)
        self.show_delay((now_ms - last_ms - group.behind_ms) / 1000 + self.seconds() - started)
        self.remove_if_notified(stored, states)
        pending = PendingNotifications(about, states, now_ms, _GroupStateStore(self, stored))
        for notifier in self._notifiers(stored, states):
            notifier.take(stored.id, pending)

    def _notifiers(self, stored: StoredRuleGroup, states: States) -> Sequence[Notifier]:
        has_alerts = any(state.alerts for state in states.values())
        return [*self.messengers, *self.tenant_notifiers(stored.tenant)] if has_alerts else ()

    def remove_if_notified(self, stored: StoredRuleGroup, states: States) -> None:
        """Remove a deleted group once its series have ended and all receivers know that its alerts are resolved."""
        has_ended = stored.is_deleted and not any(state.series for state in states.values())
        if has_ended and is_known(states, [notifier.receiver.name for notifier in self._notifiers(stored, states)]):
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
    kept: StoredRuleGroup

    def try_claim(self) -> bool:
        try:
            return self.worker.records.is_latest(self.kept)
        except RetryLaterError:
            return True

    def record_sent(self, states: States) -> None:
        try:
            self.worker.records.save_notifications(self.kept, msgspec.msgpack.encode(states))
            self.worker.remove_if_notified(self.kept, states)
        except RetryLaterError as error:
            log.warning("told_alerts_not_kept", problem=str(error))

    def try_again(self) -> None:
        try:
            self.worker.records.reschedule(self.kept, self.kept.now_ms + _AGAIN_MS)
        except RetryLaterError as error:
            log.warning("alerts_told_late", problem=str(error))
