"""The alert state machine: each evaluation of a rule moves its alerts between pending, firing and resolved."""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

import msgspec

from ingest.alerting.rules.groups import Rule, Texts
from ingest.alerting.rules.templates import Piece

#: How long a resolved alert is retained, so that it can be resent to receivers that were unreachable.
RESOLVED_RETENTION_MS: Final = 15 * 60_000
#: The label of alerts that are shown on the pages but sent to no receiver.
NEVER_NOTIFY: Final = ("phlare_notify", "never")
#: The label with the id of the incident that an alert stands for. Such an alert has no rule.
INCIDENT_LABEL: Final = "phlare_incident"
#: Numbers the further alerts of an incident that got worse. An alert's labels, and so its severity, cannot change.
ESCALATION_LABEL: Final = "phlare_escalation"


class AlertState(StrEnum):
    PENDING = "pending"  #: active, but not yet for the rule's ``for`` duration
    FIRING = "firing"
    RESOLVED = "resolved"


class LastNotification(msgspec.Struct, frozen=True):
    """The last notification that one receiver accepted for an alert."""

    state: AlertState
    fired_ms: int
    at_ms: int  #: wall-clock time, not evaluation time


class Alert(msgspec.Struct, frozen=True, omit_defaults=True):
    """One alert. Times are Unix milliseconds, or 0 if the event has not happened."""

    labels: Texts
    annotations: Texts
    value: float
    active_ms: int  #: when its expression started to return a result
    state: AlertState = AlertState.PENDING
    fired_ms: int = 0
    absent_ms: int = 0  #: when the result disappeared, while ``keep_firing_for`` delays resolution
    resolved_ms: int = 0
    told: dict[str, LastNotification] = {}  #: last notification per receiver
    summary: tuple[Piece, ...] = ()  #: the annotation used in chat messages, split into pieces
    is_rule_removed: bool = False  #: it was resolved because its rule was deleted or replaced, and may still apply
    former_names: tuple[str, ...] = ()  #: of the rules whose alerts it continues, so that their silences still apply


def step(rule: Rule, known: Mapping[Texts, Alert], found: Mapping[Texts, float], time_ms: int) -> dict[Texts, Alert]:
    """Apply one evaluation to a rule's existing alerts (``known``), and return the updated alerts, keyed by labels.

    ``found`` has the values that the rule's expression returned at ``time_ms``.
    """
    alerts = {labels: _present(rule, known.get(labels), labels, sample, time_ms) for labels, sample in found.items()}
    for labels, alert in known.items():
        if labels not in found:
            left = _absent(rule, alert, time_ms)
            if left is not None:
                alerts[labels] = left
    return alerts


def with_name(labels: Texts, name: str) -> Texts:
    """Return the labels that an alert would have in a rule of another name."""
    return tuple((label, name if label == "alertname" else text) for label, text in labels)


def resolve_all(alerts: Iterable[Alert], time_ms: int) -> list[Alert]:
    """Resolve the alerts of a deleted rule. Return the alerts that must be retained so that receivers can
    be notified.
    """
    none = Rule("", "", is_alert=True)
    marked = (
        msgspec.structs.replace(alert, is_rule_removed=True) if alert.state is AlertState.FIRING else alert
        for alert in alerts
    )
    return [left for alert in marked if (left := _absent(none, alert, time_ms)) is not None]


def _present(rule: Rule, alert: Alert | None, labels: Texts, value: float, time_ms: int) -> Alert:
    if alert is None or alert.state is AlertState.RESOLVED:
        notified, former_names = ({}, ()) if alert is None else (alert.told, alert.former_names)
        alert = Alert(labels, (), value, active_ms=time_ms, told=notified, former_names=former_names)
    alert = msgspec.structs.replace(alert, value=value, absent_ms=0)
    if alert.state is AlertState.PENDING and time_ms - alert.active_ms >= rule.for_ms:
        return msgspec.structs.replace(alert, state=AlertState.FIRING, fired_ms=time_ms)
    return alert


def _absent(rule: Rule, alert: Alert, time_ms: int) -> Alert | None:
    match alert.state:
        case AlertState.PENDING:
            return None
        case AlertState.RESOLVED:
            return alert if time_ms - alert.resolved_ms <= RESOLVED_RETENTION_MS else None
        case AlertState.FIRING:
            since_ms = alert.absent_ms or time_ms
            if time_ms - since_ms < rule.keep_firing_ms:
                return msgspec.structs.replace(alert, absent_ms=since_ms)
            return msgspec.structs.replace(alert, state=AlertState.RESOLVED, resolved_ms=time_ms, absent_ms=0)


def is_due(alert: Alert, receiver: str, now_ms: int, again_ms: int | None) -> bool:
    """Return whether a notification is due.

    A notification is due when the alert fires or resolves. If ``again_ms`` is given, the notification is also repeated
    at that interval.
    """
    last = alert.told.get(receiver)
    if alert.state is AlertState.PENDING or NEVER_NOTIFY in alert.labels:
        return False
    if last is None or (last.state, last.fired_ms) != (alert.state, alert.fired_ms):
        return True
    return again_ms is not None and now_ms - last.at_ms >= again_ms


def with_notification(alert: Alert, receiver: str, now_ms: int) -> Alert:
    """Return the alert with a record that ``receiver`` was notified of its current state."""
    notification = LastNotification(alert.state, alert.fired_ms, now_ms)
    return msgspec.structs.replace(alert, told={**alert.told, receiver: notification})
