"""The life of alerts: what a rule finds at a moment makes them pending, firing or resolved."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

import msgspec

from ingest.rules.groups import Rule, Texts
from ingest.rules.templates import Piece

#: So long a resolved alert is told of again, for those who could not be reached.
RESOLVED_KEPT_MS: Final = 15 * 60_000


class AlertState(StrEnum):
    """State of an alert."""

    PENDING = "pending"  #: its expression has a result, but not for long enough yet
    FIRING = "firing"
    RESOLVED = "resolved"


class LastNotification(msgspec.Struct, frozen=True):
    """Last message to a receiver about an alert."""

    state: AlertState
    fired_ms: int
    at_ms: int  #: by the clock, not the moment that was evaluated


class Alert(msgspec.Struct, frozen=True, omit_defaults=True):
    """One alert. Times are Unix milliseconds, 0 = not yet."""

    labels: Texts
    annotations: Texts
    value: float
    active_ms: int  #: since when its expression has a result
    state: AlertState = AlertState.PENDING
    fired_ms: int = 0
    absent_ms: int = 0  #: since when it fires without a result, as ``keep_firing_for`` says
    resolved_ms: int = 0
    told: dict[str, LastNotification] = {}  #: by receiver
    summary: tuple[Piece, ...] = ()  #: the annotation that people are told, in pieces


def step(rule: Rule, known: Mapping[Texts, Alert], found: Mapping[Texts, float], moment_ms: int) -> dict[Texts, Alert]:
    """Return the alerts of a rule, by their labels, after a moment at which its expression had these values."""
    alerts = {labels: _present(rule, known.get(labels), labels, one, moment_ms) for labels, one in found.items()}
    for labels, alert in known.items():
        if labels not in found:
            left = _absent(rule, alert, moment_ms)
            if left is not None:
                alerts[labels] = left
    return alerts


def ended(alerts: Iterable[Alert], moment_ms: int) -> list[Alert]:
    """Return the alerts of a deleted rule that have yet to be told as over."""
    none = Rule("", "", is_alert=True)
    return [left for alert in alerts if (left := _absent(none, alert, moment_ms)) is not None]


def _present(rule: Rule, alert: Alert | None, labels: Texts, value: float, moment_ms: int) -> Alert:
    if alert is None or alert.state is AlertState.RESOLVED:
        told = {} if alert is None else alert.told
        alert = Alert(labels, (), value, active_ms=moment_ms, told=told)
    alert = msgspec.structs.replace(alert, value=value, absent_ms=0)
    if alert.state is AlertState.PENDING and moment_ms - alert.active_ms >= rule.for_ms:
        return msgspec.structs.replace(alert, state=AlertState.FIRING, fired_ms=moment_ms)
    return alert


def _absent(rule: Rule, alert: Alert, moment_ms: int) -> Alert | None:
    match alert.state:
        case AlertState.PENDING:
            return None
        case AlertState.RESOLVED:
            return alert if moment_ms - alert.resolved_ms <= RESOLVED_KEPT_MS else None
        case AlertState.FIRING:
            since_ms = alert.absent_ms or moment_ms
            if moment_ms - since_ms < rule.keep_firing_ms:
                return msgspec.structs.replace(alert, absent_ms=since_ms)
            return msgspec.structs.replace(alert, state=AlertState.RESOLVED, resolved_ms=moment_ms, absent_ms=0)


def is_due(alert: Alert, receiver: str, now_ms: int, again_ms: int | None) -> bool:
    """Return whether to send an alert to a receiver: when it fires, when it ends, and every ``again_ms`` if given."""
    told = alert.told.get(receiver)
    if alert.state is AlertState.PENDING:
        return False
    if told is None or (told.state, told.fired_ms) != (alert.state, alert.fired_ms):
        return True
    return again_ms is not None and now_ms - told.at_ms >= again_ms


def with_notification(alert: Alert, receiver: str, now_ms: int) -> Alert:
    """Return an alert of which a receiver has heard."""
    told = LastNotification(alert.state, alert.fired_ms, now_ms)
    return msgspec.structs.replace(alert, told={**alert.told, receiver: told})
