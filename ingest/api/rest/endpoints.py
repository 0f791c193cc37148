"""The figures of the service and endpoint pages over REST."""

from collections.abc import Callable
from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.measures import mean_fields
from ingest.api.rest.view import ApiView
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.documents import (
    Document,
    endpoints_document,
    lines_document,
    read_service,
    run_document,
)
from ingest.insights.service_stats.scope import ComparedService
from ingest.querier.types import Selection
from ingest.wiring.calls import get_page_reader
from phlareweb.common.text.service_lines import OUTSIDE_CALLS

_ERRORS = {400: shapes.ErrorResponse, 503: shapes.ErrorResponse}


class EndpointsQuery(shapes.SelectorQuery):
    """A service, a release and a baseline."""

    service = serializers.CharField(trim_whitespace=False)
    release = serializers.CharField(default="", allow_blank=True, help_text="Default: the current release.")
    baseline = serializers.CharField(
        default="",
        allow_blank=True,
        help_text="A release, `@before`, `@yesterday` or `@others`. Default: the previous release.",
    )


class LinesQuery(EndpointsQuery):
    """An endpoint of a service."""

    endpoint = serializers.CharField(
        default="",
        allow_blank=True,
        help_text=f"Its title or name, or `{OUTSIDE_CALLS}`. Default: the one with the largest total duration.",
    )
    run = serializers.CharField(
        default="",
        allow_blank=True,
        help_text="The id of a script's run, in place of an endpoint. `baseline` is then such an id too.",
    )


class EndpointCallsResponse(serializers.Serializer):
    """Some finished calls and their means. CPU time is in the lines."""

    count = serializers.IntegerField()
    median_ns = serializers.FloatField(allow_null=True)
    p95_ns = serializers.FloatField(allow_null=True)

    def get_fields(self) -> dict[str, serializers.Field]:
        return super().get_fields() | mean_fields(lambda _: True)


class ComparedEndpointResponse(serializers.Serializer):
    """A route or task beside the baseline."""

    title = serializers.CharField()
    labels = serializers.DictField(child=serializers.CharField())
    calls = EndpointCallsResponse()
    baseline_calls = EndpointCallsResponse(allow_null=True)


class ListedEndpointResponse(ComparedEndpointResponse):
    """An entry of the list of endpoints."""

    kind = serializers.CharField(allow_blank=True, help_text="`stream`, `health_check`, `run` or empty.")


class StallsResponse(serializers.Serializer):
    """Event-loop stalls that took a notable share of the time."""

    stalls = serializers.IntegerField()
    mean_ns = serializers.FloatField()
    fraction = serializers.FloatField(help_text="Of the time, for the process that stalled longest.")
    cause = serializers.CharField(allow_blank=True)


class ComparedServiceResponse(shapes.QueryResponse):
    """What is compared."""

    service = serializers.CharField()
    release = serializers.CharField(allow_blank=True)
    baseline = serializers.CharField(allow_blank=True, help_text="Its title. Empty if there is none.")
    from_ms = serializers.IntegerField()
    until_ms = serializers.IntegerField()
    baseline_warning = serializers.CharField(
        allow_null=True, help_text="Set if the baseline has no calls to compare, or its lines are not comparable."
    )
    stalls = StallsResponse(allow_null=True)


class OutsideCallsResponse(serializers.Serializer):
    """The work that belongs to no route or task."""

    cpu_ns = serializers.IntegerField()
    share = serializers.FloatField(help_text="Of the service's CPU time.")
    baseline_share = serializers.FloatField(allow_null=True)


class EndpointsResponse(ComparedServiceResponse):
    """The routes and tasks of a service."""

    endpoints = ListedEndpointResponse(many=True, help_text="By total duration; streams and health checks last.")
    outside_calls = OutsideCallsResponse(allow_null=True)


class NamedTimeResponse(serializers.Serializer):
    """A part of the time of a line, per call."""

    name = serializers.CharField()
    mean_ns = serializers.FloatField(allow_null=True)


class ComparedTimeResponse(NamedTimeResponse):
    """A time beside that of the baseline."""

    baseline_ns = serializers.FloatField(allow_null=True)


class LineCalleeResponse(ComparedTimeResponse):
    """A function, SQL statement or destination below a line."""

    title = serializers.CharField(help_text="The name, for a Python function with its module.")
    count = serializers.FloatField(allow_null=True, help_text="Per call. Null for a function.")
    failure_rate = serializers.FloatField(allow_null=True, help_text="Of the calls to a destination.")


