"""Evaluates the groups of rules that are due, and has receivers told of their alerts."""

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

from ingest.promql.evaluate import Range, Value
from ingest.promql.series import Series
from ingest.rules.alerts import AlertState
from ingest.rules.evaluation import RetryLaterError, RuleState, States, evaluate, lag_ms, last_evaluation_ms
from ingest.rules.groups import METRICS_OFFSET_MS, Group
from ingest.rules.notifier import AlertOrigin, Notifier, PendingNotifications, is_known

log = structlog.get_logger(__name__)

#: Groups that one worker evaluates side by side: most of the time a rule waits for ingesters.
LANES: Final = 4
#: Least time until the same group is evaluated again, or tried again if somebody was away.
_PAUSE_MS: Final = 10_000
#: Least time between two rounds, or a process that is ending would spin on the groups that it leaves to others.
_SOONEST_MS: Final = 100
#: After so long a group is looked at again of which a receiver did not hear.
_AGAIN_MS: Final = 60_000
#: After so long a worker says that it still evaluates a group.
_LONG_MS: Final = 60_000
#: How long after a start senders may take for the samples that they kept meanwhile, unless a group's offset is shorter.
_BACKLOG_MS: Final = 30_000

_states = msgspec.msgpack.Decoder(dict[str, RuleState])


@dataclass(frozen=True, slots=True)
class StoredRuleGroup:
    """A group as it is kept."""

    id: int
    token: int  #: another one once another worker has taken the group
    tenant: str
    namespace: str
    group: Group  #: without rules once it was deleted
    is_deleted: bool
    state: bytes
    now_ms: int = 0  #: when it was taken

    def states(self) -> States:
        """Return the states of the rules, by their keys."""
        return _states.decode(self.state) if self.state else {}


