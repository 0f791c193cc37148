"""Wires up incidents. Workers track them and send their messages; web processes read them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import structlog
from django.conf import settings
from msgspec.structs import replace

from ingest.adapters.alerting import destination_records, finding_records, incident_records
from ingest.adapters.alerting.receiver_records import ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.alerting.rules.alerts import AlertState, LastNotification
from ingest.alerting.rules.evaluation import RetryLaterError, RuleState
from ingest.alerting.rules.notifier import AlertOrigin, PendingNotifications
from ingest.alerting.rules.silences import Silence, silence_of
from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.suppression import SUPPRESSED_RETENTION_MS
from ingest.insights.incidents.check_status import check_status
from ingest.insights.incidents.incident import Incident, worst_first
from ingest.insights.incidents.symptoms import symptoms_of
from ingest.insights.incidents.watch import update_incidents
from ingest.insights.incidents.wording import as_alert, superseded_alert
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.service_stats.destinations import match_destinations, read_traffic
from ingest.profiles.retention_rules import Periods, periods_of
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.time_units import MS_PER_DAY, MS_PER_MINUTE, NS_PER_MS
from ingest.wiring import processes, receivers, rules, silences
from ingest.wiring.once import once

log = structlog.get_logger(__name__)

#: Per page or response.
MAX_LISTED: Final = 200
#: Alertmanager resolves an alert after four such intervals without a resend, which must outlast a restart.
_ALERT_INTERVAL_MS: Final = 15 * MS_PER_MINUTE
#: Destinations are matched again after this many ticks, or after this many times the last duration if that is longer.
_MATCH_TICKS, _MATCH_PAUSE_FACTOR = 4, 500
_MAX_MATCH_PAUSE_SECONDS: Final = 600

# Re-exported for the pages, which may not import adapters.
name_destination = destination_records.name_destination


# ------------------------------------------------------------------------------------------------------------ worker


def follow(tenant: str, is_active: bool, is_unsettled: bool) -> None:
    """Turn a tenant's stored findings into incidents, and queue the due messages. The next tick retries."""
    try:
        findings = finding_records.read_state(tenant).findings if is_active else []
        if not (is_unsettled or symptoms_of(findings, _now_ms())):
            return
        try:
            update(tenant, findings, _now_ms())
        finally:  # messages that are already due do not depend on it
            notifiers = {notifier.receiver.name: notifier for notifier in rules.notifiers_of(tenant)}
            for receiver, incident_id, pending in due_notifications(tenant, _now_ms):
                if receiver in notifiers:
                    notifiers[receiver].take((tenant, incident_id), pending)
    except (UnavailableError, RetryLaterError) as error:
        log.warning("incidents_not_tracked", tenant=tenant, problem=str(error))


def update(tenant: str, findings: Sequence[Finding], now_ms: int) -> None:
    """Advance a tenant's stored incidents. Raises UnavailableError."""
    known, reader = incident_records.tracked(tenant, now_ms), ProcessStateReader(processes.get_querier())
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
        origin = AlertOrigin(site, rules.shown_tenant(tenant), _ALERT_INTERVAL_MS)
        yield receiver, incident.id, PendingNotifications(origin, states, clock_ms(), delivery)


def delete_expired() -> None:
    """Apply retention and deletions to the stored incidents. Errors are logged."""
    try:
        incident_records.delete_expired(_periods, _now_ms())
        finding_records.delete_outdated(_now_ms() - 7 * MS_PER_DAY)
        destination_records.delete_unused(_now_ms())
    except UnavailableError as error:
        log.warning("incidents_not_expired", problem=str(error))


def _subscribers(tenant: str) -> dict[str, ReceiverEndpoint]:
    endpoints = *receivers.endpoints(ReceiverKind.ALERTMANAGER, ReceiverKind.WEBHOOK), *receivers.added_to(tenant)
    return {endpoint.named.key: endpoint for endpoint in endpoints if receivers.gets_incidents(endpoint.named)}


def update_destinations(tenant: str) -> None:
    """Match a tenant's destinations to its services, if that is due. Errors are logged."""
    due_seconds: dict[str, float] = once("destination_matches", dict)
    if (started := time.monotonic()) < due_seconds.get(tenant, started):
        return
    try:
        traffic = read_traffic(ProcessStateReader(processes.get_querier()), tenant, _now_ms())
        destination_records.save_matches(tenant, match_destinations(traffic), _now_ms())
    except (QueryRejectedError, UnavailableError) as error:
        log.warning("destinations_not_matched", tenant=tenant, problem=str(error))
    paced = min(_MATCH_PAUSE_FACTOR * (time.monotonic() - started), _MAX_MATCH_PAUSE_SECONDS)
    due_seconds[tenant] = started + max(_MATCH_TICKS * settings.INGEST.tick_seconds, paced)


# --------------------------------------------------------------------------------------------------------------- web


class IncidentHistory(NamedTuple):
    """The incidents of a range: the ongoing ones, and then the others, the latest first."""

    incidents: list[Incident]
    is_truncated: bool


def get_ongoing(tenant: str) -> list[Incident]:
    """Return the incidents that have not ended, the worst first. Raises UnavailableError."""
    return worst_first(incident_records.ongoing(tenant))


def get_history(tenant: str, start_ms: int, end_ms: int) -> IncidentHistory:
    """Return the incidents that overlap a range. Raises UnavailableError."""
    latest = incident_records.in_range(tenant, start_ms, end_ms, MAX_LISTED + 1, _periods(tenant), _now_ms())
    return IncidentHistory(worst_first(latest[:MAX_LISTED]), len(latest) > MAX_LISTED)


def get_incident(tenant: str, incident_id: str) -> Incident | None:
    """Return one of a tenant's incidents, or None if it does not exist or has expired. Raises UnavailableError."""
    return incident_records.find(tenant, incident_id, _periods(tenant), _now_ms())


def get_silences(tenant: str, incidents: Sequence[Incident]) -> Mapping[str, Silence]:
    """Return the silences of the ongoing incidents by id. Without the database, there are none."""
    active: Sequence[Silence] = ()
    ongoing = [incident for incident in incidents if not incident.quiet_ms]
    with suppress(UnavailableError):
        active = silences.stored(tenant) if ongoing else ()
    return {incident.id: silence for incident in ongoing if (silence := silence_of(incident.labels, active))}


def get_check_status(tenant: str, service: str) -> dict[str, Any]:
    """Return a service's checks, and what they have not reported in the last day. Raises UnavailableError."""
    now_ms = _now_ms()
    recent = get_history(tenant, now_ms - SUPPRESSED_RETENTION_MS, now_ms).incidents
    status = check_status(service, finding_records.read_state(tenant), recent, get_silences(tenant, recent), now_ms)
    return {**status, "lacks_receiver": notifies_no_one(tenant)}


def get_links(tenants: Sequence[str]) -> Mapping[str, str]:
    """Return the services behind destinations. A view of several tenants has none, because their addresses overlap."""
    with suppress(UnavailableError):
        if len(tenants) == 1:
            return destination_records.links(tenants[0])
    return {}


def notifies_no_one(tenant: str) -> bool:
    """Return whether it is known that no working receiver gets the tenant's incidents."""
    with suppress(UnavailableError):
        if (listed := receivers.listed_for((tenant,))).is_complete:
            return not any(receivers.gets_incidents(named) and not state.problem for named, state in listed.receivers)
    return False


def _periods(tenant: str) -> Periods:
    return periods_of(processes.get_limits(tenant))


def _now_ms() -> int:
    return time.time_ns() // NS_PER_MS
