"""The report and comparison pages. They are rendered on the server, and can be downloaded as files."""

import json
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import urlencode

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.utils.timezone import get_current_timezone
from django.views.decorators.http import require_safe
from rest_framework.serializers import ListField, Serializer, ValidationError

from ingest.api.access.tenancy import Scope, only_one
from ingest.api.http.rejections import RequestRejectedError, handle
from ingest.api.rest.reports import FORMATS, ComparisonFileQuery, ReportQuery, as_file, sides_of
from ingest.application.reports import get_explanation, get_report, get_style
from ingest.clock import unix_ms
from ingest.insights.reports.comparison_document import comparison_document
from ingest.insights.reports.document import Document
from ingest.insights.reports.report_document import report_document
from ingest.insights.reports.weekly import last_monday_ms
from ingest.insights.reports.wording import Style, format_time, visible
from ingest.insights.service_stats.usage import Period
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, whole
from ingest.ui.service_frame import REPORT, ServiceFrame, frame_context
from ingest.ui.tenancy import tenants_of_page
from ingest.wiring import processes
from phlareweb.common.time_units import MS_PER_WEEK

#: Number of past weeks that the page offers.
_WEEKS: Final = 8
#: The control for the period is one field, so a period other than a week has both its ends in the value.
_RANGE_SEPARATOR: Final = ".."
_FAILURES: Final = (RequestRejectedError, QueryRejectedError, UnavailableError, ValidationError)


class ReportContext(ServiceFrame, total=False):
    """The context of ``report.html``. It has either a ``document`` or a ``problem``."""

    nav: str
    title: str
    weeks: list[tuple[str, str]]  #: the values and labels of the choices
    chosen_week: str
    services: list[tuple[str, str]]  #: likewise
    document: Document
    parameters: str  #: the query string of the download links
    tenant: str
    problem: str


@require_safe
def report(request: HttpRequest) -> HttpResponse:
    """Show the report of one service or of all services."""
    start, separator, end = request.GET.get("until", "").partition(_RANGE_SEPARATOR)
    if separator:
        return redirect(reverse("report-page", query={**request.GET.dict(), "from": start, "until": end}))
    context: ReportContext = {"nav": "report", "title": "Report", "services": [], **_periods(request, None)}
    if request.GET.get("format") not in FORMATS:
        context = {**context, **frame_context(request, REPORT)}
    try:
        tenant, query = only_one(_tenants(request)), _read(request, ReportQuery)
        if isinstance(tenant, Rejection):
            raise RequestRejectedError(tenant)
        period: Period = query["period"]
        found = get_report(tenant, query["service"], period, matchers=query["matchers"])
        everything = Selection((tenant,), (), None, period.from_ms, period.until_ms - 1)
        names = whole(processes.get_querier().label_values(everything, LABEL_SERVICE_NAME))
    except _FAILURES as error:
        return _render_failure(request, context, error)
    context["services"] = [(name, visible(name)) for name in sorted({*names, query["service"]} - {""})]
    context |= _periods(request, period)
    # Use absolute times in download links, so that a later download covers the same period.
    shown = {"service": query["service"], "from": period.from_ms, "until": period.until_ms}
    return _respond(request, context, shown, tenant, lambda style: report_document(found, style))


@require_safe
def comparison(request: HttpRequest) -> HttpResponse:
    """Show a comparison with its causes, source lines and flame graphs."""
    context: ReportContext = {"nav": "report", "title": "Comparison"}
    try:
        tenants = _tenants(request)
        query = _read(request, ComparisonFileQuery)
        found = get_explanation(*sides_of(tenants, query), query["focus"])
    except _FAILURES as error:
        return _render_failure(request, context, error)
    return _respond(request, context, {}, "|".join(tenants), lambda style: comparison_document(found, style))


def _respond(
    request: HttpRequest,
    context: ReportContext,
    fixed: dict[str, Any],
    tenant: str,
    write: Callable[[Style], Document],
) -> HttpResponse:
    if request.GET.get("format") in FORMATS:
        return as_file(request, request.GET["format"], tenant, write)
    style = get_style(visible, tenant, settings.BASE_PATH)
    parameters = {**request.GET.dict(), **fixed, "tenant": style.tenant}
    address = urlencode({name: value for name, value in parameters.items() if value and name != "format"})
    document = write(style)
    more: ReportContext = {"document": document, "title": document.title, "parameters": address, "tenant": style.tenant}
    return render(request, "ingest/report.html", context | more)


def _render_failure(request: HttpRequest, context: ReportContext, error: Exception) -> HttpResponse:
    """Render the page with the status and message that the API would return for ``error``."""
    response = handle(error, request)
    more: ReportContext = {"problem": json.loads(response.content)["message"], "tenant": request.GET.get("tenant", "")}
    return render(request, "ingest/report.html", context | more, status=response.status_code)


def _tenants(request: HttpRequest) -> tuple[str, ...]:
    tenants = tenants_of_page(request, Scope.QUERY)
    if isinstance(tenants, Rejection):
        is_missing = tenants.reason is Reason.MISSING_TENANT
        raise RequestRejectedError(
            Rejection(tenants.reason, "Select a tenant at the top of the page.") if is_missing else tenants
        )
    return tenants


def _read(request: HttpRequest, shape: type[Serializer]) -> dict[str, Any]:
    lists = {name for name, field in shape().fields.items() if isinstance(field, ListField)}
    given = {name: value for name, value in request.GET.items() if value}
    query = shape(data=given | {name: request.GET.getlist(name) for name in lists & given.keys()})
    query.is_valid(raise_exception=True)
    checked: dict[str, Any] = query.validated_data
    return checked


def _periods(request: HttpRequest, shown: Period | None) -> ReportContext:
    """Return the options of the control for the period. They include the one that is ``shown``, if there is any."""
    monday_ms = last_monday_ms(unix_ms())
    ends = range(monday_ms, monday_ms - _WEEKS * MS_PER_WEEK, -MS_PER_WEEK)
    weeks = {"": "Last 7 days"}
    weeks |= {str(end): f"Week from {format_time(end - MS_PER_WEEK, '%Y-%m-%d')} UTC" for end in ends}
    start, chosen = (request.GET.get(end, "") for end in ("from", "until"))
    if start:
        chosen = start + _RANGE_SEPARATOR + chosen
    zone, title = get_current_timezone(), "The selected range"
    if shown:
        first, last = (format_time(time_ms, "%Y-%m-%d %H:%M", zone) for time_ms in (shown.from_ms, shown.until_ms))
        title = f"{first} to {last} {zone}"
    weeks.setdefault(chosen, title)
    return {"weeks": list(weeks.items()), "chosen_week": chosen}
