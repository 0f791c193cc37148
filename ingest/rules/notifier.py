"""Sends alerts to receivers: to each those that are new for it, on a thread of its own.

One that hangs holds up neither the others nor the evaluation of rules.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

import msgspec
import structlog

from ingest.rules.alerts import Alert, is_due, with_notification
from ingest.rules.evaluation import RuleState, States

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class AlertOrigin:
    """Origin of alerts."""

    site: str  #: address of the pages; empty = no links
    tenant: str  #: as links name it; empty = there is only one
    every_ms: int  #: time between two moments of their group


class ReceiverUnavailableError(Exception):
    """A receiver takes no messages at all for now."""


@dataclass(frozen=True, slots=True)
class Receiver:
    """A receiver of alerts."""

    name: str
    again_ms: int | None  #: how often it is told of the same; None = once
    #: Given alerts of one rule and the time; returns whether they were taken. Raises ReceiverUnavailableError.
    send: Callable[[AlertOrigin, Sequence[Alert], int], bool]


class StateStore(Protocol):
    """Storage of the states of a group."""

    def is_latest(self) -> bool:
        """Return False once somebody has evaluated the group again, who tells what is newer."""

    def keep(self, states: States) -> None:
        """Store the messages that receivers got."""

    def try_again(self) -> None:
        """Have the group looked at soon, for a receiver did not hear of it."""


class PendingNotifications:
    """New states of the rules of a group, and the messages that receivers already got."""

    def __init__(self, about: AlertOrigin, states: States, now_ms: int, keeper: StateStore) -> None:
        self.keeper = keeper
        self._about = about
        self._states = dict(states)
        self._now_ms = now_ms
        self._lock = threading.Lock()

    def is_for(self, receiver: Receiver) -> bool:
        """Return whether there are messages that a receiver did not get."""
        return any(any(self._due(state, receiver)) for state in self._states.values())

    def tell(self, receiver: Receiver) -> None:
        """Send the new messages to a receiver. One that it refuses does not stop the rest. Raises
        ReceiverUnavailableError.
        """
        if not self.keeper.is_latest():
            return
        heard: dict[str, Sequence[bool]] = {}
        try:
            for key, state in list(self._states.items()):
                due = self._due(state, receiver)
                chosen = [alert for alert, is_chosen in zip(state.alerts, due, strict=True) if is_chosen]
                if chosen and receiver.send(self._about, chosen, self._now_ms):
                    heard[key] = due
        finally:
            if heard:
                self._keep(heard, receiver.name)

    def _keep(self, heard: Mapping[str, Sequence[bool]], receiver: str) -> None:
        with self._lock:  # the others hear of the same alerts meanwhile
            for key, due in heard.items():
                self._states[key] = _heard(self._states[key], due, receiver, self._now_ms)
            self.keeper.keep(self._states)

    def _due(self, state: RuleState, receiver: Receiver) -> Sequence[bool]:
        return [is_due(alert, receiver.name, self._now_ms, receiver.again_ms) for alert in state.alerts]


class Notifier:
    """Sends messages to one receiver. While it is away, waiting messages are left to the next evaluation of their
    group.
    """

    def __init__(self, receiver: Receiver) -> None:
        self.receiver = receiver
        self._waiting: dict[int, PendingNotifications] = {}
        self._changed = threading.Condition()
        threading.Thread(target=self._run, name=f"tell-{receiver.name}", daemon=True).start()

    def take(self, group: int, news: PendingNotifications) -> None:
        """Send these messages when it is their turn; of a group only the newest are sent."""
        if not news.is_for(self.receiver):
            return
        with self._changed:
            self._waiting[group] = news
            self._changed.notify()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting)
                news = self._waiting.pop(next(iter(self._waiting)))
            try:
                news.tell(self.receiver)
            except ReceiverUnavailableError:
                self._leave(news)
            except Exception:  # the next group may fare better, and nobody else would tell this receiver
                log.exception("alerts_not_told", receiver=self.receiver.name)

    def _leave(self, news: PendingNotifications) -> None:
        with self._changed:
            left = [news, *self._waiting.values()]
            self._waiting.clear()
        for one in left:
            one.keeper.try_again()


def is_known(states: States, receivers: Iterable[str]) -> bool:
    """Return whether every receiver got all messages about all alerts."""
    names = list(receivers)
    alerts = [alert for state in states.values() for alert in state.alerts]
    return not any(is_due(alert, name, 0, None) for alert in alerts for name in names)


def _heard(state: RuleState, due: Sequence[bool], receiver: str, now_ms: int) -> RuleState:
    alerts = (
        with_notification(alert, receiver, now_ms) if is_chosen else alert
        for alert, is_chosen in zip(state.alerts, due, strict=True)
    )
    return msgspec.structs.replace(state, alerts=tuple(alerts))
