"""The home page: the incidents, the other findings, and all services, the worst first.

The home page filters on the server once it has more services than it lists. Hidden rows would make its size follow the
number of services.
"""

from collections.abc import Sequence
from typing import TypedDict
from urllib.parse import urlsplit, urlunsplit

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.urls import reverse
from django.views.decorators.http import require_POST, require_safe

from ingest.api.access.credentials import caller_of
from ingest.api.access.tenancy import Scope, only_one
from ingest.application.findings import dismiss, get_findings, undo_dismissal
from ingest.application.incidents import notifies_no_one
from ingest.clock import unix_ms
from ingest.insights.findings.findings import Finding, Sparkline
from ingest.insights.findings.kinds import FINDING_LABELS, FindingKind
from ingest.profiles.reasons import Rejection
from ingest.querier.types import UnavailableError
from ingest.ui import sparklines
from ingest.ui.figures import as_datetime, shown_age, shown_cores, shown_duration, shown_number, shown_share
from ingest.ui.fleet import fleet_page
from ingest.ui.form_errors import form_error
from ingest.ui.incidents import FindingRow, IncidentCard, SparklineContext, incident_cards
from ingest.ui.services import service_table
from ingest.ui.tenancy import tenants_of_page, with_tenant
from ingest.ui.views import origin
from phlareweb.common.text.units import quantity
from phlareweb.common.time_units import NS_PER_SECOND


class FindingsContext(TypedDict, total=False):
    """The part of ``home.html`` that needs no query of profiles. It is empty if the caller may not query the tenant."""

    incidents: list[IncidentCard]
    findings: list[FindingRow]  #: those that belong to no incident
    of_server: list[FindingRow]
    troubled_services: list[str]
    notifies_no_one: bool
    receiver_address: str
    silenced: list[FindingRow]
    aside: list[FindingRow]  #: dismissed
    waiting: list[tuple[str, str]]  #: a message and a URL per release that has no verdict yet
    unknown: Sequence[str]  #: messages about what could not be checked
    has_profiles: bool
    metrics_address: str
    judged: str  #: the age of the last analysis
    person: str
    may_for_all: bool
    own_address: str  #: of the form that dismisses a finding


@require_safe
def home(request: HttpRequest) -> HttpResponse:
    """Show the home page. URLs with query parameters, such as old bookmarks, redirect to the Explore page."""
    if not request.GET.keys() <= {"tenant"}:
        return redirect(f"{reverse('explore')}?{request.META['QUERY_STRING']}")
    return overview(request)


@require_safe
def overview(request: HttpRequest) -> HttpResponse:
    """Show the home page for any time range. The findings are shown even if profiles cannot be queried."""
    findings = _findings(request)
    troubled = findings.get("troubled_services", [])
    always = {"origin": origin(request), **findings}
    return fleet_page(request, "home", lambda page: service_table(page, troubled), always)


def _findings(request: HttpRequest) -> FindingsContext:
    tenant = _tenant(request, Scope.QUERY)
    if isinstance(tenant, Rejection):
        return {}
    person = caller_of(request)
    is_admin = person.may(tenant, Scope.ADMIN)
    found, now_ms = get_findings(tenant, person.name, may_silence=is_admin), unix_ms()
    rows = {finding.id: _finding_row(finding, tenant, now_ms) for finding in found.findings if not finding.is_silenced}
    of_server = [row for row in rows.values() if row["kind"] == "server"]  # first, because all else depends on it
    symptoms = [symptom for incident in found.incidents for symptom in incident.symptoms]
    # A death is listed for hours, but stays in its incident for as long as that lasts.
    grouped = {symptom.finding for symptom in symptoms if not (symptom.is_over and symptom.evidence)}
    cards = incident_cards(tenant, found.incidents, rows, is_admin, dismissed={finding.id for finding in found.aside})
    in_cards = {row.get("id") for card in cards for row in (*card["rows"], *card["further_rows"])}
    grouped -= {finding_id for finding_id, row in rows.items() if row["is_release"] and finding_id not in in_cards}
    return {
        "incidents": cards,
        "findings": [row for finding_id, row in rows.items() if finding_id not in grouped and row not in of_server],
        "of_server": of_server,
        "troubled_services": [*(symptom.service for symptom in symptoms), *(row["service"] for row in rows.values())],
        "notifies_no_one": found.has_profiles and notifies_no_one(tenant),
        "receiver_address": with_tenant(reverse("alerts", query={"new": "receiver"}), tenant),
        "silenced": [_finding_row(finding, tenant, now_ms) for finding in found.findings if finding.is_silenced],
        "aside": [_finding_row(finding, tenant, now_ms) for finding in found.aside],
        "waiting": [
            (release.text, with_tenant(reverse("service", query={"service": release.service}), tenant))
            for release in found.waiting
        ],
        "unknown": found.unknown,
        "has_profiles": found.has_profiles,
        "metrics_address": with_tenant(reverse("graph"), tenant) if found.has_only_metrics else "",
        "judged": shown_age(now_ms - found.judged_ms) if found.judged_ms else "",
        "person": person.name,
        "may_for_all": is_admin,
        "own_address": with_tenant(reverse("put-aside"), tenant),
    }


