"""Sends messages to receivers of alerts and releases, and writes down what became of them."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

import structlog

from ingest.adapters.alerting.receiver_records import (
    NotificationSubject,
    ReceiverInfo,
    ReceiverKind,
    ReceiverRecords,
    ReceiverTestRequest,
)
from ingest.adapters.alerting.webhook import DeliveryResult, post
from ingest.adapters.write_path.metrics import count_message
from ingest.profiles.comparison.comparison import Comparison, ComparisonVerdict, SideSize
from ingest.profiles.labels.profile_type import ProfileType
from ingest.querier.release_watch import message_of
from ingest.querier.releases import Release
from ingest.querier.types import UnavailableError
from ingest.rules import payloads
from ingest.rules.alerts import Alert, AlertState
from ingest.rules.notifier import AlertOrigin
from ingest.rules.templates import Piece
from ingest.text.chat_text import Escape, escape_for
from ingest.text.urls import ServerUrl

log = structlog.get_logger(__name__)

#: Below the address of an Alertmanager.
_ALERTS_PATH: Final = "/api/v2/alerts"
_CPU: Final = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")


@dataclass(frozen=True, slots=True)
class ReceiverEndpoint:
    """A receiver as workers reach it."""

    named: ReceiverInfo
    address: ServerUrl

    @property
    def escape(self) -> Escape:
        """Escapes names in messages to this receiver."""
        return escape_for(self.address.host)


@dataclass(frozen=True, slots=True)
class NotificationSender:
    """Sends messages to endpoints."""

    records: ReceiverRecords

    def notify_of_alerts(
        self, endpoint: ReceiverEndpoint, about: AlertOrigin, alerts: Sequence[Alert], now_ms: int
    ) -> DeliveryResult:
        """Send the alerts of one rule to an Alertmanager or a webhook."""
        subject = NotificationSubject(about.tenant, dict(alerts[0].labels)["alertname"])
        if endpoint.named.kind is ReceiverKind.WEBHOOK:
            return self.deliver(endpoint, subject, payloads.for_webhook(about, alerts, endpoint.escape))
        headers = {"X-Scope-OrgID": about.tenant} if about.tenant else {}
        return self.deliver(endpoint, subject, payloads.for_alertmanager(about, alerts, now_ms), _ALERTS_PATH, headers)

    def deliver(
        self,
        endpoint: ReceiverEndpoint,
        subject: NotificationSubject,
        message: Any,
        path: str = "",
        headers: Mapping[str, str] = MappingProxyType({}),
    ) -> DeliveryResult:
        """Send a message, and write down what became of it."""
        return self.note(endpoint, subject, post(endpoint.address, path, message, headers))

    def note(self, endpoint: ReceiverEndpoint, subject: NotificationSubject, answer: DeliveryResult) -> DeliveryResult:
        """Write down the fate of a message, and say aloud when a receiver begins or ceases to fail."""
        named = endpoint.named
        if not answer.problem:
            event, outcome = "receiver_recovered", "taken"
        elif answer.is_refusal:
            event, outcome = "message_refused", "refused"
        else:
            event, outcome = "receiver_failed", "failed"
        count_message(named.name, outcome)
        if self._is_news(named, subject, answer):
            found = {"problem": answer.problem, "hint": answer.advice, "answer": answer.said}
            found |= {"tenant": subject.tenant, "about": subject.name} if answer.is_refusal else {}
            say = log.warning if answer.problem else log.info
            told = {name: text for name, text in found.items() if text}
            say(event, receiver=named.name, address=named.origin, **told)
        return answer

    def _is_news(self, named: ReceiverInfo, subject: NotificationSubject, answer: DeliveryResult) -> bool:
        """Write down what became of a message; returns whether the one before fared otherwise."""
        try:
            if answer.is_refusal:
                return self.records.record_rejection(named, subject, f"{answer.problem} {answer.said}".strip())
            before = self.records.note(named, answer, time.time_ns() // 1_000_000)
            if not answer.problem:
                self.records.clear_rejection(named, subject)
        except UnavailableError:
            return bool(answer.problem)
        return answer.problem != before

    def send_test(
        self, endpoint: ReceiverEndpoint, order: ReceiverTestRequest, site: str, now_ms: int
    ) -> DeliveryResult:
        """Send a message that reads like any other of its kind."""
        summary = (Piece("Test by ", True), Piece(order.by, False), Piece(" from phlareweb; nothing is wrong.", True))
        if endpoint.named.kind is ReceiverKind.RELEASE_WEBHOOK:
            nothing = Comparison(SideSize(0, 0), SideSize(0, 0), ComparisonVerdict.EQUAL)
            message = message_of(order.tenant, Release("test", "2", now_ms, "1"), nothing, _CPU, endpoint.escape)
            return self.deliver(
                endpoint,
                NotificationSubject(order.tenant, "test"),
                {**message, "text": payloads.sentence(summary, endpoint.escape)},
            )
        text = "".join(piece.text for piece in summary)
        labels = (("alertname", "TestAlert"), ("severity", "none"))
        alert = Alert(
            labels, (("summary", text),), 1.0, now_ms, state=AlertState.FIRING, fired_ms=now_ms, summary=summary
        )
        about = AlertOrigin(site, order.tenant, payloads.AGAIN_MS)
        return self.notify_of_alerts(endpoint, about, [alert], now_ms)
