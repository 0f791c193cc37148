"""Sends due notifications to alert receivers.

Each receiver has its own thread, so a receiver that hangs blocks neither the other receivers nor rule evaluation.
"""

import math
import threading
import time
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple, Protocol

import msgspec
import structlog

from ingest.alerting.rules.alerts import NEVER_NOTIFY, Alert, AlertState, is_due, with_notification
from ingest.alerting.rules.evaluation import RuleState, States
from ingest.alerting.rules.silences import Silence, silence_of

log = structlog.get_logger(__name__)

#: Dropped notifications that are not queued again within this time are obsolete, or another worker has sent them.
RETRY_WITHIN_SECONDS = 120


@dataclass(frozen=True, slots=True)
class AlertOrigin:
    """Information about a rule group that notifications need for their links and expiry times."""

    site: str  #: external URL; empty = no links
    tenant: str  #: tenant parameter for links; empty in single-tenant mode
    every_ms: int  #: the group's evaluation interval


class ReceiverUnavailableError(Exception):
    """A receiver is temporarily unavailable, as opposed to rejecting one particular notification."""


@dataclass(frozen=True, slots=True)
class Receiver:
    """A receiver of alerts."""

    name: str
    again_ms: int | None  #: resend interval; None = send once
    #: Sends one rule's alerts at the given time, and returns whether they were accepted. Raises
    #: ReceiverUnavailableError.
    send: Callable[[AlertOrigin, Sequence[Alert], int], bool]
    #: Returns the silences that apply to this receiver.
    silences: Callable[[AlertOrigin], Sequence[Silence]] = lambda _: ()
    added_ms: int = 0  #: it is not notified of alerts that had ended by then


class StateStore(Protocol):
    """Persists the notification state of one group."""

    def try_claim(self) -> bool:
        """Return whether to send the notifications: they are not obsolete, and no other worker is sending them."""

    def record_sent(self, states: States) -> None:
        """Save the states, including which notifications the receivers accepted."""

    def try_again(self) -> None:
        """Schedule the group to run again soon, because a receiver was not notified."""


class DeliveryOutcome(Enum):
    """What became of a group's notifications at a receiver."""

    DELIVERED = auto()  #: at least one
    FAILED = auto()
    SKIPPED = auto()  #: they are silenced, obsolete or claimed, which says nothing about the receiver


class PendingNotifications:
    """The rule states from one evaluation of a group. They also record the notifications that receivers accepted."""

    def __init__(self, origin: AlertOrigin, states: States, now_ms: int, store: StateStore) -> None:
        self.store = store
        self._origin = origin
        self._states = dict(states)
        self._now_ms = now_ms
        self._lock = threading.Lock()

    def is_for(self, receiver: Receiver) -> bool:
        """Return whether any notification is due for the receiver."""
        return any(any(self._due(state, receiver)) for state in self._states.values())

    def deliver(self, receiver: Receiver) -> DeliveryOutcome:
        """Send the due notifications to a receiver. A rejected notification does not stop the others.

        A silenced alert stays due while it fires, and is sent if it outlasts its silence. Raises
        ReceiverUnavailableError.
        """
        if not self.store.try_claim():
            return DeliveryOutcome.SKIPPED
        silences = receiver.silences(self._origin)
        delivered: dict[str, Sequence[bool]] = {}
        acceptances: list[bool] = []
        try:
            for key, state in list(self._states.items()):
                chosen, settled = [], []
                for alert, is_wanted in zip(state.alerts, self._due(state, receiver), strict=True):
                    # Evaluation times lag behind the clock, so a receiver may have seen such an alert fire.
                    is_earlier = 0 < alert.resolved_ms <= receiver.added_ms and not _has_seen_firing(
                        alert, receiver.name
                    )
                    is_sent = is_wanted and not is_earlier and not _is_silenced(alert, receiver.name, silences)
                    chosen += [alert] if is_sent else []
                    settled.append(is_sent or (is_wanted and alert.state is AlertState.RESOLVED))
                if chosen:
                    acceptances.append(receiver.send(self._origin, chosen, self._now_ms))
                if any(settled) and (not chosen or acceptances[-1]):
                    delivered[key] = settled
        finally:
            if delivered:
                self._save_delivered(delivered, receiver.name)
        if not acceptances:
            return DeliveryOutcome.SKIPPED
        return DeliveryOutcome.DELIVERED if any(acceptances) else DeliveryOutcome.FAILED

    def _save_delivered(self, delivered: Mapping[str, Sequence[bool]], receiver: str) -> None:
        with self._lock:  # other receivers' threads update the same states
            for key, due in delivered.items():
                self._states[key] = _mark_notified(self._states[key], due, receiver, self._now_ms)
            self.store.record_sent(self._states)

    def _due(self, state: RuleState, receiver: Receiver) -> Sequence[bool]:
        return [is_due(alert, receiver.name, self._now_ms, receiver.again_ms) for alert in state.alerts]


