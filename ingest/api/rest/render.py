"""Pyroscope's HTTP query API: ``/pyroscope/render``, ``/pyroscope/render-diff`` and ``/pyroscope/label-values``.

Used by older UIs, scripts and Grafana's Profiles Drilldown. Parameters and responses follow pkg/querier/http.go:
an invalid format, aggregation or node limit is replaced by its default. A header names such parameters.
"""

import re
import time
from dataclasses import dataclass, replace
from typing import Any

from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request
from rest_framework.serializers import CharField

from ingest.api.http.compression import compress
from ingest.api.http.ignored import ignored_header
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError, raise_if_rejected
from ingest.api.rest import serializers as shapes
from ingest.api.rest.parameters import values_of
from ingest.api.rest.view import ApiView
from ingest.profiles.exports.dot import DEFAULT_MAX_FUNCTIONS, dot_graph
from ingest.profiles.exports.flamebearer import flamebearer, flamebearer_diff
from ingest.profiles.exports.timeline import snapped, step_seconds, timeline
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.points import rest_of
from ingest.querier.types import QueryResult, Selection, TimeSeries
from ingest.wiring import processes
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import no_time, parse_time_ns
from phlareweb.common.time_units import NS_PER_MS

#: Maximum number of series in ``groups``. The series with the largest totals are returned.
_MAX_GROUPS = 500
_REST_GROUP = "[other series]"
#: Minimum node limit of the merged profile from which a call graph is drawn.
_DOT_SOURCE_NODES = 512
_NODE_LIMITS = ("maxNodes", "max-nodes")
#: The valid values of the parameters that fall back to a default.
_OPTIONS = {"format": "json|dot", "aggregation": "sum|avg", **dict.fromkeys(_NODE_LIMITS, "[+-]?[0-9]{1,18}")}

_ERRORS = {400: shapes.ErrorResponse, 503: shapes.ErrorResponse}
_TIME = "A time in any format that `/api/v1` accepts, such as `now-1h`, a date or Unix time. Default: `now`."
_QUERY = (
    'A profile type followed by a selector, such as `process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="web"}`.'
)
_NODES = [
    OpenApiParameter(
        name,
        OpenApiTypes.INT,
        description="Maximum number of nodes. If this is 0 or omitted, the default limit applies.",
    )
    for name in _NODE_LIMITS
]


@dataclass(frozen=True, slots=True)
class _RenderQuery:
    """A parsed query with its time range. A diff request has one for each side."""

    profile_type: ProfileType
    selection: Selection


