"""Tracks incidents, and sends their messages."""

import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import structlog
from django.conf import settings
from msgspec.structs import replace

from ingest.adapters.alerting.receiver_records import ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.insights import destination_records, finding_records, incident_records
from ingest.alerting.rules.alerts import AlertState, LastNotification
from ingest.alerting.rules.evaluation import RetryLaterError, RuleState
from ingest.alerting.rules.notifier import AlertOrigin, PendingNotifications
from ingest.application import receivers
from ingest.application.incidents import retention_periods
from ingest.application.rule_groups import shown_tenant
from ingest.clock import unix_ms
from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.findings import Finding
from ingest.insights.incidents.symptoms import symptoms_of
from ingest.insights.incidents.watch import update_incidents
from ingest.insights.incidents.wording import as_alert, superseded_alert
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.service_stats.destinations import match_destinations, read_traffic
from ingest.jobs import rules
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.wiring import processes
from ingest.wiring.singleton import singleton
from phlareweb.common.time_units import MS_PER_MINUTE

log = structlog.get_logger(__name__)

#: Alertmanager resolves an alert after four such intervals without a resend, which must outlast a restart.
_ALERT_INTERVAL_MS: Final = 15 * MS_PER_MINUTE
#: Destinations are matched again after this many ticks, or after this many times the last duration if that is longer.
_MATCH_TICKS, _MATCH_PAUSE_FACTOR = 4, 500
_MAX_MATCH_PAUSE_SECONDS: Final = 600


def follow(tenant: str, is_active: bool, is_unsettled: bool) -> None:
    """Turn a tenant's stored findings into incidents, and queue the due messages. The next tick retries."""
    try:
        findings = finding_records.read_state(tenant).findings if is_active else []
        if not (is_unsettled or symptoms_of(findings, unix_ms())):
            return
        try:
            update(tenant, findings, unix_ms())
        finally:  # messages that are already due do not depend on it
            notifiers = {notifier.receiver.name: notifier for notifier in rules.notifiers_of(tenant)}
            for receiver, incident_id, pending in due_notifications(tenant, unix_ms):
                if receiver in notifiers:
                    notifiers[receiver].enqueue((tenant, incident_id), pending)
    except (UnavailableError, RetryLaterError) as error:
        log.warning("incidents_not_tracked", tenant=tenant, problem=str(error))


def update(tenant: str, findings: Sequence[Finding], now_ms: int) -> None:
    """Advance a tenant's stored incidents. Raises UnavailableError."""
    known, reader = incident_records.tracked_incidents(tenant, now_ms), ProcessStateReader(processes.get_querier())
    links, kinds = destination_records.links(tenant), CallKinds(processes.get_limits(tenant).health_check_routes)
    updated = update_incidents(reader, tenant, known, findings, links, now_ms, kinds, finding_records.aside(tenant, ""))
    incident_records.save(tenant, known, updated, _subscribers(tenant), now_ms)


def due_notifications(tenant: str, clock_ms: Callable[[], int]) -> Iterator[tuple[str, str, PendingNotifications]]:
    """Yield the receiver, the incident's id and the notification of each row in the outbox. Raises UnavailableError."""
    subscribers = _subscribers(tenant)
    for delivery in incident_records.deliveries(tenant, clock_ms):
        incident, receiver = delivery.incident, delivery.receiver
        if receiver not in subscribers:
            continue
        # A receiver gets only the latest of the messages that it has missed, which says all.
        numbers = delivery.firing
        if not incident.quiet_ms or (incident.closed_ms and not numbers):
            numbers.add(len(incident.escalations_ms))
        states = {}
        for number in sorted(numbers)[-1 if subscribers[receiver].is_chat else 0 :]:
            alert = (as_alert if number == max(numbers) else superseded_alert)(incident, number)
            told = {receiver: LastNotification(AlertState.FIRING, alert.fired_ms, delivery.sent_ms)}
            states[str(number)] = RuleState(alerts=(replace(alert, told=told) if number in delivery.firing else alert,))
        site = settings.INGEST.site_url or subscribers[receiver].site_url
        origin = AlertOrigin(site, shown_tenant(tenant), _ALERT_INTERVAL_MS)
        yield receiver, incident.id, PendingNotifications(origin, states, clock_ms(), delivery)


def delete_expired() -> None:
    """Apply retention and deletions to the stored incidents. Errors are logged."""
    try:
        incident_records.delete_expired(retention_periods, unix_ms())
        destination_records.delete_unused(unix_ms())
    except UnavailableError as error:
        log.warning("incidents_not_expired", problem=str(error))


def _subscribers(tenant: str) -> dict[str, ReceiverEndpoint]:
    endpoints = *receivers.endpoints(ReceiverKind.ALERTMANAGER, ReceiverKind.WEBHOOK), *receivers.added_to(tenant)
    return {endpoint.named.key: endpoint for endpoint in endpoints if receivers.gets_incidents(endpoint.named)}


class DestinationMatcher:
    """Matches each tenant's destinations to its services, less often the longer that takes."""

    def __init__(self) -> None:
        self._due_seconds: dict[str, float] = {}  #: by tenant, on the monotonic clock

    def update(self, tenant: str) -> None:
        """Match a tenant's destinations if that is due. Errors are logged."""
        if (started := time.monotonic()) < self._due_seconds.get(tenant, started):
            return
        try:
            traffic = read_traffic(ProcessStateReader(processes.get_querier()), tenant, unix_ms())
            destination_records.save_matches(tenant, match_destinations(traffic), unix_ms())
        except (QueryRejectedError, UnavailableError) as error:
            log.warning("destinations_not_matched", tenant=tenant, problem=str(error))
        paced = min(_MATCH_PAUSE_FACTOR * (time.monotonic() - started), _MAX_MATCH_PAUSE_SECONDS)
        self._due_seconds[tenant] = started + max(_MATCH_TICKS * settings.INGEST.tick_seconds, paced)


@singleton
def get_destination_matcher() -> DestinationMatcher:
    return DestinationMatcher()
