"""PromQL endpoints: instant and range queries, exemplars, formatting and parsing."""

import re
from contextlib import ExitStack
from typing import Any

from django.http import HttpRequest, HttpResponse
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.fields import BooleanField
from rest_framework.request import Request

from ingest.api.prometheus import responses, serializers
from ingest.api.prometheus.view import LIMIT, RANGE, TIME, BadParameterError, PrometheusView, both
from ingest.api.sources import check_complete, gap_sentence
from ingest.clock import unix_ms
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.formatting import format_expression
from ingest.promql.nodes import Expression
from ingest.promql.parser import parse
from ingest.promql.syntax import conditions, is_ordered, is_range, selectors
from ingest.promql.tree import tree
from ingest.querier.types import accepting_gaps
from ingest.scheduling.account import note_query
from ingest.wiring.metrics import get_promql_settings, get_results_cache
from phlareweb.common.text.units import no_duration, parse_duration
from phlareweb.common.time_units import MS_PER_DAY

#: Maximum number of points per series, as in Prometheus.
_MAX_STEPS = 11_000
#: A plain decimal number. The dot is always a decimal point: 15.000 is 15 seconds.
_DECIMAL = re.compile(r"[0-9]{1,18}(?:\.[0-9]{1,18})?")
_QUERY = OpenApiParameter("query", required=True)
_PARTIAL = OpenApiParameter(
    "partial_response", bool, description="Return a partial result with a warning if a source is unavailable."
)


class _ExpressionView(PrometheusView):
    """Base view for instant and range queries."""

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Tolerate unavailable sources if the request sets ``partial_response``, as in Thanos."""
        super().initial(request, *args, **kwargs)
        self.accepts_gaps = self.request_parameters(request).get("partial_response") in BooleanField.TRUE_VALUES
        self._gaps = self._request_scope.enter_context(accepting_gaps()) if self.accepts_gaps else []

    def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        """Serve a request."""
        with ExitStack() as self._request_scope:
            return super().dispatch(request, *args, **kwargs)

    def evaluator(self, query: str, when: Range) -> Evaluator:
        """Return the evaluator for the request, and note its expression for the operator."""
        note_query(lambda: query)
        return Evaluator(self.source(), when, get_promql_settings(self.tenants()))

    def result(self, request: Request, found: dict[str, Any], evaluator: Evaluator) -> HttpResponse:
        """Build the response: the result, truncated to ``limit`` series, with the evaluation's warnings and infos."""
        notes, cut = evaluator.notes, list[str]()
        for gap in self._gaps:  # an empty partial result would be indistinguishable from no data
            check_complete(gap, accepts_partial=bool(found["result"]))
        gaps = dict.fromkeys(map(gap_sentence, self._gaps))
        if found["resultType"] in ("vector", "matrix"):
            limit = self.limit(request)
            cut += responses.truncation(found["result"], limit)
            found = {**found, "result": found["result"][: limit or None]}
        return responses.success(found, warnings=[*gaps, *notes.warnings, *cut], infos=notes.infos)


class InstantQueryView(_ExpressionView):
    """PromQL instant queries."""

    @extend_schema(
        operation_id="prometheusQuery",
        parameters=[_QUERY, OpenApiParameter("time", description=TIME), LIMIT, _PARTIAL],
        responses={200: serializers.ExpressionResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Evaluate an expression at a single timestamp, by default now."""
        time_ms = self.time_parameter(request, "time", unix_ms())
        query = self.request_parameters(request).get("query", "")
        expression = parse(query)
        evaluator = self.evaluator(query, Range(time_ms, time_ms))
        if is_range(expression):
            found = responses.instant(evaluator.samples(expression), time_ms)
        else:
            value = evaluator.evaluate(expression)
            found = responses.instant(value, time_ms, are_ordered=is_ordered(expression))
        return self.result(request, found, evaluator)

    post = both(get)


class RangeQueryView(_ExpressionView):
    """PromQL range queries."""

    @extend_schema(
        operation_id="prometheusQueryRange",
        parameters=[
            _QUERY,
            *RANGE,
            OpenApiParameter("step", description="Seconds, or a duration such as `5m`."),
            LIMIT,
            _PARTIAL,
        ],
        responses={200: serializers.ExpressionResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Evaluate an expression at each step of a range."""
        start_ms, end_ms = self.bounds(request, MS_PER_DAY // 24)
        text = self.request_parameters(request).get("step", "60")
        seconds = float(text) if _DECIMAL.fullmatch(text) else parse_duration(text)
        step_ms = round(1000 * (seconds or 0))
        if step_ms <= 0:
            raise BadParameterError(
                f"invalid parameter 'step': {no_duration(text) if seconds is None else 'it is zero'}"
            )
        if end_ms < start_ms:
            raise BadParameterError("invalid parameter 'end': end timestamp must not be before start time")
        if (end_ms - start_ms) // step_ms > _MAX_STEPS:
            raise BadParameterError(f"more than {_MAX_STEPS} points per line; choose a longer step")
        when = Range(start_ms, end_ms, step_ms)
        query = self.request_parameters(request).get("query", "")
        evaluator = self.evaluator(query, when)
        tenant, *others = self.tenants()
        if others or self.accepts_gaps or "no-store" in request.META.get("HTTP_CACHE_CONTROL", ""):
            value, cached_steps = evaluator.evaluate(_drawable(query)), 0
        else:
            value, cached_steps = get_results_cache().evaluate(tenant, query, _drawable, evaluator)
        if isinstance(value, str):
            raise BadParameterError("a range query cannot return a string")
        response = self.result(request, responses.over_time(value, when), evaluator)
        response["Phlare-Kept-Steps"] = str(cached_steps)
        return response

    post = both(get)


def _drawable(query: str) -> Expression:
    expression = parse(query)
    if is_range(expression):
        raise BadParameterError("a range query cannot return a range vector; wrap it in a function such as rate()")
    return expression


class ExemplarsView(PrometheusView):
    """Exemplars."""

    @extend_schema(
        operation_id="prometheusExemplars", parameters=[_QUERY, *RANGE], responses={200: serializers.PrometheusResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """List the exemplars of all series that an expression selects."""
        expression = parse(self.request_parameters(request).get("query", ""))
        alternatives = [group for selector in selectors(expression) for group in conditions(selector)]
        found = self.source().stored.exemplars(alternatives, *self.bounds(request))
        return responses.success([responses.exemplars(series, some) for series, some in found.items()])

    post = both(get)


class FormatView(PrometheusView):
    """Formats PromQL expressions."""

    @extend_schema(
        operation_id="prometheusFormatQuery", parameters=[_QUERY], responses={200: serializers.PrometheusResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """Return an expression in pretty-printed form."""
        return responses.success(format_expression(parse(self.request_parameters(request).get("query", ""))))

    post = both(get)


class ParseView(PrometheusView):
    """Parses PromQL expressions."""

    @extend_schema(
        operation_id="prometheusParseQuery", parameters=[_QUERY], responses={200: serializers.PrometheusResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the syntax tree of an expression."""
        return responses.success(tree(parse(self.request_parameters(request).get("query", ""))))

    post = both(get)
