"""The cards of incidents, and the page that lists those of a time range."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Final, TypedDict

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.urls import reverse
from django.views.decorators.http import require_safe

from ingest.api.access.credentials import caller_of
from ingest.api.access.tenancy import Scope, only_one
from ingest.api.http.rejections import RequestRejectedError
from ingest.api.rest.incidents import IncidentsQuery
from ingest.application.incidents import get_history, get_incident, get_ongoing, get_silences
from ingest.insights.findings.causes import Wait
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.wording import cause, duration, effects, headline, period_ms, plain, symptom_path
from ingest.profiles.calls import Handler
from ingest.profiles.reasons import Rejection
from ingest.querier.types import UnavailableError
from ingest.ui.figures import as_datetime
from ingest.ui.fleet import FleetPage, fleet_page
from ingest.ui.tenancy import with_tenant

#: An incident's further rows are folded away, so that several incidents fit on one screen.
_MAX_OPEN_ROWS: Final = 4


class SparklineContext(TypedDict):
    """The small chart of a finding."""

    label: str
    top: str
    size: str  #: its view box
    line: str  #: an SVG path
    usual: str  #: likewise


class SymptomRow(TypedDict):
    """The keys that every row of ``finding.html`` has."""

    kind: str
    badge: str
    text: str
    service: str
    title: str
    change: str
    cause: str
    address: str
    since: datetime | None


class FindingRow(SymptomRow, total=False):
    """A row of ``finding.html``. The keys declared here are empty or absent if a symptom's finding is not listed."""

    id: str
    handler: Handler | None
    is_release: bool
    level: str
    details: Sequence[str]
    advice: str
    more: list[tuple[str, str]]  #: the texts and URLs of further links
    age: str
    chart: SparklineContext | None


class IncidentCard(TypedDict):
    """The context of ``incident.html``."""

    id: str
    state: str  #: ``severe``, ``mild`` or ``ended``
    headline: str
    effects: str
    since: datetime
    ended: datetime | None
    is_one_event: bool
    is_muted: bool
    is_unobserved: bool
    is_intended: bool
    intended_findings: list[str]  #: the ids that the button *Retired or intended* dismisses
    intended_address: str
    note: str
    duration: str
    silenced_until: datetime | None
    address: str
    silence_address: str
    rows: list[FindingRow]
    further_rows: list[FindingRow]  #: folded away


class IncidentNotice(TypedDict):
    """An ongoing incident on a service's page."""

    headline: str
    since: datetime
    is_one_event: bool
    cause: str  #: of the incident; empty if a line of another service would not explain this one's trouble
    own_cause: str  #: this service's line, if the incident's culprit is another service
    effects: str
    is_severe: bool
    is_muted: bool
    address: str


class IncidentsContext(TypedDict):
    """The context of ``incidents.html``."""

    incidents: list[IncidentCard]
    is_truncated: bool


@require_safe
def incidents(request: HttpRequest) -> HttpResponse:
    """Show the incidents of a time range, or the one that a message links to."""
    return fleet_page(request, "incidents", partial(_build_context, request), default_start="now-24h")


def _build_context(request: HttpRequest, page: FleetPage) -> IncidentsContext:
    if isinstance(tenant := only_one(page.tenants), Rejection):
        raise RequestRejectedError(tenant)
    if "id" in page.given:
        listed, is_truncated = list(filter(None, [get_incident(tenant, page.given["id"])])), False
    else:
        query = page.read(IncidentsQuery)
        listed, is_truncated = get_history(tenant, *query["range_ms"])
    may_silence = caller_of(request).may(tenant, Scope.ADMIN)
    return {"incidents": incident_cards(tenant, listed, {}, may_silence), "is_truncated": is_truncated}


