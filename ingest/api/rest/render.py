"""Pyroscope's HTTP API for reading: ``/pyroscope/render``, ``/pyroscope/render-diff``, ``/pyroscope/label-values``.

Older pages, scripts and Grafana's Profiles Drilldown ask here. Parameters and answers are those of pkg/querier/http.go,
except that a value that cannot be read is rejected instead of replaced by its default.
"""

from __future__ import annotations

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
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError
from ingest.api.rest import serializers as shapes
from ingest.api.rest.parameters import values_of
from ingest.api.rest.view import ApiView
from ingest.profiles.exports.dot import DEFAULT_MAX_FUNCTIONS, dot_graph
from ingest.profiles.exports.flamebearer import flamebearer, flamebearer_diff
from ingest.profiles.exports.timeline import snapped, step_seconds, timeline
from ingest.profiles.labels.profile_type import ProfileType, parse_profile_type
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryResult, Selection, TimeSeries
from ingest.text.units import no_time, parse_time_ns
from ingest.time_units import NS_PER_MS
from ingest.wiring import processes

#: Lines of ``groups`` at most; those with the largest totals.
_MAX_GROUPS = 500
#: Nodes of the profile that a call graph is drawn from, unless more are to be drawn.
_DOT_SOURCE_NODES = 512
#: Longest number of nodes that is read; a longer one is no number of nodes.
_MAX_DIGITS = 18

_ERRORS = {400: shapes.ErrorResponse, 503: shapes.ErrorResponse}
_TIME = "Written as the times of `/api/v1`: `now-1h`, a date or Unix time. Default `now`."
_QUERY = 'Selector with the profile type in front: `process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="web"}`.'
_NODES = [
    OpenApiParameter(
        name, OpenApiTypes.INT, description="Maximum number of nodes; 0 or a missing number is the default."
    )
    for name in ("maxNodes", "max-nodes")
]


@dataclass(frozen=True, slots=True)
class _RenderQuery:
    """One side of a request."""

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
                "groupBy", many=True, description="Label to group the timeline by; only the first is used."
            ),
            OpenApiParameter("aggregation", description="`sum` (default) or `avg`: what a point of a timeline is."),
            OpenApiParameter("format", description="`json` (default), or `dot` for Graphviz."),
        ],
        responses={
            (200, "application/json"): OpenApiTypes.OBJECT,
            (200, "text/plain"): OpenApiTypes.STR,
            **_ERRORS,
        },
    )
    def get(self, request: Request) -> HttpResponse:
        """Answer the flame graph of a query and its timeline, in Pyroscope's "flamebearer" format."""
        asked = self.asked(request)
        nodes = _max_nodes(request)
        if _one_of(request, "format", ("json", "dot")) == "dot":
            return self.dot(asked, nodes)
        average = _one_of(request, "aggregation", ("sum", "avg")) == "avg"
        querier = processes.get_querier()
        answer = querier.merge_stacktraces(asked.selection, nodes)
        group_by = tuple(request.query_params.getlist("groupBy")[:1])  # groups are keyed by the value of one label
        start_ms, end_ms = asked.selection.start_ms, asked.selection.end_ms
        step = step_seconds(start_ms, end_ms)
        lines = self.lines(asked, step, group_by, average)
        only = lines[0] if len(lines) == 1 else TimeSeries((), [], [])
        groups = {
            _group(line, group_by[0]): timeline(line.timestamps_ms, line.values, start_ms, end_ms, step)
            for line in lines
            if group_by
        }
        whole = timeline(only.timestamps_ms, only.values, start_ms, end_ms, step)
        return self.document(answer, flamebearer(answer.value, asked.profile_type, whole, groups if group_by else None))

    def lines(self, asked: _RenderQuery, step: int, group_by: tuple[str, ...], average: bool) -> tuple[TimeSeries, ...]:
        """Return the lines of the timeline, whose points lie on multiples of the step."""
        start_ms = max(1, snapped(asked.selection.start_ms, step))
        if start_ms > asked.selection.end_ms:
            return ()
        selection = replace(asked.selection, start_ms=start_ms)
        answer = processes.get_querier().select_series(selection, 1000 * step, group_by, _MAX_GROUPS, average)
        self.check(answer)
        return answer.value

    def dot(self, asked: _RenderQuery, nodes: int) -> HttpResponse:
        """Answer the call graph as Graphviz text, nothing at all when there are no data."""
        shown = nodes or DEFAULT_MAX_FUNCTIONS
        answer = processes.get_querier().merge_by_name(asked.selection, max(shown, _DOT_SOURCE_NODES))
        unit, title = asked.profile_type.sample_unit, asked.profile_type.sample_type
        response = HttpResponse(dot_graph(answer.value, unit, shown, title), content_type="text/plain; charset=utf-8")
        return self.told(answer, response)

    def asked(self, request: Request, side: str = "") -> _RenderQuery:
        """Return the question of a request; ``side`` is the prefix of its parameters."""
        query, start, end = (f"{side}{name}" if not side else f"{side}{name.title()}" for name in _PARAMETERS)
        profile_type, matchers = _query(request.query_params.get(query, ""), query)
        now_ns = time.time_ns()
        start_ms, end_ms = (_moment_ms(request, name, now_ns, now_ns) for name in (start, end))
        adds_up = settings.INGEST.pyroscope_sums
        selection = Selection(self.tenants(), matchers, profile_type, start_ms, end_ms, adds_up=adds_up)
        return _RenderQuery(profile_type, selection)

    def document(self, answer: QueryResult[Any], document: dict[str, Any]) -> HttpResponse:
        """Return the document; who is missing from it is told by headers, since it has no place for that."""
        return self.told(answer, json_response(document))

    def told(self, answer: QueryResult[Any], response: HttpResponse) -> HttpResponse:
        """Return ``response`` with what ``answer`` says about itself."""
        return compress(super().told(answer, response), self.request.META.get("HTTP_ACCEPT_ENCODING", ""))