class Notifier:
    """Sends notifications to one receiver from a background thread.

    If the receiver is unavailable, queued notifications are dropped. Dropped notifications are sent again after the
    next evaluation of their rule group.
    """

    def __init__(self, receiver: Receiver, clock_seconds: Callable[[], float] = time.monotonic) -> None:
        self.receiver = receiver
        self._clock_seconds = clock_seconds
        self._stalled_since_seconds = 0.0
        self._failed_seconds = -math.inf  # of the last failure since the last delivery
        self._is_busy = False  # a notification is queued or being sent
        self._waiting: dict[Hashable, PendingNotifications] = {}
        self._is_closed = False
        self._changed = threading.Condition()
        self.thread = threading.Thread(target=self._run, name=f"notify-{receiver.name}", daemon=True)
        self.thread.start()

    def enqueue(self, group: Hashable, pending: PendingNotifications) -> None:
        """Queue a group's notifications, replacing any that are still queued for that group."""
        if not pending.is_for(self.receiver):
            return
        with self._changed:
            if not self.stall_seconds():
                self._stalled_since_seconds = self._clock_seconds()
            self._is_busy = True
            self._waiting[group] = pending
            self._changed.notify()

    def stall_seconds(self) -> float:
        """Return for how long notifications have been waiting without a delivery, or 0 if none is waiting."""
        with self._changed:
            is_waiting = self._is_busy or self._awaits_retry()
            return self._clock_seconds() - self._stalled_since_seconds if is_waiting else 0.0

    def close(self) -> None:
        """Drop the queued notifications and end the thread."""
        with self._changed:
            self._is_closed = True
            self._changed.notify()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting or self._is_closed)
                if self._is_closed:
                    return
                pending = self._waiting.pop(next(iter(self._waiting)))
            outcome = DeliveryOutcome.FAILED
            try:
                outcome = pending.deliver(self.receiver)
            except ReceiverUnavailableError:
                self._drop_queued(pending)
            except Exception:  # this is the receiver's only thread, so it must survive for the next group
                log.exception("alerts_not_told", receiver=self.receiver.name)
            self._record(outcome)

    def _record(self, outcome: DeliveryOutcome) -> None:
        with self._changed:
            self._is_busy = bool(self._waiting)
            if outcome is DeliveryOutcome.FAILED:
                self._failed_seconds = self._clock_seconds()
            elif outcome is DeliveryOutcome.DELIVERED or not self._awaits_retry():
                self._failed_seconds, self._stalled_since_seconds = -math.inf, self._clock_seconds()

    def _awaits_retry(self) -> bool:
        return self._clock_seconds() - self._failed_seconds <= RETRY_WITHIN_SECONDS

    def _drop_queued(self, pending: PendingNotifications) -> None:
        with self._changed:
            left = [pending, *self._waiting.values()]
            self._waiting.clear()
        for dropped in left:
            dropped.store.try_again()


class TenantNotifiers:
    """The notifiers of receivers that are added and deleted while the process runs. Thread-safe."""

    def __init__(self) -> None:
        self._running: dict[str, dict[str, Notifier]] = {}
        self._lock = threading.Lock()

    def of(self, tenant: str, receivers: Iterable[Receiver]) -> list[Notifier]:
        """Return a notifier for each of the tenant's current receivers, and close those of its former receivers."""
        with self._lock:
            former = self._running.get(tenant, {})
            self._running[tenant] = {
                receiver.name: former.pop(receiver.name) if receiver.name in former else Notifier(receiver)
                for receiver in receivers
            }
            for notifier in former.values():
                notifier.close()
            return list(self._running[tenant].values())

    def all(self) -> list[Notifier]:
        """Return the notifiers of all tenants."""
        with self._lock:
            return [notifier for by_name in self._running.values() for notifier in by_name.values()]


def shut_down(notifiers: Sequence[Notifier], timeout_seconds: float) -> None:
    """Close notifiers, and wait for the deliveries in flight: one that is not recorded is repeated after a restart."""
    deadline = time.monotonic() + timeout_seconds
    for notifier in notifiers:
        notifier.close()
    for notifier in notifiers:
        notifier.thread.join(deadline - time.monotonic())


def is_fully_notified(states: States, receivers: Iterable[str]) -> bool:
    """Return whether every receiver has been notified of the current state of every alert."""
    names = list(receivers)
    alerts = [alert for state in states.values() for alert in state.alerts]
    return not any(is_due(alert, name, 0, None) for alert in alerts for name in names)


class FiringAlerts(NamedTuple):
    """The firing alerts of one name, as one receiver may know them."""

    listed: Sequence[Alert] = ()
    #: The silenced alerts that the receiver has seen fire. It would take them as resolved if their group resolved.
    silenced: int = 0


def firing_alerts(groups: Iterable[States], name: str, receiver: str, silences: Sequence[Silence]) -> FiringAlerts:
    """Return the firing alerts called ``name`` in all rules of ``groups``."""
    alerts = (alert for states in groups for state in states.values() for alert in state.alerts)
    listed, silenced = [], 0
    for alert in alerts:
        if (
            alert.state is AlertState.FIRING
            and ("alertname", name) in alert.labels
            and NEVER_NOTIFY not in alert.labels
        ):
            if silence_of(alert.labels, silences, alert.former_names) is None:
                listed.append(alert)
            elif _has_seen_firing(alert, receiver):
                silenced += 1
    return FiringAlerts(listed, silenced)


def _has_seen_firing(alert: Alert, receiver: str) -> bool:
    last = alert.told.get(receiver)
    return last is not None and last.state is AlertState.FIRING


def _is_silenced(alert: Alert, receiver: str, silences: Sequence[Silence]) -> bool:
    """Return whether a silence suppresses the notification. A receiver that saw an alert fire also sees it resolve."""
    if alert.state is AlertState.RESOLVED and _has_seen_firing(alert, receiver):
        return False
    return silence_of(alert.labels, silences, alert.former_names) is not None


def _mark_notified(state: RuleState, due: Sequence[bool], receiver: str, now_ms: int) -> RuleState:
    alerts = (
        with_notification(alert, receiver, now_ms) if is_chosen else alert
        for alert, is_chosen in zip(state.alerts, due, strict=True)
    )
    return msgspec.structs.replace(state, alerts=tuple(alerts))
