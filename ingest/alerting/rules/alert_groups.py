"""Groups the active alerts by rule, and orders them by urgency."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

import msgspec
import xxhash

from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.groups import Rule, Texts
from ingest.alerting.rules.silences import Silence, silence_of
from ingest.alerting.rules.worker import StoredRuleGroup


class SeverityLevel(IntEnum):
    """How severe an alert is, according to its ``severity`` label."""

    INFO = 0
    UNSPECIFIED = 1  #: the label is missing or has an unknown value
    WARNING = 2
    ERROR = 3
    CRITICAL = 4


class AlertStatus(IntEnum):
    """Whether an active alert is silenced, pending or firing. Higher values are more urgent."""

    SILENCED = 0
    PENDING = 1
    FIRING = 2


_LEVELS: Final = {
    **dict.fromkeys(("critical", "page", "fatal", "emergency"), SeverityLevel.CRITICAL),
    **dict.fromkeys(("error", "high", "major"), SeverityLevel.ERROR),
    **dict.fromkeys(("warning", "warn", "medium", "minor", "ticket"), SeverityLevel.WARNING),
    **dict.fromkeys(("info", "low", "none"), SeverityLevel.INFO),
}
#: Annotations can contain label values from any sender, and other schemes, such as ``javascript:``, can run code.
_WEB_URL: Final = re.compile(r"https?://[^\s/\\]\S*", re.IGNORECASE)


def severity_level(severity: str) -> SeverityLevel:
    """Return the level of a ``severity`` label's value."""
    return _LEVELS.get(severity.lower(), SeverityLevel.UNSPECIFIED)


@dataclass(frozen=True, slots=True)
class ActiveAlert:
    """A pending or firing alert, and the silence that applies to it."""

    alert: Alert
    silence: Silence | None

    @property
    def status(self) -> AlertStatus:
        if self.silence is not None:
            return AlertStatus.SILENCED
        return AlertStatus.FIRING if self.alert.state is AlertState.FIRING else AlertStatus.PENDING

    @property
    def severity(self) -> str:
        return dict(self.alert.labels).get("severity", "")

    @property
    def level(self) -> SeverityLevel:
        return severity_level(self.severity)

    @property
    def runbook_url(self) -> str:
        """The alert's ``runbook_url`` or ``runbook`` annotation, or an empty string if neither is an HTTP
        or HTTPS URL.
        """
        annotations = dict(self.alert.annotations)
        texts = (annotations.get(name, "").strip() for name in ("runbook_url", "runbook"))
        return next(filter(_WEB_URL.fullmatch, texts), "")


@dataclass(frozen=True, slots=True)
class AlertGroup:
    """The active alerts of one rule."""

    id: str  #: stays the same while alerts start and resolve
    tenant: str
    rule: Rule
    alerts: tuple[ActiveAlert, ...]  #: at least one, the most urgent first


def group_alerts(stored_groups: Iterable[StoredRuleGroup], silences: Sequence[Silence] = ()) -> list[AlertGroup]:
    """Return one group for each rule that has active alerts. The group with the most urgent alert comes first."""
    groups = []
    for stored in stored_groups:
        states = stored.states()
        for key, rule in zip(stored.group.rule_keys(), stored.group.rules, strict=True):
            alerts = [
                ActiveAlert(alert, silence_of(alert.labels, silences, alert.former_names))
                for alert in (states[key].alerts if key in states else ())
                if alert.state is not AlertState.RESOLVED
            ]
            if alerts:
                identity = msgspec.json.encode([stored.tenant, stored.namespace, stored.group.name, key])
                ordered = tuple(sorted(alerts, key=_most_urgent_first))
                groups.append(AlertGroup(xxhash.xxh3_64_hexdigest(identity), stored.tenant, rule, ordered))
    return sorted(groups, key=lambda group: _most_urgent_first(group.alerts[0]))


def _most_urgent_first(alert: ActiveAlert) -> tuple[int, int, Texts]:
    return -alert.status, -alert.level, alert.alert.labels


def common_pairs(sets: Sequence[Texts]) -> dict[str, str]:
    """Return the name-value pairs that all label or annotation sets share."""
    return dict(sorted(set(sets[0]).intersection(*sets[1:]))) if sets else {}
