"""Notification payloads in the formats of the Alertmanager API and of Alertmanager webhooks."""

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import urlencode

import xxhash

from ingest.alerting.rules.alert_groups import common_pairs
from ingest.alerting.rules.alerts import ESCALATION_LABEL, INCIDENT_LABEL, Alert, AlertState
from ingest.alerting.rules.hanging_calls import MEASURE_LABEL
from ingest.alerting.rules.notifier import AlertOrigin
from ingest.alerting.rules.templates import Piece
from ingest.profiles.calls import handler_of
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.promql.formatting import duration_text
from ingest.text.chat_text import Escape, escape_for, fit_lines, max_characters_for
from phlareweb.common.text.units import counted

#: Maximum alerts per webhook message. The number of omitted alerts is sent as ``truncatedAlerts``.
MAX_LISTED: Final = 100
#: Interval at which an alert is resent to Alertmanager.
AGAIN_MS: Final = 60_000
#: Alertmanager resolves an alert that has not been resent for this many intervals.
_MISSED: Final = 4
#: Links start this long before the alert, to show the earlier behaviour for comparison.
_BEFORE_MS: Final = 30 * 60_000


def explore_path(alert: Alert, tenant: str) -> str:
    """Return the path of the page with the alert's service and time range, or "" if it has no service label."""
    labels = dict(alert.labels)
    if INCIDENT_LABEL in labels:
        return f"/incidents?{urlencode({'id': labels[INCIDENT_LABEL], **({'tenant': tenant} if tenant else {})})}"
    if "service_name" not in labels:
        return ""
    path, parameters = _page(labels)
    parameters |= {"from": str(alert.active_ms - _BEFORE_MS), "until": str(alert.resolved_ms or ""), "tenant": tenant}
    return f"{path}?{urlencode({name: text for name, text in parameters.items() if text})}"


def _page(labels: Mapping[str, str]) -> tuple[str, dict[str, str]]:
    service, measure, handler = labels["service_name"], labels.get(MEASURE_LABEL), handler_of(labels)
    if measure is None:
        query = selector_text([Matcher("service_name", "=", service)])
        return "/explore", {"query": query, "type": labels.get("profile_type", "")}
    if handler is None:
        return "/service", {"service": service, "tab": measure if measure in ("memory", "deaths") else ""}
    return "/endpoint", {"service": service, **handler.labels, "show": "failed" if measure == "failures" else ""}


def for_alertmanager(origin: AlertOrigin, alerts: Sequence[Alert], now_ms: int) -> list[Any]:
    """Return the body of ``POST /api/v2/alerts``."""
    return [
        {
            "labels": dict(alert.labels),
            "annotations": dict(alert.annotations),
            "startsAt": timestamp(alert.fired_ms),
            "endsAt": timestamp(alert.resolved_ms or now_ms + _MISSED * max(AGAIN_MS, origin.every_ms)),
            "generatorURL": _generator_url(origin, alert),
        }
        for alert in alerts
    ]