class RenderView(ApiView):
    """Flame graph with timeline."""

    takes_partial = False

    @extend_schema(
        operation_id="render",
        parameters=[
            OpenApiParameter("query", required=True, description=_QUERY),
            OpenApiParameter("from", description=_TIME),
            OpenApiParameter("until", description=_TIME),
            *_NODES,
            OpenApiParameter(
                "groupBy",
                many=True,
                description="Label to group the timeline by. If several labels are given, only the first is used.",
            ),
            OpenApiParameter(
                "aggregation",
                description="How values are aggregated into each point of the timeline: `sum` (default) or `avg`.",
            ),
            OpenApiParameter("format", description="`json` (default), or `dot` for Graphviz."),
        ],
        responses={
            (200, "application/json"): OpenApiTypes.OBJECT,
            (200, "text/plain"): OpenApiTypes.STR,
            **_ERRORS,
        },
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the flame graph and timeline of a query, in Pyroscope's "flamebearer" format."""
        query = self.parse_request(request)
        nodes = _max_nodes(request)
        if _option(request, "format") == "dot":
            return self.dot(query, nodes)
        average = _option(request, "aggregation") == "avg"
        querier = processes.get_querier()
        result = querier.merge_stacktraces(query.selection, nodes)
        group_by = tuple(request.query_params.getlist("groupBy")[:1])  # groups are keyed by the value of one label
        start_ms, end_ms = query.selection.start_ms, query.selection.end_ms
        step = step_seconds(start_ms, end_ms)
        lines = self.lines(query, step, group_by, average)
        only = lines[0] if len(lines) == 1 else TimeSeries((), [], [])
        groups = {
            _group(line, group_by[0]): timeline(line.timestamps_ms, line.values, start_ms, end_ms, step)
            for line in lines
            if group_by
        }
        whole = timeline(only.timestamps_ms, only.values, start_ms, end_ms, step)
        return self.document(result, flamebearer(result.value, query.profile_type, whole, groups if group_by else None))

    def lines(self, query: _RenderQuery, step: int, group_by: tuple[str, ...], average: bool) -> tuple[TimeSeries, ...]:
        """Return the series of the timeline, with points aligned to multiples of ``step`` (seconds)."""
        start_ms = max(1, snapped(query.selection.start_ms, step))
        if start_ms > query.selection.end_ms:
            return ()
        selection = replace(query.selection, start_ms=start_ms)
        querier = processes.get_querier()
        result = querier.select_series(selection, 1000 * step, group_by, _MAX_GROUPS + 1, average)
        self.check(result)
        lines = result.value[:_MAX_GROUPS]
        if len(result.value) <= _MAX_GROUPS or average:  # averages do not add up to a whole
            return lines
        ungrouped = querier.select_series(selection, 1000 * step, (), None, False)
        self.check(ungrouped)
        labels = ((group_by[0], _REST_GROUP),)
        return *lines, *(replace(rest_of(whole, lines), labels=labels) for whole in ungrouped.value)

    def dot(self, query: _RenderQuery, nodes: int) -> HttpResponse:
        """Return the call graph as Graphviz text, which is empty if there is no data."""
        shown = nodes or DEFAULT_MAX_FUNCTIONS
        result = processes.get_querier().merge_by_name(query.selection, max(shown, _DOT_SOURCE_NODES))
        unit, title = query.profile_type.sample_unit, query.profile_type.sample_type
        response = HttpResponse(dot_graph(result.value, unit, shown, title), content_type="text/plain; charset=utf-8")
        return self.with_result_headers(result, response)

    def parse_request(self, request: Request, side: str = "") -> _RenderQuery:
        """Parse the query and time range of a request. For a diff, ``side`` is the prefix of the parameter names."""
        query, start, end = (f"{side}{name}" if not side else f"{side}{name.title()}" for name in _PARAMETERS)
        profile_type, matchers = _query(request.query_params.get(query, ""), query)
        now_ns = time.time_ns()
        start_ms, end_ms = (_time_ms(request, name, now_ns, now_ns) for name in (start, end))
        adds_up = settings.INGEST.pyroscope_sums
        selection = Selection(self.tenants(), matchers, profile_type, start_ms, end_ms, adds_up=adds_up)
        return _RenderQuery(profile_type, selection)

    def document(self, result: QueryResult[Any], document: dict[str, Any]) -> HttpResponse:
        """Return ``document`` as JSON. Missing sources are reported in headers, since the format has no
        field for them.
        """
        return self.with_result_headers(result, json_response(document))

    def with_result_headers(self, result: QueryResult[Any], response: HttpResponse) -> HttpResponse:
        """Add the result's metadata headers to ``response``, and compress it."""
        given = (name for name in _OPTIONS if self.request.query_params.get(name))
        for header, value in ignored_header(name for name in given if not _option(self.request, name)):
            response[header] = value
        return compress(
            super().with_result_headers(result, response), self.request.META.get("HTTP_ACCEPT_ENCODING", "")
        )


class RenderDiffView(RenderView):
    """Diff flame graphs."""

    @extend_schema(
        operation_id="renderDiff",
        parameters=[
            *(
                OpenApiParameter(f"{side}{name}", required=name == "Query", description=text)
                for side in ("left", "right")
                for name, text in (("Query", _QUERY), ("From", _TIME), ("Until", _TIME))
            ),
            *_NODES,
        ],
        responses={200: OpenApiTypes.OBJECT, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the diff flame graph of two queries of the same profile type."""
        left, right = self.parse_request(request, "left"), self.parse_request(request, "right")
        if left.profile_type != right.profile_type:
            raise RequestRejectedError(
                Rejection(Reason.BAD_REQUEST, "leftQuery and rightQuery must have the same profile type.")
            )
        result = processes.get_querier().diff(left.selection, right.selection, _max_nodes(request))
        return self.document(result, flamebearer_diff(result.value, left.profile_type))


class PyroscopeLabelValuesView(RenderView):
    """Values of a label."""

    @extend_schema(
        operation_id="renderLabelValues",
        parameters=[
            OpenApiParameter(
                "label", required=True, description="Name of the label. Use `__name__` to list the profile type ids."
            ),
            OpenApiParameter("query", description="Selector of the series. Default: all series."),
            OpenApiParameter("from", description=_TIME.replace("`now`.", "an hour ago.")),
            OpenApiParameter("until", description=_TIME),
        ],
        responses={200: {"type": "array", "items": {"type": "string"}}, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the values of a label as a JSON array."""
        label = request.query_params.get("label", "")
        if not label:
            raise RequestRejectedError(
                Rejection(Reason.BAD_REQUEST, "label is missing. Set it to the name of a label.")
            )
        matchers = raise_if_rejected(parse_selector(request.query_params.get("query") or "{}"))
        now_ns = time.time_ns()
        start_ms, end_ms = (_time_ms(request, name, now_ns, 0) for name in ("from", "until"))
        name = "__profile_type__" if label == "__name__" else label
        result = processes.get_querier().label_values(Selection(self.tenants(), matchers, None, start_ms, end_ms), name)
        return self.with_result_headers(result, json_response(list(result.value)))


_PARAMETERS = ("query", "from", "until")


def _query(text: str, parameter: str) -> tuple[ProfileType, Any]:
    """Split a query into its profile type and its other matchers."""
    if not text:
        raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, f"{parameter} is missing."))
    matchers = raise_if_rejected(parse_selector(text))
    names = [matcher for matcher in matchers if matcher.name == "__name__" and matcher.op == "="]
    if not names:
        raise RequestRejectedError(
            Rejection(Reason.BAD_REQUEST, f"{parameter} has no profile type in front of its braces.")
        )
    profile_type = raise_if_rejected(parse_profile_type(names[0].value))
    return profile_type, tuple(matcher for matcher in matchers if matcher is not names[0])


def _time_ms(request: Request, name: str, now_ns: int, default_ns: int) -> int:
    """Return the time parameter ``name`` in Unix milliseconds."""
    text = values_of(request.query_params, {name: CharField()}).get(name, "")
    timestamp_ns = parse_time_ns(text, now_ns) if text.strip() else default_ns
    if timestamp_ns is None:
        raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, f"{name}: {no_time(text)}"))
    return timestamp_ns // NS_PER_MS


def _max_nodes(request: Request) -> int:
    """Return the requested node limit, or 0 for the default."""
    limits = (int(_option(request, name) or 0) for name in _NODE_LIMITS)
    return next(filter(None, limits), 0)


def _option(request: Request, name: str) -> str:
    """Return the value of one of ``_OPTIONS``, or "" if it is missing or invalid."""
    value = request.query_params.get(name, "")
    return value if re.fullmatch(_OPTIONS[name], value) else ""


def _group(line: TimeSeries, label: str) -> str:
    return next((value for name, value in line.labels if name == label), "*")
