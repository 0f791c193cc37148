"""Sends notifications to alert and release receivers, and records the results."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from typing import Any, Final

import structlog

from ingest.adapters.alerting.mail import send_mail
from ingest.adapters.alerting.receiver_records import (
    NotificationSubject,
    ReceiverInfo,
    ReceiverKind,
    ReceiverRecords,
    ReceiverTestRequest,
)
from ingest.adapters.alerting.webhook import DeliveryResult, post
from ingest.adapters.write_path.metrics import count_message
from ingest.alerting.rules import payloads
from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.notifier import AlertOrigin, FiringAlerts
from ingest.alerting.rules.service_payloads import REQUESTS_BY_FORMAT, plain_text
from ingest.alerting.rules.templates import Piece
from ingest.clock import unix_ms
from ingest.insights.releases.analysis.comparison import Comparison, ComparisonVerdict
from ingest.insights.releases.detection import Release
from ingest.insights.releases.notification import Message, message_of
from ingest.insights.releases.status import ReleaseStatus
from ingest.profiles.comparison_side import SideSize
from ingest.querier.types import UnavailableError
from ingest.text.chat_text import Escape, escape_for, fit_lines, is_chat_host, max_characters_for
from ingest.text.networks import NetworkBlocklist
from ingest.text.receiver_urls import MessageFormat
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.urls import ServerUrl

log = structlog.get_logger(__name__)

#: Relative to an Alertmanager's base URL.
_ALERTS_PATH: Final = "/api/v2/alerts"
_CHECK_URL: Final = "Check that the URL is an incoming webhook of the chosen service. For Discord, append /slack."
_CHECK_PARAMETERS: Final = "Check the key, topic or recipient in the URL."
#: Problem and advice by HTTP status. A bot has no user name or password.
_TELEGRAM_PROBLEMS: Final = {
    401: ("Telegram rejects the bot's token", "Check the token in the URL."),
    403: ("The bot may not write to this chat", "Start or unblock the bot, or add it to the group or channel."),
}
_CPU: Final = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")


@dataclass(frozen=True, slots=True)
class ReceiverEndpoint:
    """A notification receiver with its full URL. The URL is secret."""

    named: ReceiverInfo
    address: ServerUrl
    site_url: str = ""  #: where the admin who added it reached this site
    message_format: MessageFormat = MessageFormat.WEBHOOK
    added_ms: int = 0  #: when an admin added it; 0 if unknown

    @property
    def escape(self) -> Escape:
        """The function that escapes names in messages to this receiver."""
        return escape_for(self.address.host)

    @property
    def is_chat(self) -> bool:
        """Whether the receiver is known to only display messages, and so has no alerts that must be resolved."""
        if self.message_format is MessageFormat.WEBHOOK:
            return is_chat_host(self.address.host)
        return self.message_format is not MessageFormat.PAGERDUTY

    def send(self, message: Any, path: str, headers: Mapping[str, str], blocklist: NetworkBlocklist) -> DeliveryResult:
        """Send a message in the receiver's format."""
        if self.message_format is MessageFormat.MAIL:
            return send_mail(self.address, plain_text(message), blocklist)
        result = DeliveryResult()
        for address, body in REQUESTS_BY_FORMAT[self.message_format](self.address, message):
            if (result := post(address, path, body, headers, blocklist)).problem:
                break
        if self.message_format is MessageFormat.TELEGRAM and result.status in _TELEGRAM_PROBLEMS:
            problem, advice = _TELEGRAM_PROBLEMS[result.status]
            return replace(result, problem=f"{problem} (HTTP {result.status}).", advice=advice)
        return result


