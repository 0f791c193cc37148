"""Messages to receivers of alerts, in the format of Alertmanager's API and in that of its webhooks."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import urlencode

import xxhash

from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.rules.alerts import Alert, AlertState
from ingest.rules.groups import Texts, duration_text
from ingest.rules.notifier import AlertOrigin
from ingest.rules.templates import Piece
from ingest.text.chat_text import Escape

#: Alerts of one message; a webhook is told how many more there are.
MAX_LISTED: Final = 100
#: How often Alertmanager is told of the same alert.
AGAIN_MS: Final = 60_000
#: It takes an alert for resolved of which it does not hear for so many intervals.
_MISSED: Final = 4
#: Shown before an alert begins, so that one sees what was different.
_BEFORE_MS: Final = 30 * 60_000


def explore_path(alert: Alert, tenant: str) -> str:
    """Return the path of the page with the profiles of an alert's service at its time; empty without a service."""
    labels = dict(alert.labels)
    if "service_name" not in labels:
        return ""
    until = {"until": str(alert.resolved_ms)} if alert.resolved_ms else {}
    parameters = {
        "query": selector_text([Matcher("service_name", "=", labels["service_name"])]),
        **({"type": labels["profile_type"]} if "profile_type" in labels else {}),
        "from": str(alert.active_ms - _BEFORE_MS),
        **until,
        **({"tenant": tenant} if tenant else {}),
    }
    return f"/explore?{urlencode(parameters)}"


def for_alertmanager(about: AlertOrigin, alerts: Sequence[Alert], now_ms: int) -> list[Any]:
    """Return the body of ``POST /api/v2/alerts``."""
    return [
        {
            "labels": dict(alert.labels),
            "annotations": dict(alert.annotations),
            "startsAt": timestamp(alert.fired_ms),
            "endsAt": timestamp(alert.resolved_ms or now_ms + _MISSED * max(AGAIN_MS, about.every_ms)),
            "generatorURL": _address(about, alert),
        }
        for alert in alerts
    ]


def for_webhook(about: AlertOrigin, alerts: Sequence[Alert], escape: Escape) -> dict[str, Any]:
    """Return the message about alerts of one rule. Chats show its ``text``, where ``escape`` makes text of values."""
    name = dict(alerts[0].labels)["alertname"]
    firing = [alert for alert in alerts if alert.state is AlertState.FIRING]
    shown = [_for_webhook(about, alert) for alert in alerts[:MAX_LISTED]]
    return {
        "version": "4",
        "groupKey": f'{{}}:{{alertname="{name}"}}',
        "truncatedAlerts": max(0, len(alerts) - MAX_LISTED),
        "status": "firing" if firing else "resolved",
        "receiver": "phlareweb",
        "groupLabels": {"alertname": name},
        "commonLabels": _common([alert.labels for alert in alerts]),
        "commonAnnotations": _common([alert.annotations for alert in alerts]),
        "externalURL": f"{about.site}/alerts" if about.site else "",
        "alerts": shown,
        "text": "\n".join(_sentence(alert, name, escape) for alert in alerts[:MAX_LISTED]),
    }


def _for_webhook(about: AlertOrigin, alert: Alert) -> dict[str, Any]:
    texts = "\xff".join(text for pair in alert.labels for text in pair)
    return {
        "status": alert.state.value,
        "labels": dict(alert.labels),
        "annotations": dict(alert.annotations),
        "startsAt": timestamp(alert.fired_ms),
        "endsAt": timestamp(alert.resolved_ms) if alert.resolved_ms else "0001-01-01T00:00:00Z",
        "generatorURL": _address(about, alert),
        "fingerprint": xxhash.xxh64_hexdigest(texts.encode()),
    }


def sentence(pieces: Iterable[Piece], escape: Escape) -> str:
    """Return the text for chats: as it was written, with values as plain text."""
    return "".join(piece.text if piece.is_written else escape(piece.text) for piece in pieces)


def _sentence(alert: Alert, name: str, escape: Escape) -> str:
    told = sentence(alert.summary, escape)
    if not told:
        told = ", ".join(f"{escape(label)}={escape(text)}" for label, text in alert.labels if label != "alertname")
    if alert.resolved_ms:
        lasted = duration_text((alert.resolved_ms - alert.fired_ms) // 1000 * 1000)
        return f"Resolved after {lasted}: {escape(name)}: {told}"
    return f"Firing: {escape(name)}: {told}"


def _common(texts: Sequence[Texts]) -> dict[str, str]:
    """Return the entries that all have alike."""
    return dict(sorted(set(texts[0]).intersection(*texts[1:]))) if texts else {}


def _address(about: AlertOrigin, alert: Alert) -> str:
    return f"{about.site}{explore_path(alert, about.tenant) or '/alerts'}" if about.site else ""


def timestamp(time_ms: int) -> str:
    """Return a time as Go's JSON has it."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