class SampledLineResponse(serializers.Serializer):
    """A line of application code, or a remainder such as `Not sampled`."""

    function = serializers.CharField()
    file = serializers.CharField(allow_blank=True)
    line = serializers.IntegerField()
    text = serializers.CharField(allow_blank=True)
    library_call = serializers.CharField(allow_blank=True, help_text="The function or import in which it spends most.")
    has_few_samples = serializers.BooleanField(help_text="Its figure rests on fewer than ten samples.")
    baseline_has_few_samples = serializers.BooleanField(help_text="The same for that of the baseline.")


class OutsideLineResponse(SampledLineResponse):
    """A line's share of the CPU time outside calls, or a handler's of a duration. Null without samples."""

    share = serializers.FloatField(allow_null=True)
    baseline_share = serializers.FloatField(allow_null=True)


class OutsideLinesResponse(OutsideCallsResponse):
    """The work that belongs to no route or task, by line."""

    lines = OutsideLineResponse(many=True)


class TimedLineResponse(SampledLineResponse):
    """A line's time per call. A time is null without samples."""

    mean_ns = serializers.FloatField(allow_null=True)
    baseline_ns = serializers.FloatField(allow_null=True)


class EndpointLineResponse(TimedLineResponse):
    """A line's own time per call, including the libraries that it calls."""

    queries = serializers.FloatField()
    outgoing_calls = serializers.FloatField(allow_null=True, help_text="Null if none were counted.")
    parts = NamedTimeResponse(many=True, help_text="CPU time, SQL time and the kinds of waiting.")
    callees = LineCalleeResponse(many=True)
    meanwhile = NamedTimeResponse(many=True, help_text="In a run, what other threads and processes did in its waits.")
    callers = ComparedTimeResponse(many=True, help_text="Empty unless the line has several callers.")
    upgrade = serializers.CharField(allow_null=True, help_text="The changed package that contains the line's growth.")


class OutlierResponse(serializers.Serializer):
    """A host, pod or region whose calls last longer than those of the others at the same time."""

    value = serializers.CharField()
    label = serializers.CharField()
    mean_ns = serializers.FloatField()
    others_ns = serializers.FloatField()


class LinesResponse(ComparedServiceResponse, ComparedEndpointResponse):
    """The mean duration of an endpoint by line."""

    outlier = OutlierResponse(allow_null=True)
    lines = EndpointLineResponse(many=True)
    inclusive_lines = TimedLineResponse(
        many=True, help_text="The lines that spend most in other application code, each with all that it calls."
    )
    handlers = OutsideLineResponse(
        many=True,
        help_text="For requests without a route: the shares of the duration by the outermost function that differs.",
    )
    outside_calls = OutsideLinesResponse(
        required=False, help_text=f"Only for the endpoint `{OUTSIDE_CALLS}`, which has no `calls` and no `lines`."
    )


class _ServiceView(ApiView):
    takes_partial = False  # a ratio of partial sums may be too high or too low

    def respond(self, query: dict[str, Any], read: Callable[[ComparedService], Document]) -> HttpResponse:
        """Return the document that ``read`` builds for a validated query."""
        reader = get_page_reader(self.tenants())
        sel = aligned(Selection(self.tenants(), query["matchers"], None, *query["range_ms"]))
        document = read(read_service(reader, sel, query["service"], query["release"], query["baseline"]))
        return self.result_response(reader.log.result(None), **document)


class EndpointsView(_ServiceView):
    """The endpoints of a service."""

    @extend_schema(operation_id="endpoints", parameters=[EndpointsQuery], responses={200: EndpointsResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the routes and tasks of a service with their durations, failures and queries, beside a baseline."""
        return self.respond(self.read_query(EndpointsQuery), endpoints_document)


class LinesView(_ServiceView):
    """The lines of an endpoint."""

    @extend_schema(operation_id="lines", parameters=[LinesQuery], responses={200: LinesResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """Split the mean duration of a route or task by line of application code, beside a baseline."""
        query = self.read_query(LinesQuery)
        if run := query["run"]:
            return self.respond(
                query | {"baseline": ""}, lambda compared: run_document(compared, run, query["baseline"])
            )
        return self.respond(query, lambda compared: lines_document(compared, query["endpoint"]))