def for_webhook(
    origin: AlertOrigin,
    changed: Sequence[Alert],
    firing: Sequence[Alert],
    host: str,
    max_listed: int = MAX_LISTED,
    silenced: int = 0,
) -> dict[str, Any]:
    """Return the payload for the webhook at ``host``, as Alertmanager sends it with ``group_by: [alertname]``.

    ``changed`` are the alerts of one rule that have fired or resolved, and ``firing`` are all firing alerts of the
    same name. On-call tools close an incident when its ``groupKey`` is resolved, so the payload describes the whole
    group. Chat services display ``text``, which has only the changes. Each incident is a group of its own.

    ``silenced`` alerts of the group still fire. They count as truncated, so the group stays open without naming them.
    """
    group = {
        label: text for label, text in changed[0].labels if label in ("alertname", INCIDENT_LABEL, ESCALATION_LABEL)
    }
    name, is_incident = group["alertname"], INCIDENT_LABEL in group
    group_key = ", ".join(f"{label}={_quoted(text)}" for label, text in group.items())
    # Changes come first, so that truncation drops what the receiver knows. If an edited rule has resolved an alert
    # that its new version fires, the alert is firing.
    alerts = list({alert.labels: alert for alert in (changed if is_incident else (*changed, *firing))}.values())
    silenced = 0 if is_incident else silenced
    route = f"{{}}/{{tenant={_quoted(origin.tenant)}}}" if origin.tenant else "{}"
    return {
        "version": "4",
        "groupKey": f"{route}:{{{group_key}}}",
        "truncatedAlerts": max(0, len(alerts) - max_listed) + silenced,
        "status": "firing" if silenced or any(alert.state is AlertState.FIRING for alert in alerts) else "resolved",
        "receiver": "phlareweb",
        "groupLabels": group,
        "commonLabels": common_pairs([alert.labels for alert in alerts]),
        "commonAnnotations": common_pairs([alert.annotations for alert in alerts]),
        "externalURL": f"{origin.site}/alerts" if origin.site else "",
        "alerts": [_for_webhook(origin, alert) for alert in alerts[:max_listed]],
        "text": _incident_text(origin, changed[0], host) if is_incident else _chat_text(origin, changed, name, host),
    }


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def _chat_text(origin: AlertOrigin, alerts: Sequence[Alert], name: str, host: str) -> str:
    query = f"?{urlencode({'tenant': origin.tenant})}" if origin.tenant else ""
    link = f"{origin.site}/alerts{query}" if origin.site else "the alerts page"
    firing_first = sorted(alerts, key=lambda alert: alert.state is not AlertState.FIRING)

    def footer(omitted: int) -> str:
        return f"{counted(omitted, 'more alert')} not shown. See {link}" if omitted else f"See {link}"

    lines = [_sentence(alert, name, escape_for(host)) for alert in firing_first]
    return fit_lines(lines, max_characters_for(host), footer)


def _incident_text(origin: AlertOrigin, alert: Alert, host: str) -> str:
    link = _generator_url(origin, alert)
    lines = [sentence(alert.summary, escape_for(host)), link]
    return fit_lines(lines, max_characters_for(host), lambda _: link).rstrip()


def _for_webhook(origin: AlertOrigin, alert: Alert) -> dict[str, Any]:
    texts = "\xff".join(text for pair in alert.labels for text in pair)
    return {
        "status": alert.state.value,
        "labels": dict(alert.labels),
        "annotations": dict(alert.annotations),
        "startsAt": timestamp(alert.fired_ms),
        "endsAt": timestamp(alert.resolved_ms) if alert.resolved_ms else "0001-01-01T00:00:00Z",
        "generatorURL": _generator_url(origin, alert),
        "fingerprint": xxhash.xxh64_hexdigest(texts.encode()),
    }


def sentence(pieces: Iterable[Piece], escape: Escape) -> str:
    """Join template pieces for a chat message, escaping substituted values but not the rule author's text."""
    return "".join(piece.text if piece.is_written else escape(piece.text) for piece in pieces)


def _sentence(alert: Alert, name: str, escape: Escape) -> str:
    summary = sentence(alert.summary, escape)
    if not summary:
        summary = ", ".join(f"{escape(label)}={escape(text)}" for label, text in alert.labels if label != "alertname")
    if alert.is_rule_removed:
        return f"Closed, because its rule was deleted or changed: {escape(name)}: {summary}"
    if alert.resolved_ms:
        lasted = duration_text((alert.resolved_ms - alert.fired_ms) // 1000 * 1000)
        return f"Resolved after {lasted}: {escape(name)}: {summary}"
    return f"Firing: {escape(name)}: {summary}"


def _generator_url(origin: AlertOrigin, alert: Alert) -> str:
    return f"{origin.site}{explore_path(alert, origin.tenant) or '/alerts'}" if origin.site else ""


def timestamp(time_ms: int) -> str:
    """Format a timestamp as RFC 3339 in UTC, which Go's JSON decoder expects."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