class RuleGroupStore(Protocol):
    """Storage of groups, and of which worker has which. Everything raises RetryLaterError while it is away."""

    def take(self, busy: Collection[str]) -> StoredRuleGroup | None:
        """Return the group whose turn it is, for this worker alone; None if none is due. Those of ``busy`` tenants come
        last.
        """

    def until_due_ms(self) -> int | None:
        """Return how long it is until the next group is due; None without any group."""

    def hold(self, kept: StoredRuleGroup, after_ms: int) -> bool:
        """Renew the worker's claim, so long after it took the group; returns whether it still has it."""

    def keep(self, kept: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
        """Store the state of a group; returns whether this worker still had it."""

    def is_latest(self, kept: StoredRuleGroup) -> bool:
        """Return whether no other worker has taken the group since."""

    def save_notifications(self, kept: StoredRuleGroup, state: bytes) -> None:
        """Store the messages that receivers got, unless another worker has the group by now."""

    def reschedule(self, kept: StoredRuleGroup, due_ms: int) -> None:
        """Have the group taken at a time unless it is sooner, or another worker has it by now."""

    def forget(self, kept: StoredRuleGroup) -> None:
        """Remove a deleted group, unless it was made anew meanwhile."""


class Claims:
    """The groups that one process is evaluating. Thread-safe."""

    def __init__(self) -> None:
        self._taken: list[StoredRuleGroup] = []
        self._is_ending = False
        self._lock = threading.Lock()

    def take(self, records: RuleGroupStore) -> StoredRuleGroup | None:
        """Return the group whose turn it is; None if none is due, or the process is ending."""
        with self._lock:  # or two threads would take groups of one tenant while others wait
            kept = None if self._is_ending else records.take([one.tenant for one in self._taken])
            if kept is not None:
                self._taken.append(kept)
            return kept

    def done(self, kept: StoredRuleGroup) -> None:
        """Note that the evaluation of a group has ended."""
        with self._lock:
            self._taken.remove(kept)

    def give_up(self, records: RuleGroupStore) -> None:
        """Take no more groups, and let others have those under way at once, not when the claims on them expire."""
        with self._lock:
            self._is_ending = True
            try:
                for kept in self._taken:
                    records.reschedule(kept, kept.now_ms)
            except RetryLaterError as error:
                log.warning("rules_not_handed_over", problem=str(error))


@dataclass(frozen=True, slots=True)
class RuleWorker:
    """Evaluates groups, some side by side. ``ask`` and ``write`` are given the tenant and raise as those of
    :func:`evaluate`.
    """

    records: RuleGroupStore
    ask: Callable[[str, str, Range], Value]
    write: Callable[[str, Sequence[Series]], None]
    messengers: Sequence[Notifier]
    about: Callable[[str, int], AlertOrigin]  #: given the tenant and the time between two moments
    lanes: Executor  #: threads for groups beside the first one
    show_delay: Callable[[float], None]  #: given how many seconds after its moment a group was done
    seconds: Callable[[], float] = time.monotonic
    started_seconds: float = -math.inf  #: when the process began, by ``seconds``
    claims: Claims = field(default_factory=Claims)

    def evaluate_due(self) -> float | None:
        """Evaluate all groups that are due; returns the seconds until the next is. What is in the way is logged."""
        try:
            first = self.claims.take(self.records)
            if first is not None:
                others = [self.lanes.submit(self._evaluate_all, None) for _ in range(LANES - 1)]
                self._evaluate_all(first)
                for one in others:
                    one.result()
            until_ms = self.records.until_due_ms()
        except RetryLaterError as error:
            log.warning("rules_not_evaluated", problem=str(error))
            return None
        return None if until_ms is None else max(until_ms, _SOONEST_MS) / 1000

    def _evaluate_all(self, first: StoredRuleGroup | None) -> None:
        """Evaluate a group that was taken, and then all that are due."""
        kept = first or self.claims.take(self.records)
        while kept is not None:
            try:
                self._evaluate(kept)
            except RetryLaterError:
                raise
            except Exception:  # one group must not keep the others from being evaluated
                log.exception("rules_failed", tenant=kept.tenant, namespace=kept.namespace, group=kept.group.name)
            finally:
                self.claims.done(kept)
            kept = self.claims.take(self.records)

    def _evaluate(self, kept: StoredRuleGroup) -> None:
        group, now_ms = kept.group, kept.now_ms
        started, before = self.seconds(), kept.states()
        early_ms = _backlog_ms(group, before, now_ms) - 1000 * (started - self.started_seconds)
        if early_ms > 0:
            self.records.keep(kept, kept.state, now_ms + round(early_ms))
            return

        def ask(expr: str, when: Range) -> Value:
            after_ms = round(1000 * (self.seconds() - started))
            if after_ms > _LONG_MS and not self.records.hold(kept, after_ms):
                raise RetryLaterError("Another worker has taken the group.")
            return self.ask(kept.tenant, expr, when)

        about = self.about(kept.tenant, group.every_ms)
        states = evaluate(group, before, now_ms, ask, partial(self.write, kept.tenant), self.seconds, about.site)
        last_ms = last_evaluation_ms(group, now_ms)
        is_done = all(states[key].until_ms >= last_ms for key in group.rule_keys())
        due_ms = max(last_ms + group.every_ms + group.behind_ms if is_done else 0, now_ms + _PAUSE_MS)
        # Kept before anybody is told: whoever lost the group to another worker tells nobody.
        if not self.records.keep(kept, msgspec.msgpack.encode(states), due_ms):
            return
        self.show_delay((now_ms - last_ms - group.behind_ms) / 1000 + self.seconds() - started)
        self.forget_if_known(kept, states)
        news = PendingNotifications(about, states, now_ms, _GroupStateStore(self, kept))
        for messenger in self.messengers:
            messenger.take(kept.id, news)

    def forget_if_known(self, kept: StoredRuleGroup, states: States) -> None:
        """Remove a deleted group once all receivers know how its alerts ended."""
        if kept.is_deleted and is_known(states, [one.receiver.name for one in self.messengers]):
            self.records.forget(kept)


def _backlog_ms(group: Group, states: States, now_ms: int) -> int:
    """Return how long after a start a group waits for the samples that senders kept while the server was away.

    At the short offset of metrics any moment may lack them. At others, alerts that fire wait if a round was missed.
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
    """Keeps what receivers have heard of a group. While the records are away they may hear of it twice."""

    worker: RuleWorker
    kept: StoredRuleGroup

    def is_latest(self) -> bool:
        try:
            return self.worker.records.is_latest(self.kept)
        except RetryLaterError:
            return True

    def keep(self, states: States) -> None:
        try:
            self.worker.records.save_notifications(self.kept, msgspec.msgpack.encode(states))
            self.worker.forget_if_known(self.kept, states)
        except RetryLaterError as error:
            log.warning("told_alerts_not_kept", problem=str(error))

    def try_again(self) -> None:
        try:
            self.worker.records.reschedule(self.kept, self.kept.now_ms + _AGAIN_MS)
        except RetryLaterError as error:
            log.warning("alerts_told_late", problem=str(error))