def incident_notices(page: FleetPage, service: str) -> list[IncidentNotice]:
    """Return the incidents that a service causes or suffers from at the end of the page's range."""
    ongoing: Sequence[Incident] = ()
    is_live, end_ms = page.given.get("until", "now") == "now", page.selection.end_ms
    if len(page.tenants) == 1:
        with suppress(UnavailableError):
            ongoing = (
                get_ongoing(page.tenants[0]) if is_live else get_history(page.tenants[0], end_ms, end_ms).incidents
            )
    notices: list[IncidentNotice] = []
    for incident in ongoing:
        current = (
            symptom
            for symptom in incident.symptoms
            if symptom.since_ms <= end_ms <= symptom.last_ms
            or (not symptom.is_over and (is_live or symptom.since_ms <= end_ms))
        )
        if (own := next((symptom for symptom in current if symptom.service == service), None)) is None:
            continue
        is_culprit = incident.culprit.service == service
        notices.append(
            {
                "headline": plain(headline(incident)),
                "since": as_datetime(period_ms(incident)[0]),
                "is_one_event": incident.described[0].is_single_death,
                # Processes that die together each have their own last line.
                "cause": "" if own.is_death and not is_culprit else plain(cause(incident.culprit)),
                "own_cause": "" if is_culprit else plain(cause(own)),
                "effects": plain(effects(incident)),
                "is_severe": incident.is_severe,
                "is_muted": incident.is_muted,
                "address": page.link("/incidents", {"id": incident.id}),
            }
        )
    return notices


def incident_cards(
    tenant: str,
    listed: Sequence[Incident],
    findings: Mapping[str, FindingRow],
    may_silence: bool,
    dismissed: Collection[str] = (),
) -> list[IncidentCard]:
    """Return the context of ``incident.html`` for each incident. Rows get their details from ``findings``, by id.

    A symptom whose finding is in ``dismissed`` has no row.
    """
    silences = get_silences(tenant, listed)
    cards: list[IncidentCard] = []
    for incident in listed:
        rows = list(_rows(tenant, incident, findings, dismissed))
        open_rows = len(rows) if len(rows) == _MAX_OPEN_ROWS + 1 else _MAX_OPEN_ROWS
        silence, service = silences.get(incident.id), dict(incident.labels)["service_name"]
        can_be_silenced = may_silence and not (silence or incident.quiet_ms or incident.is_muted)
        silence_address = with_tenant(reverse("alerts", query={"silence": "incidents", "service": service}), tenant)
        current, lead = (
            [symptom for symptom in incident.symptoms if not symptom.is_over],
            incident.described[0].condition,
        )
        may_be_intended = may_silence and all(symptom.traits.is_shortfall for symptom in current)
        cards.append(
            {
                "id": incident.id,
                "state": "ended" if incident.quiet_ms else "severe" if incident.is_severe else "mild",
                "headline": plain(headline(incident)),
                "effects": plain(effects(incident)),
                "since": as_datetime(period_ms(incident)[0]),
                "ended": as_datetime(period_ms(incident)[1]) if incident.ended_ms else None,
                "is_one_event": incident.described[0].is_single_death,
                "is_muted": incident.is_muted,
                "is_unobserved": incident.is_unobserved,
                "is_intended": incident.is_intended,
                "intended_findings": [symptom.finding for symptom in current] if may_be_intended else [],
                "intended_address": with_tenant(reverse("put-aside"), tenant),
                "note": plain(lead.note) if lead and not incident.quiet_ms else "",
                "duration": duration(incident),
                "silenced_until": as_datetime(silence.until_ms) if silence else None,
                "address": with_tenant(reverse("incidents", query={"id": incident.id}), tenant),
                "silence_address": silence_address if can_be_silenced else "",
                "rows": rows[:open_rows],
                "further_rows": rows[open_rows:],
            }
        )
    return cards


def _rows(
    tenant: str, incident: Incident, findings: Mapping[str, FindingRow], dismissed: Collection[str]
) -> Iterator[FindingRow]:
    subject, unused = next(headline(incident)).text, dict(findings)
    for symptom in incident.described:
        if symptom.finding in dismissed:
            continue
        kind = "ended" if symptom.is_over and not incident.quiet_ms else symptom.label
        row: FindingRow = {
            "text": "",
            "service": "",
            "since": None,
            "kind": kind,
            "badge": kind,
            "title": symptom.title,
            "change": symptom.change,
            "cause": plain(cause(symptom)),
            "address": settings.BASE_PATH + with_tenant(symptom_path(incident, symptom), tenant),
        }
        # The text and the chart of a finding about several routes describe the first.
        if (
            not symptom.is_over
            and (finding := unused.get(symptom.finding))
            and finding["handler"] in (None, symptom.handler)
        ):
            # A comparison of releases knows more, such as the added queries or the upgraded package.
            knows_more = finding["is_release"] and symptom.cause.wait is not Wait.LOOP
            row = {**row, **finding} if knows_more else {**finding, **row, "text": finding["text"]}
            del unused[symptom.finding]
        yield {
            "id": "",
            "level": "",
            "advice": "",
            **row,
            "since": None,
            "service": "" if symptom.service == subject else symptom.service,
        }
