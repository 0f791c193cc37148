"""Reads incidents for the pages and the API."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from ingest.adapters.insights import destination_records, finding_records, incident_records
from ingest.alerting.rules.silences import Silence, silence_of
from ingest.application import receivers, silences
from ingest.clock import unix_ms
from ingest.insights.findings.suppression import SUPPRESSED_RETENTION_MS
from ingest.insights.incidents.check_status import check_status
from ingest.insights.incidents.incident import Incident, worst_first
from ingest.profiles.retention_rules import Periods, periods_of
from ingest.querier.types import UnavailableError
from ingest.wiring import processes

#: Per page or response.
MAX_LISTED: Final = 200

# Re-exported for the pages, which may not import adapters.
name_destination = destination_records.name_destination


class IncidentHistory(NamedTuple):
    """The incidents of a range: the ongoing ones, and then the others, the latest first."""

    incidents: list[Incident]
    is_truncated: bool


def get_ongoing(tenant: str) -> list[Incident]:
    """Return the incidents that have not ended, the worst first. Raises UnavailableError."""
    return worst_first(incident_records.ongoing(tenant))


def get_history(tenant: str, start_ms: int, end_ms: int) -> IncidentHistory:
    """Return the incidents that overlap a range. Raises UnavailableError."""
    latest = incident_records.in_range(tenant, start_ms, end_ms, MAX_LISTED + 1, retention_periods(tenant), unix_ms())
    return IncidentHistory(worst_first(latest[:MAX_LISTED]), len(latest) > MAX_LISTED)


def get_incident(tenant: str, incident_id: str) -> Incident | None:
    """Return one of a tenant's incidents, or None if it does not exist or has expired. Raises UnavailableError."""
    return incident_records.find(tenant, incident_id, retention_periods(tenant), unix_ms())


def get_silences(tenant: str, incidents: Sequence[Incident]) -> Mapping[str, Silence]:
    """Return the silences of the ongoing incidents by id. Without the database, there are none."""
    active: Sequence[Silence] = ()
    ongoing = [incident for incident in incidents if not incident.quiet_ms]
    with suppress(UnavailableError):
        active = silences.load_silences(tenant) if ongoing else ()
    return {incident.id: silence for incident in ongoing if (silence := silence_of(incident.labels, active))}


def get_check_status(tenant: str, service: str) -> dict[str, Any]:
    """Return a service's checks, and what they have not reported in the last day. Raises UnavailableError."""
    now_ms = unix_ms()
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


def retention_periods(tenant: str) -> Periods:
    return periods_of(processes.get_limits(tenant))
