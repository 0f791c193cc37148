"""Findings about firing alerts: one per rule."""

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final
from urllib.parse import urlencode

from msgspec.structs import replace

from ingest.alerting.rules.alert_groups import ActiveAlert, AlertGroup, common_pairs
from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.groups import Rule
from ingest.alerting.rules.hanging_calls import MEASURE_LABEL
from ingest.alerting.rules.payloads import explore_path
from ingest.insights.findings.findings import Finding, Link, Sparkline
from ingest.insights.findings.kinds import FindingKind

#: Maximum number of alerts whose labels a finding lists.
_MAX_LISTED: Final = 6
#: Larger than the number of alerts that a rule can have, so that findings are ranked by severity before alert count.
_LEVEL_FACTOR: Final = 10_000.0
#: What the rules of the alert form measure, and in which unit.
_MEASURES: Final = {
    "duration": ("duration", "seconds"),
    "failures": ("failed calls", "share"),
    "stuck": ("stuck calls", ""),
    "deaths": ("deaths in five minutes", ""),
    "cpu": ("CPU", "cores"),
    "memory": ("memory in use", "bytes"),
}
#: The ways in which an annotation can format the value of its rule, by the unit that they imply.
_FORMATS: Final = {
    "share": re.compile(r"\$value\s*\|\s*humanizePercentage\s*-?}}|humanizePercentage\s+\$value\s*-?}}"),
    "seconds": re.compile(r"\$value\s*\|\s*humanizeDuration\s*-?}}|humanizeDuration\s+\$value\s*-?}}"),
    "bytes": re.compile(r"(\$value\s*\|\s*humanize(1024)?|humanize(1024)?\s+\$value)\s*-?}} ?B\b"),
}


def of_alerts(
    groups: Iterable[AlertGroup], tenant: str, charts: Mapping[str, Sparkline], may_silence: bool
) -> Iterator[Finding]:
    """Yield a finding for each rule with firing alerts. ``charts`` is keyed by :func:`alert_subject`.

    A finding describes the alerts that are not silenced. If all of a rule's alerts are silenced, the finding is marked
    as silenced and has the lowest severity.
    """
    for group in groups:
        firing = [alert for alert in group.alerts if alert.alert.state is AlertState.FIRING]
        if not firing:
            continue
        unsilenced = [active for active in firing if active.silence is None]
        shown = unsilenced or firing
        alerts, first = [active.alert for active in shown], shown[0]
        page = f"/alerts?{urlencode({'rule': group.id})}"
        service = dict(common_pairs([alert.labels for alert in alerts])).get("service_name", "")
        yield Finding(
            kind=FindingKind.ALERT,
            subject=group.id,
            service=service,
            text=_text(group.rule.name, alerts),
            path=explore_path(min(alerts, key=lambda alert: alert.active_ms), tenant) if service else page,
            since_ms=min(alert.fired_ms for alert in alerts),
            size=_LEVEL_FACTOR**first.level * len(alerts) if unsilenced else 0.5,
            chart=_up_to_date(charts.get(alert_subject(first.alert)), first.alert) if len(alerts) == 1 else None,
            more=tuple(_links(first, page, may_silence)),
            severity=first.severity,
            level=first.level.name.lower() if unsilenced else "silenced",
            details=_details(alerts),
        )


def alert_subject(alert: Alert) -> str:
    """Return a key that identifies an alert by its labels."""
    return "\0".join(text for pair in alert.labels for text in pair)


def charted_quantity(rule: Rule) -> tuple[str, str]:
    """Return the name and the unit of a rule's value. PromQL has no units, so only the rule can state one."""
    texts = " ".join(text for _, text in rule.annotations)
    unit = next((unit for unit, pattern in _FORMATS.items() if pattern.search(texts)), "")
    return _MEASURES.get(dict(rule.labels).get(MEASURE_LABEL, ""), ("value of its rule", unit))


def _up_to_date(chart: Sparkline | None, alert: Alert) -> Sparkline | None:
    """Append the alert's current value, because the stored chart may end minutes before the alert began."""
    if chart is None or not math.isfinite(alert.value):
        return chart
    return replace(chart, values=(*chart.values, alert.value))


def _text(name: str, alerts: Sequence[Alert]) -> str:
    summary, *others = ("".join(piece.text for piece in alert.summary) for alert in alerts)
    if any(other != summary for other in others) and summary:
        return f"The alert {name} is firing: {summary} (and {len(others)} more)"
    text = f"The alert {name} is firing ({len(alerts)} alerts)" if others else f"The alert {name} is firing"
    return f"{text}: {summary}" if summary else text


def _details(alerts: Sequence[Alert]) -> tuple[str, ...]:
    """Return the label texts that identify the alerts.

    For a single alert, return its labels. For several alerts, return only the labels that differ between them.
    """
    if len(alerts) == 1:
        return tuple(
            f"{name}={text}" for name, text in alerts[0].labels if name not in ("alertname", "severity", MEASURE_LABEL)
        )
    common = common_pairs([alert.labels for alert in alerts])
    listed = (
        ", ".join(f"{name}={text}" for name, text in alert.labels if name not in common)
        for alert in alerts[:_MAX_LISTED]
    )
    omitted = len(alerts) - _MAX_LISTED
    return (*filter(None, listed), *([f"and {omitted} more"] if omitted > 0 else []))


def _links(first: ActiveAlert, page: str, may_silence: bool) -> Iterator[Link]:
    if first.runbook_url:
        yield Link("Runbook", first.runbook_url)
    yield Link("Details", page)
    if may_silence and first.silence is None:
        yield Link("Silence", f"{page}&silence=1")