@require_POST
def aside(request: HttpRequest) -> HttpResponse:
    """Dismiss a finding for the caller or for all users, or restore it."""
    is_for_all = request.POST.get("whom") == "all"
    tenant = _tenant(request, Scope.ADMIN if is_for_all else Scope.QUERY)
    if isinstance(tenant, Rejection):
        return form_error(request, tenant, _referring_page(request) or reverse("home"))
    person, finding = caller_of(request), request.POST.get("finding", "")
    back_address = _referring_page(request) or with_tenant(reverse("home"), tenant)
    try:
        if "back" not in request.POST:
            dismiss(tenant, "" if is_for_all else person.name, *request.POST.getlist("finding"))
        else:
            undo_dismissal(tenant, ["", person.name] if person.may(tenant, Scope.ADMIN) else [person.name], finding)
    except UnavailableError as error:
        return form_error(request, error, back_address)
    return redirect(back_address)


def _referring_page(request: HttpRequest) -> str:
    """Return the URL of the page with the form, or "" if it is not known.

    The form cannot carry that URL, because the page's filter changes it without a reload.
    """
    try:
        referrer = urlsplit(request.headers.get("Referer", ""))
    except ValueError:
        return ""
    has_form = referrer.path in map(reverse, ("home", "overview", "incidents"))
    return urlunsplit(("", "", referrer.path, referrer.query, "")) if has_form else ""


def _tenant(request: HttpRequest, scope: Scope) -> str | Rejection:
    tenants = tenants_of_page(request, scope)
    return tenants if isinstance(tenants, Rejection) else only_one(tenants)


def _finding_row(finding: Finding, tenant: str, now_ms: int) -> FindingRow:
    def address(path: str) -> str:
        if not path.startswith("/"):  # a runbook
            return path
        return settings.BASE_PATH + (path if "tenant=" in path else with_tenant(path, tenant))

    kind = FINDING_LABELS[finding.kind]
    if finding.is_unconfirmed:
        kind = "silent"
    elif finding.is_failing:
        kind = "down" if finding.kind is FindingKind.DOWN else "failing"
    since = as_datetime(finding.since_ms)
    return {
        "id": finding.id,
        "kind": kind,
        "text": finding.text,
        "service": finding.service,
        "handler": finding.evidence[0].handler if finding.evidence else None,
        "is_release": finding.kind is FindingKind.RELEASE,
        "title": finding.title,
        "change": finding.change,
        "cause": finding.cause,
        "badge": "silenced" if finding.is_silenced else finding.severity or kind,
        "level": finding.level,
        "details": finding.details,
        "advice": finding.advice,
        "address": address(finding.path),
        "more": [(link.text, address(link.path)) for link in finding.more],
        "since": since if finding.since_ms else None,
        "age": shown_age(now_ms - finding.since_ms),
        "chart": None if finding.chart is None else _draw_sparkline(finding.chart),
    }


def _draw_sparkline(chart: Sparkline) -> SparklineContext:
    most = max((value for value in (*chart.values, *chart.usual) if value is not None), default=0.0)
    return {
        "label": chart.label,
        "top": _amount(most, chart.unit),
        "size": sparklines.VIEW_BOX,
        "line": sparklines.line(chart.values, most),
        "usual": sparklines.line(chart.usual, most),
    }


def _amount(value: float, unit: str) -> str:
    match unit:
        case "share":
            return shown_share(value)
        case "seconds":
            return shown_duration(value * NS_PER_SECOND)
        case "cores":
            return f"{shown_cores(value)} cores"
        case "":
            return shown_number(value)
        case _:
            return quantity(round(value), unit)
