"""Converts a webhook message into the requests that a chat or on-call service accepts.

Every message has ``text``, in which untrusted values are code spans (:mod:`ingest.text.chat_text`). Those of alerts
also have Alertmanager's fields.

One table converts webhook messages for other services. We rejected Apprise: each plugin opens its own connections, so
forbidden networks and a total deadline could not be enforced. For the same reason, Django builds a mail, but
``smtplib`` sends it.
"""

import html
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final
from urllib.parse import urlsplit

import xxhash

from ingest.alerting.rules.alert_groups import SeverityLevel, severity_level
from ingest.text.receiver_urls import MessageFormat, query_parameters, without_query
from phlareweb.common.text.urls import ServerUrl

WebhookMessage = Mapping[str, Any]
#: URLs with their JSON bodies. They are posted in order, and all are repeated if one fails.
PostRequests = Iterator[tuple[ServerUrl, Any]]

_CODE_SPAN: Final = re.compile(r"`([^`\n]*)`")
#: ntfy turns a message of 4 096 bytes into an attachment.
_MAX_NTFY_BYTES: Final = 4000
_NTFY_DEFAULT_PRIORITY, _NTFY_HIGH_PRIORITY = 3, 4
_MAX_PAGERDUTY_SUMMARY_BYTES: Final = 1024


def plain_text(message: WebhookMessage) -> str:
    """Return the text for a service that renders no markup."""
    return _CODE_SPAN.sub(r"\1", message["text"])


def _webhook(address: ServerUrl, message: WebhookMessage) -> PostRequests:
    yield address, message


def _teams(address: ServerUrl, message: WebhookMessage) -> PostRequests:
    # Unlike a TextBlock, a TextRun renders no Markdown.
    link = _link(message)
    lines = [line for line in plain_text(message).split("\n") if line and line != link]
    card = {
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": [{"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line}]} for line in lines],
        "actions": [{"type": "Action.OpenUrl", "title": "Open", "url": link}] if link else [],
        "msteams": {"width": "Full"},
    }
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None, "content": card}
    yield address, {"type": "message", "attachments": [attachment]}


def _google_chat(address: ServerUrl, message: WebhookMessage) -> PostRequests:
    # Unknown fields are rejected. The word joiner keeps a value such as <users/all> from becoming a mention.
    yield address, {"text": _CODE_SPAN.sub(lambda span: span[0].replace("<", "<\u2060"), message["text"])}


def _telegram(address: ServerUrl, message: WebhookMessage) -> PostRequests:
    text = _CODE_SPAN.sub(r"<code>\1</code>", html.escape(message["text"], quote=False))
    options = {"parse_mode": "HTML", "link_preview_options": {"is_disabled": True}}
    yield without_query(address), {**query_parameters(address), **options, "text": text}


def _ntfy(address: ServerUrl, message: WebhookMessage) -> PostRequests:
    # Only the root URL takes JSON; a topic's URL would display it.
    url, worst, link = urlsplit(address.url), _worst_firing(message), _link(message)
    root, _, topic = url.path.rpartition("/")
    body = {
        "topic": topic,
        "message": _truncated(plain_text(message), _MAX_NTFY_BYTES),
        "priority": _NTFY_HIGH_PRIORITY
        if worst and _level(worst) is SeverityLevel.CRITICAL
        else _NTFY_DEFAULT_PRIORITY,
    }
    yield replace(address, url=url._replace(path=f"{root}/").geturl()), body | ({"click": link} if link else {})


def _pagerduty(address: ServerUrl, message: WebhookMessage) -> PostRequests:
    """Return the PagerDuty events that leave one alert open while the group fires, and none afterwards.

    A second trigger of an open alert only adds a log entry, so each urgency has its own key. PagerDuty ignores the
    resolution of a key that is not open.
    """
    group, worst = xxhash.xxh128_hexdigest(message["groupKey"].encode()), _worst_firing(message)
    target, event = without_query(address), {"routing_key": query_parameters(address)["routing_key"]}
    low_key, high_key = f"{group}-low", f"{group}-high"
    resolved_keys = [low_key, high_key]
    if worst:
        labels, level = worst["labels"], _level(worst)
        summary = worst["annotations"].get("summary") or labels["alertname"]
        payload = {
            "summary": _truncated(summary, _MAX_PAGERDUTY_SUMMARY_BYTES),
            "source": labels.get("service_name") or "phlareweb",
            "severity": level.name.lower(),
            "custom_details": {"text": plain_text(message), "labels": labels},
        }
        links = [{"href": worst["generatorURL"], "text": "Open in phlareweb"}] if worst["generatorURL"] else []
        key = high_key if level >= SeverityLevel.ERROR else low_key
        resolved_keys.remove(key)
        yield target, {**event, "event_action": "trigger", "dedup_key": key, "payload": payload, "links": links}
    for key in resolved_keys:
        # A truncated list may omit the alerts that still fire.
        if message["status"] == "resolved" or not message["truncatedAlerts"]:
            yield target, {**event, "event_action": "resolve", "dedup_key": key}


#: All formats but mail.
REQUESTS_BY_FORMAT: Final[Mapping[MessageFormat, Callable[[ServerUrl, WebhookMessage], PostRequests]]] = {
    MessageFormat.WEBHOOK: _webhook,
    MessageFormat.TEAMS: _teams,
    MessageFormat.GOOGLE_CHAT: _google_chat,
    MessageFormat.TELEGRAM: _telegram,
    MessageFormat.NTFY: _ntfy,
    MessageFormat.PAGERDUTY: _pagerduty,
}


def _worst_firing(message: WebhookMessage) -> Mapping[str, Any] | None:
    firing: list[Mapping[str, Any]] = [alert for alert in message.get("alerts", ()) if alert["status"] == "firing"]
    return max(firing, key=_level, default=None)


def _level(alert: Mapping[str, Any]) -> SeverityLevel:
    """Return the alert's severity as one of PagerDuty's four levels. As in Alertmanager, the default is error."""
    level = severity_level(alert["labels"].get("severity", ""))
    return SeverityLevel.ERROR if level is SeverityLevel.UNSPECIFIED else level


def _link(message: WebhookMessage) -> str:
    return next((alert["generatorURL"] for alert in message.get("alerts", ())), "")


def _truncated(text: str, max_bytes: int) -> str:
    if len(encoded := text.encode()) <= max_bytes:
        return text
    return encoded[: max_bytes - len("…".encode())].decode(errors="ignore") + "…"