class RenderDiffView(RenderView):
    """Two flame graphs on one."""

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
        """Answer two queries of one profile type as one flame graph, with the numbers of both sides."""
        left, right = self.asked(request, "left"), self.asked(request, "right")
        if left.profile_type != right.profile_type:
            raise RequestRejectedError(
                Rejection(Reason.BAD_REQUEST, "leftQuery and rightQuery must be of one profile type.")
            )
        answer = processes.get_querier().diff(left.selection, right.selection, _max_nodes(request))
        return self.document(answer, flamebearer_diff(answer.value, left.profile_type))


class PyroscopeLabelValuesView(RenderView):
    """Values of a label."""

    @extend_schema(
        operation_id="renderLabelValues",
        parameters=[
            OpenApiParameter("label", required=True, description="`__name__` lists the profile type ids."),
            OpenApiParameter("query", description="Selector of the series; default all."),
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
        matchers = parse_selector(request.query_params.get("query") or "{}")
        if isinstance(matchers, Rejection):
            raise RequestRejectedError(matchers)
        now_ns = time.time_ns()
        start_ms, end_ms = (_moment_ms(request, name, now_ns, 0) for name in ("from", "until"))
        name = "__profile_type__" if label == "__name__" else label
        answer = processes.get_querier().label_values(Selection(self.tenants(), matchers, None, start_ms, end_ms), name)
        return self.told(answer, json_response(list(answer.value)))


_PARAMETERS = ("query", "from", "until")


def _query(text: str, parameter: str) -> tuple[ProfileType, Any]:
    """Take a query apart into profile type and selector."""
    if not text:
        raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, f"{parameter} is missing."))
    matchers = parse_selector(text)
    if isinstance(matchers, Rejection):
        raise RequestRejectedError(matchers)
    names = [one for one in matchers if one.name == "__name__" and one.op == "="]
    if not names:
        raise RequestRejectedError(
            Rejection(Reason.BAD_REQUEST, f"{parameter} has no profile type in front of its braces.")
        )
    profile_type = parse_profile_type(names[0].value)
    if isinstance(profile_type, Rejection):
        raise RequestRejectedError(profile_type)
    return profile_type, tuple(one for one in matchers if one is not names[0])


def _moment_ms(request: Request, name: str, now_ns: int, default_ns: int) -> int:
    """Return the milliseconds of a time."""
    text = values_of(request.query_params, {name: CharField()}).get(name, "")
    timestamp_ns = parse_time_ns(text, now_ns) if text.strip() else default_ns
    if timestamp_ns is None:
        raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, f"{name}: {no_time(text)}"))
    return timestamp_ns // NS_PER_MS


def _max_nodes(request: Request) -> int:
    """Return the number of nodes asked for, 0 for the default."""
    found = 0
    for name in ("max-nodes", "maxNodes"):
        text = request.query_params.get(name, "")
        digits = text.removeprefix("-").removeprefix("+")
        if digits.isascii() and digits.isdigit() and len(digits) <= _MAX_DIGITS and len(text) - len(digits) < 2:
            found = int(text) or found
        elif text:
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, f"{name} {text[:40]!r} is not a whole number."))
    return found


def _one_of(request: Request, name: str, values: tuple[str, ...]) -> str:
    """Return the value of a parameter; the first of ``values`` is its default."""
    value = request.query_params.get(name) or values[0]
    if value not in values:
        raise RequestRejectedError(
            Rejection(Reason.BAD_REQUEST, f"{name} {value[:40]!r} is not known. Use {' or '.join(values)}.")
        )
    return value


def _group(line: TimeSeries, label: str) -> str:
    return next((value for name, value in line.labels if name == label), "*")
