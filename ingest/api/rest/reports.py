"""Downloads of reports and comparisons, as self-contained HTML without scripts or as Markdown."""

import re
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any, Final

from django.conf import settings
from django.contrib.staticfiles import finders
from django.http import HttpRequest, HttpResponse
from django.template.loader import render_to_string
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.compression import compress
from ingest.api.rest.export_serializers import DiffQuery
from ingest.api.rest.fields import ChoiceField, request_time_ns
from ingest.api.rest.serializers import ErrorResponse, RangeQuery, origins_field, parse_origins
from ingest.api.rest.view import ApiView
from ingest.application.reports import get_explanation, get_report, get_style
from ingest.insights.reports import markdown
from ingest.insights.reports.comparison_document import comparison_document
from ingest.insights.reports.document import Document
from ingest.insights.reports.report_document import report_document
from ingest.insights.reports.weekly import message_of
from ingest.insights.reports.wording import Style, visible
from ingest.insights.service_stats.usage import Period
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import Selection
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_WEEK, NS_PER_MS

FORMATS: Final = ("html", "markdown")
_MAX_DAYS: Final = 92
_FILES: Final = {(200, "text/html"): OpenApiTypes.STR, (200, "text/markdown"): OpenApiTypes.STR}
_ERRORS: Final = {400: ErrorResponse, 503: ErrorResponse}


class ReportQuery(RangeQuery):
    """A service and a period."""

    default_seconds = MS_PER_WEEK // 1000
    partial = None  # reports are never partial
    service = serializers.CharField(
        required=False,
        default="",
        allow_blank=True,
        trim_whitespace=False,
        help_text="Service to report on. Default: all services.",
    )
    query = serializers.CharField(
        required=False, default="{}", help_text='Selector that filters all figures, such as `{region="eu"}`.'
    )
    format = ChoiceField(
        choices=[*FORMATS, "json"],
        default="html",
        help_text="Format of the report. `json` returns the message that is sent to the webhook.",
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        now_ms = request_time_ns(self) // NS_PER_MS
        until_ms = min(attrs.get("until", now_ms), now_ms)
        length_ms = until_ms - attrs.get("from", until_ms - MS_PER_WEEK)
        if not 0 < length_ms <= min(_MAX_DAYS * MS_PER_DAY, until_ms - MS_PER_DAY):
            message = (
                f"A report must cover at most {_MAX_DAYS} days. Its start must be after 1970, in the past, "
                "and before its end."
            )
            raise serializers.ValidationError(message, code=Reason.INVALID_TIME_RANGE.value)
        matchers = parse_selector(attrs["query"])
        if isinstance(matchers, Rejection):
            raise serializers.ValidationError({"query": matchers.message}, code=matchers.reason.value)
        return {**attrs, "matchers": tuple(matchers), "period": Period.of(until_ms - length_ms, until_ms)}


class ComparisonFileQuery(DiffQuery):
    """Two queries to compare. The left query is the baseline."""

    partial = None  # reports are never partial
    format = ChoiceField(choices=FORMATS, default="html", help_text="Format of the file.")
    focus = origins_field("The flame graphs show only the stacks that pass through one of these libraries or files.")

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        return {**super().validate(attrs), "focus": parse_origins(attrs["focus"])}


def sides_of(tenants: tuple[str, ...], query: dict[str, Any]) -> tuple[Selection, Selection]:
    """Return the two selections of a validated query."""
    left, right = (
        Selection(tenants, side["matchers"], side["profile_type"], *side["range_ms"])
        for side in (query["left"], query["right"])
    )
    return left, right


class ReportView(ApiView):
    """Report."""

    takes_partial = False

    @extend_schema(
        operation_id="report",
        parameters=[ReportQuery],
        responses={**_FILES, (200, "application/json"): OpenApiTypes.OBJECT, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """Download a report on one service or on all services. The default period is a week.

        The report shows what changed, in which release it changed, and what the change costs.
        """
        query, tenant = self.read_query(ReportQuery), self.tenant()
        report = get_report(tenant, query["service"], query["period"], matchers=query["matchers"])
        if query["format"] == "json":
            return self.json_response(
                dict(message_of(report, get_style(markdown.escape, tenant, _site(request._request))))
            )
        return as_file(request._request, query["format"], tenant, lambda style: report_document(report, style))


class ComparisonFileView(ApiView):
    """Comparison as a file."""

    takes_partial = False

    @extend_schema(operation_id="diffReport", parameters=[ComparisonFileQuery], responses={**_FILES, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """Download a comparison as a file.

        The file shows the functions that caused the difference, their source lines and both flame graphs.
        """
        query, tenants = self.read_query(ComparisonFileQuery), self.tenants()
        found = get_explanation(*sides_of(tenants, query), query["focus"])
        return as_file(
            request._request, query["format"], "|".join(tenants), lambda style: comparison_document(found, style)
        )


def as_file(request: HttpRequest, format_name: str, tenant: str, write: Callable[[Style], Document]) -> HttpResponse:
    """Return a document as a download in one of the ``FORMATS``."""
    is_html = format_name == "html"
    document = write(get_style(visible if is_html else markdown.escape, tenant, _site(request)))
    if is_html:
        content = render_to_string("ingest/report_file.html", {"document": document, "styles": _styles()})
    else:
        content = markdown.as_markdown(document)
    response = HttpResponse(content, content_type=f"text/{format_name}; charset=utf-8")
    response["Content-Disposition"] = f'attachment; filename="{document.file_name}.{"html" if is_html else "md"}"'
    # Function names are untrusted, so a browser must never run the file as content of this site.
    response["X-Content-Type-Options"] = "nosniff"
    response["Content-Security-Policy"] = "sandbox"
    return compress(response, request.META.get("HTTP_ACCEPT_ENCODING", ""))


def _site(request: HttpRequest) -> str:
    """Return the site's base URL, for links in the file."""
    return settings.INGEST.site_url or f"{request.scheme}://{request.get_host()}{settings.BASE_PATH}"


@cache
def _styles() -> str:
    """Return the style sheets of the page, without their comments."""
    sheets = (Path(str(finders.find(f"phlare/{name}.css"))).read_text("utf-8") for name in ("theme", "report"))
    return re.sub(r"/\*.*?\*/\s*", "", "".join(sheets), flags=re.DOTALL)
