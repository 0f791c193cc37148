"""Expressions in PromQL: their results, and the expressions themselves, put in order or as a tree."""

from __future__ import annotations

import re
import time
from contextlib import ExitStack
from typing import Any

import promql_parser as ast
from django.http import HttpRequest, HttpResponse
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.fields import BooleanField
from rest_framework.request import Request

from ingest.api.prometheus import responses, serializers
from ingest.api.prometheus.view import LIMIT, RANGE, TIME, BadParameterError, PrometheusView, both
from ingest.api.sources import check_complete, gap_sentence
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.syntax import conditions, is_ordered, is_range, parse, selectors
from ingest.promql.tree import tree
from ingest.querier.types import accepting_gaps
from ingest.text.units import no_duration, parse_duration
from ingest.time_units import MS_PER_DAY, NS_PER_MS
from ingest.wiring.metrics import get_results_cache

#: As many points of a line as Prometheus gives.
_MAX_STEPS = 11_000
#: As programs print it: 15.000 seconds are 15, whatever a person would mean.
_DECIMAL = re.compile(r"[0-9]{1,18}(?:\.[0-9]{1,18})?")
_QUERY = OpenApiParameter("query", required=True)
_PARTIAL = OpenApiParameter(
    "partial_response", bool, description="Return what can be read, with a warning, when a source is unavailable."
)


class _ExpressionView(PrometheusView):
    """The base of views of results."""

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Go on without sources that are missing if the request allows it, by the parameter that Thanos has."""
        super().initial(request, *args, **kwargs)
        self.accepts_gaps = self.given(request).get("partial_response") in BooleanField.TRUE_VALUES
        self._gaps = self._while_asked.enter_context(accepting_gaps()) if self.accepts_gaps else []

    def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        """Serve a request."""
        with ExitStack() as self._while_asked:
            return super().dispatch(request, *args, **kwargs)

    def result(self, request: Request, found: dict[str, Any], evaluator: Evaluator) -> HttpResponse:
        """Return a result, cut to the series that the request wants, with what the evaluation noted."""
        notes, cut = evaluator.notes, list[str]()
        for gap in self._gaps:  # an empty part could not be told from an answer that says that there are no data
            check_complete(gap, accepts_partial=bool(found["result"]))
        gaps = dict.fromkeys(map(gap_sentence, self._gaps))
        if found["resultType"] in ("vector", "matrix"):
            limit = self.limit(request)
            cut += responses.truncation(found["result"], limit)
            found = {**found, "result": found["result"][: limit or None]}
        return responses.success(found, warnings=[*gaps, *notes.warnings, *cut], infos=notes.infos)


class InstantQueryView(_ExpressionView):
    """PromQL at one moment."""

    @extend_schema(
        operation_id="prometheusQuery",
        parameters=[_QUERY, OpenApiParameter("time", description=TIME), LIMIT, _PARTIAL],
        responses={200: serializers.ExpressionResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Evaluate an expression at one moment, by default now."""
        moment_ms = self.moment(request, "time", time.time_ns() // NS_PER_MS)
        expression = parse(self.given(request).get("query", ""))
        evaluator = Evaluator(self.source(), Range(moment_ms, moment_ms))
        if is_range(expression):
            found = responses.instant(evaluator.samples(expression), moment_ms)
        else:
            value = evaluator.evaluate(expression)
            found = responses.instant(value, moment_ms, are_ordered=is_ordered(expression))
        return self.result(request, found, evaluator)

    post = both(get)


class RangeQueryView(_ExpressionView):
    """PromQL over time."""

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
        text = self.given(request).get("step", "60")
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
        query = self.given(request).get("query", "")
        evaluator = Evaluator(self.source(), when)
        tenant, *others = self.tenants()
        if others or self.accepts_gaps or "no-store" in request.META.get("HTTP_CACHE_CONTROL", ""):
            value, kept = evaluator.evaluate(_drawable(query)), 0
        else:
            value, kept = get_results_cache().evaluate(tenant, query, _drawable, evaluator)
        if isinstance(value, str):
            raise BadParameterError("a range query cannot return a string")
        response = self.result(request, responses.over_time(value, when), evaluator)
        response["Phlare-Kept-Steps"] = str(kept)
        return response

    post = both(get)


def _drawable(query: str) -> ast.Expr:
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
        expression = parse(self.given(request).get("query", ""))
        alternatives = [group for selector in selectors(expression) for group in conditions(selector)]
        found = self.source().stored.exemplars(alternatives, *self.bounds(request))
        return responses.success([responses.exemplars(series, some) for series, some in found.items()])

    post = both(get)


class FormatView(PrometheusView):
    """An expression, written anew."""

    @extend_schema(
        operation_id="prometheusFormatQuery", parameters=[_QUERY], responses={200: serializers.PrometheusResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """Return an expression with the spaces and lines that it is read best with."""
        return responses.success(parse(self.given(request).get("query", "")).prettify())

    post = both(get)


class ParseView(PrometheusView):
    """An expression as a tree."""

    @extend_schema(
        operation_id="prometheusParseQuery", parameters=[_QUERY], responses={200: serializers.PrometheusResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the parts of an expression, each with its own parts."""
        return responses.success(tree(parse(self.given(request).get("query", ""))))

    post = both(get)
