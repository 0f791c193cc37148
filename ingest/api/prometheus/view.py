"""Base view for ``/prometheus/api/v1``, with Prometheus' parameter handling and error format."""

import re
import time
from collections.abc import Callable, Sequence
from typing import Any

from django.http import HttpRequest, HttpResponse
from django.template.response import SimpleTemplateResponse
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request

from ingest.api.http.compression import compress
from ingest.api.http.rejections import RequestRejectedError, handle
from ingest.api.prometheus import responses, serializers
from ingest.api.rest.parameters import Parameters
from ingest.api.rest.view import ApiView
from ingest.clock import unix_ms
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Reason
from ingest.promql.nodes import VectorSelector
from ingest.promql.pages import Alternatives
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, QuerySyntaxError
from ingest.promql.syntax import conditions
from ingest.querier.samples import AllMetrics
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.text.regex import RegexBudget
from ingest.wiring.metrics import check_length, get_metrics
from phlareweb.common.text.units import no_time, parse_time_ns
from phlareweb.common.time_units import MS_PER_DAY, NS_PER_MS

#: Very small timestamps, which other routes reject as likely mistakes. Grafana's data source test sends `4`.
_FEW_SECONDS = re.compile(r"[0-9]{1,3}")

TIME = "A time in Unix seconds, or in any time format that `/api/v1` accepts."
RANGE = [OpenApiParameter("start", description=TIME), OpenApiParameter("end", description=TIME)]
LIMIT = OpenApiParameter(
    "limit", int, description="Maximum number of entries. The response has a warning if there are more."
)
MATCH = OpenApiParameter("match[]", many=True, description="Selectors of series.")
#: Rejections that retain their own status (401, 403) instead of becoming a query error.
_ACCESS_REASONS = frozenset({Reason.UNAUTHENTICATED, Reason.FORBIDDEN})


class BadParameterError(Exception):
    """A request parameter is invalid."""


class PrometheusView(ApiView):
    """A view that returns errors in Prometheus' format. Parameters come from the query string or a form."""

    takes_partial = False
    error_response = serializers.FAILURE

    def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        """Serve a request and compress the response: a day of series can be several megabytes."""
        response = super().dispatch(request, *args, **kwargs)
        if isinstance(response, SimpleTemplateResponse):  # an OPTIONS response, which is not rendered yet
            return response
        return compress(response, request.META.get("HTTP_ACCEPT_ENCODING", ""))

    def handle_exception(self, exc: Exception) -> HttpResponse:
        """Convert an exception into an error response."""
        if isinstance(exc, QuerySyntaxError):
            return responses.syntax_failure(exc)
        if isinstance(exc, BadParameterError):
            return responses.failure(400, "bad_data", str(exc))
        if isinstance(exc, UnavailableError):
            return responses.failure(503, "unavailable", str(exc))
        if isinstance(exc, QueryError):
            return responses.failure(422, "execution", str(exc))
        if isinstance(exc, RequestRejectedError | QueryRejectedError) and exc.rejection.reason not in _ACCESS_REASONS:
            return responses.failure(422, "execution", exc.rejection.message)
        return handle(exc, self.request)

    def request_parameters(self, request: Request) -> Parameters:
        """Return the parameters of the request."""
        found: Parameters = request.form if request.method == "POST" else request.query_params
        return found

    def time_parameter(self, request: Request, name: str, default_ms: int) -> int:
        """Return the time parameter ``name`` in Unix milliseconds."""
        text = self.request_parameters(request).get(name)
        if not text:
            return default_ms
        if _FEW_SECONDS.fullmatch(text):
            return int(text) * 1000
        timestamp_ns = parse_time_ns(text, time.time_ns())
        if timestamp_ns is None:
            raise BadParameterError(f"invalid parameter {name!r}: {no_time(text)}")
        return timestamp_ns // NS_PER_MS

    def limit(self, request: Request, name: str = "limit", default: int = 0) -> int:
        """Return the limit parameter ``name``. 0 means no limit."""
        text = self.request_parameters(request).get(name) or str(default)
        if not (text.isascii() and text.isdecimal()) or len(text) > 18:
            raise BadParameterError(f"invalid parameter {name!r}: {text[:40]!r} is not a non-negative integer")
        return int(text)

    def source(self) -> AllMetrics:
        """Return the source of the request's series."""
        return get_metrics(self.tenants())

    def selection(self, request: Request) -> tuple[Alternatives, int, int]:
        """Return the selectors and the range of a listing. The default time range is the last day."""
        chosen = self.request_parameters(request).getlist("match[]") or ["{}"]
        budget = RegexBudget()
        return [group for text in chosen for group in parse_series_selector(text, budget)], *self.bounds(request)

    def bounds(self, request: Request, length_ms: int = MS_PER_DAY) -> tuple[int, int]:
        """Return the range of the request in Unix milliseconds, by default the last day.

        Raises QueryRejectedError if it is longer than the tenant's limit.
        """
        now_ms = unix_ms()
        start_ms = self.time_parameter(request, "start", now_ms - length_ms)
        end_ms = self.time_parameter(request, "end", now_ms)
        check_length(self.tenants(), start_ms, end_ms)
        return start_ms, end_ms


def parse_series_selector(text: str, budget: RegexBudget | None = None) -> Sequence[Sequence[Matcher]]:
    """Parse a series selector into alternative lists of matchers.

    A series is selected if it satisfies every matcher in at least one of the lists.
    """
    if text.replace(" ", "") == "{}":
        return [[]]
    expression = parse(text, budget)
    if not isinstance(expression, VectorSelector):
        raise BadParameterError(f"{text[:200]} is not a series selector")
    return conditions(expression)


def both(view: Callable[..., HttpResponse]) -> Callable[..., HttpResponse]:
    """Return a POST handler that delegates to the GET handler ``view``. The POST handler is hidden from the schema."""

    def post(self: PrometheusView, request: Request, *args: Any, **kwargs: Any) -> HttpResponse:
        return view(self, request, *args, **kwargs)

    return extend_schema(exclude=True)(post)
