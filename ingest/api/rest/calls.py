"""Cost per call over REST."""

from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.measures import mean_fields
from ingest.api.rest.releases import ReleaseResponse
from ingest.api.rest.view import ApiView
from ingest.insights.calls.reader import names_one_service
from ingest.insights.calls.series import CallSource
from ingest.profiles.labels.selector import selector_text
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.calls import get_call_costs
from phlareweb.common.calls.rows import CostVerdict
from phlareweb.common.profiles.call_types import CPU_TIME

_ERRORS = {400: shapes.ErrorResponse, 503: shapes.ErrorResponse}


class CallsQuery(shapes.SelectorQuery):
    """A query for the CPU time of one service."""

    by_method = serializers.BooleanField(
        default=True, help_text="With `false`, each route has one entry, which sums its methods and variants."
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        attrs["profile_type"] = attrs["profile_type"] or CPU_TIME
        if not attrs["profile_type"].is_cpu_time:
            raise serializers.ValidationError({"profile_type": "must measure CPU time."})
        if not names_one_service(attrs["matchers"]):
            raise serializers.ValidationError({"query": 'must name one service, as in {service_name="web"}.'})
        return attrs


def call_selection(tenants: tuple[str, ...], query: dict[str, Any]) -> Selection:
    """Build a selection from validated query parameters."""
    return Selection(tenants, query["matchers"], query["profile_type"], *query["range_ms"])


class PerCallResponse(serializers.Serializer):
    """Averages per call.

    They are based only on data that has both profiles and call counts. If there is no such data, they are null.
    """

    calls = serializers.FloatField(help_text="Number of calls that the averages are based on.")
    wait_ns = serializers.FloatField(allow_null=True, help_text="Wall time minus CPU time.")

    def get_fields(self) -> dict[str, serializers.Field]:
        return super().get_fields() | mean_fields(lambda _: True)


class ReleaseCostsResponse(serializers.Serializer):
    """The costs of a route or task in the previous and in the latest release."""

    before = PerCallResponse()
    after = PerCallResponse()
    verdict = serializers.ChoiceField(
        choices=[verdict.value for verdict in CostVerdict],
        help_text="Whether failures, CPU time, queries or duration changed significantly.",
    )
    grown = serializers.ListField(child=serializers.CharField(), help_text="The measures that grew significantly.")


class HandlerResponse(serializers.Serializer):
    """A route or a task."""

    label = serializers.CharField(help_text="`route`, `endpoint` or `task`; empty for all calls of the service.")
    name = serializers.CharField()
    method = serializers.CharField(help_text="The HTTP method; empty if the profiler does not send it.")
    variant = serializers.CharField(help_text="The part of a catch-all route, such as a page type; usually empty.")
    per_second = serializers.FloatField(
        allow_null=True, help_text="Calls per second, during the interval in which all processes reported call counts."
    )
    per_call = PerCallResponse()
    cpu_ns = serializers.FloatField(
        help_text="Total CPU time of the route or task, including time without call counts."
    )
    change = ReleaseCostsResponse(allow_null=True, help_text="Null unless both releases have call counts.")


class CallsResponse(shapes.QueryResponse):
    """The routes and tasks of a service, most CPU time first."""

    source = serializers.ChoiceField(
        choices=[source.value for source in CallSource],
        help_text="Source of the call counts. If it is `none`, `notes` explains why.",
    )
    from_ms = serializers.IntegerField(help_text="Start of the data within the requested range.")
    until_ms = serializers.IntegerField()
    cpu_ns = serializers.FloatField(help_text="All CPU time of the selection.")
    outside_ns = serializers.FloatField(help_text="CPU time outside any call.")
    release = ReleaseResponse(allow_null=True, help_text="The latest release that began in the range.")
    handlers = HandlerResponse(many=True)
    notes = serializers.ListField(child=serializers.CharField(), help_text=shapes.NOTES_HELP)


class DenominatorResponse(shapes.QueryResponse):
    """The number of calls, with the selector and time range that match the samples of those calls."""

    calls = serializers.FloatField(
        allow_null=True, help_text="Null if values per call cannot be computed; `notes` says why."
    )
    query = serializers.CharField()
    profile_type = serializers.CharField()
    from_ms = serializers.IntegerField()
    until_ms = serializers.IntegerField()
    has_table = serializers.BooleanField(help_text="Whether `/api/v1/calls` accepts the same parameters.")
    notes = serializers.ListField(child=serializers.CharField(), help_text=shapes.NOTES_HELP)


class CallsView(ApiView):
    """Cost per call."""

    takes_partial = False  # a ratio of partial sums may be too high or too low

    @extend_schema(operation_id="calls", parameters=[CallsQuery], responses={200: CallsResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List a service's routes and tasks.

        Each entry has the call rate, and the CPU time, wait time and SQL queries per call.
        """
        query, release_label = self.read_query(CallsQuery), processes.get_limits(self.tenants()[0]).release_label
        result = get_call_costs().table(call_selection(self.tenants(), query), release_label, query["by_method"])
        table = result.value
        return self.result_response(
            result,
            source=table.source.value,
            from_ms=table.start_ms,
            until_ms=table.end_ms + 1,
            cpu_ns=table.cpu_ns,
            outside_ns=table.outside_ns,
            release=table.release,
            handlers=[row.to_json() for row in table.rows],
            notes=table.notes,
        )


class DenominatorView(ApiView):
    """The number of calls, for computing values per call."""

    takes_partial = False

    @extend_schema(
        operation_id="callDenominator",
        parameters=[shapes.ProfileQuery],
        responses={200: DenominatorResponse, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """Count the calls of a selection.

        To get a flame graph, top list or export per call, request it with the returned selector and range. Then divide
        its values by `calls`.
        """
        query = self.read_query(shapes.ProfileQuery)
        result = get_call_costs().denominator(call_selection(self.tenants(), query))
        selection = result.value.selection
        return self.result_response(
            result,
            calls=result.value.calls,
            query=selector_text(selection.matchers),
            profile_type=query["profile_type"].id,
            from_ms=selection.start_ms,
            until_ms=selection.until_ms,
            has_table=query["profile_type"].is_cpu_time and names_one_service(query["matchers"]),
            notes=result.value.notes,
        )