@dataclass(frozen=True, slots=True)
class NotificationSender:
    """Sends notifications and records the results."""

    records: ReceiverRecords
    blocklist: NetworkBlocklist  #: applies to the receivers that tenants' admins add

    def notify_of_alerts(
        self,
        endpoint: ReceiverEndpoint,
        about: AlertOrigin,
        alerts: Sequence[Alert],
        now_ms: int,
        firing: Callable[[AlertOrigin, str], FiringAlerts] = lambda _about, _name: FiringAlerts(),
    ) -> DeliveryResult:
        """Send the alerts of one rule to an Alertmanager or a webhook.

        ``firing`` reads the tenant's firing alerts of a name, which may belong to several rules.
        """
        subject = NotificationSubject(about.tenant, dict(alerts[0].labels)["alertname"])
        if endpoint.named.kind is not ReceiverKind.WEBHOOK:
            headers = {"X-Scope-OrgID": about.tenant} if about.tenant else {}
            message = payloads.for_alertmanager(about, alerts, now_ms)
            return self.deliver(endpoint, subject, message, _ALERTS_PATH, headers)
        # Under the lock, the message that arrives last has the newest status, whichever worker sends it.
        with self.records.exclusive(endpoint.named, subject):
            listed, silenced = firing(about, subject.name)
            payload = partial(payloads.for_webhook, about, alerts, listed, endpoint.address.host, silenced=silenced)
            result = self.deliver(endpoint, subject, payload())
            if result.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                return self.deliver(endpoint, subject, payload(max_listed=1))
        return result

    def announce(
        self, endpoint: ReceiverEndpoint, subject: NotificationSubject, message: Message, link: str
    ) -> DeliveryResult:
        """Send a release notification or a report. If its ``text`` is too long, the end is replaced by ``link``."""
        footer = f"Shortened. See {link}" if link else "Shortened."
        text = fit_lines(message["text"].split("\n"), max_characters_for(endpoint.address.host), lambda _: footer)
        return self.deliver(endpoint, subject, {**message, "text": text})

    def deliver(
        self,
        endpoint: ReceiverEndpoint,
        subject: NotificationSubject,
        message: Any,
        path: str = "",
        headers: Mapping[str, str] = frozendict(),
    ) -> DeliveryResult:
        """Send a message and record the result. Nothing is sent during the receiver's ``Retry-After``."""
        with suppress(UnavailableError):  # an early message is better than a lost one
            if seconds := self.records.pause_seconds(endpoint.named):
                problem = f"The receiver has asked for a pause (Retry-After), which ends in {seconds} s."
                return DeliveryResult(problem=problem, advice="Notifications are sent after it.")
        is_added = endpoint.named.is_added
        result = endpoint.send(message, path, headers, self.blocklist if is_added else NetworkBlocklist())
        if is_added:  # a tenant's admin must not be able to read from hosts in the workers' network
            advice = _CHECK_URL if endpoint.message_format is MessageFormat.WEBHOOK else _CHECK_PARAMETERS
            result = replace(result, said="", advice=advice if result.is_rejection else result.advice)
        return self.note(endpoint, subject, result)

    def note(self, endpoint: ReceiverEndpoint, subject: NotificationSubject, result: DeliveryResult) -> DeliveryResult:
        """Record a delivery result, and log when a receiver starts failing or recovers."""
        named = endpoint.named
        if not result.problem:
            event, outcome = "receiver_recovered", "taken"
        elif result.is_rejection:
            event, outcome = "message_refused", "refused"
        else:
            event, outcome = "receiver_failed", "failed"
        count_message("added" if named.is_added else named.name, outcome)
        if self._record_result(named, subject, result):
            found = {"problem": result.problem, "hint": result.advice, "answer": result.said}
            found |= {"tenant": subject.tenant, "about": subject.name} if result.is_rejection else {}
            emit = log.warning if result.problem else log.info
            fields = {name: text for name, text in found.items() if text}
            emit(event, receiver=named.name, address=named.origin, **fields)
        return result

    def _record_result(self, named: ReceiverInfo, subject: NotificationSubject, result: DeliveryResult) -> bool:
        """Record a delivery result, and return whether it differs from the previous result."""
        try:
            if result.retry_after_seconds and not result.is_rejection:
                self.records.pause(named, result.retry_after_seconds)
            if result.is_rejection:
                return self.records.record_rejection(named, subject, f"{result.problem} {result.said}".strip())
            before = self.records.note(named, result, unix_ms())
            if not result.problem:
                self.records.clear_rejection(named, subject)
        except UnavailableError:
            return bool(result.problem)
        return result.problem != before

    def send_test(
        self, endpoint: ReceiverEndpoint, order: ReceiverTestRequest, site: str, now_ms: int
    ) -> DeliveryResult:
        """Send a test notification in the same format as a real notification.

        Its success shows that the receiver has been repaired. A message that it still rejects is recorded again at its
        next retry.
        """
        result = self._deliver_test(endpoint, order, site, now_ms)
        if not result.problem:
            with suppress(UnavailableError):
                self.records.clear_rejections(endpoint.named, order.tenant)
        return result

    def _deliver_test(
        self, endpoint: ReceiverEndpoint, order: ReceiverTestRequest, site: str, now_ms: int
    ) -> DeliveryResult:
        summary = (Piece("Test by ", True), Piece(order.by, False), Piece(" from phlareweb; nothing is wrong.", True))
        if endpoint.named.kind is ReceiverKind.RELEASE_WEBHOOK:
            nothing = Comparison(SideSize(0, 0), SideSize(0, 0), ComparisonVerdict.EQUAL)
            release, status = Release("test", "2", now_ms, "1"), ReleaseStatus(is_withdrawn=False, is_rollback=False)
            message = message_of(order.tenant, release, status, nothing, _CPU, endpoint.escape)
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
