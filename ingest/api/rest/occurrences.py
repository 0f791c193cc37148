"""Services and releases that run a function, over REST."""

from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.history import SpanResponse
from ingest.api.rest.view import ApiView
from ingest.querier.occurrences import OccurrenceQuery, occurrences
from ingest.wiring import processes


class OccurrencesQueryShape(shapes.SelectorQuery):
    """A search for a function."""

    default_seconds = 365 * 86_400
    partial: Any = None  # missing hours are always reported in the response
    function = serializers.CharField(max_length=4096, trim_whitespace=False, help_text="Name of the function.")
    prefix = serializers.BooleanField(
        required=False, default=False, help_text="Find every function whose name begins with `function`."
    )


class OccurrenceResponse(SpanResponse):
    """A function in one release of one service, with the first and last hour in which the function ran."""

    function = serializers.CharField()
    labels = serializers.DictField(
        child=serializers.CharField(), help_text="`service_name` and the labels of `PHLARE_ROLLUP_LABELS`."
    )
    profile_types = serializers.ListField(child=serializers.CharField())
    profiles = serializers.IntegerField(
        help_text=(
            "Number of profiles that contain the function. If it occurs in several profile types, this is "
            "the count for the type with the most such profiles."
        )
    )


class OccurrencesResponse(SpanResponse, shapes.ShownResponse):
    """Services and releases that run a function, and the hours that were searched."""

    missing = SpanResponse(many=True, help_text="Hours that the search covered incompletely or not at all.")
    occurrences = OccurrenceResponse(many=True)


class OccurrencesView(ApiView):
    """Services that run a function."""

    @extend_schema(
        operation_id="occurrences",
        parameters=[OccurrencesQueryShape],
        responses={200: OccurrencesResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the services and releases in which a function ran, even if their profiles have expired."""
        query = self.read_query(OccurrencesQueryShape)
        start_ms, end_ms = query["range_ms"]
        result = occurrences(
            processes.get_history(),
            OccurrenceQuery(
                self.tenants(),
                query["function"],
                query["prefix"],
                query["matchers"],
                query["profile_type"],
                start_ms,
                end_ms,
            ),
        )
        document = {
            "from_ms": result.span.from_ms,
            "until_ms": result.span.until_ms,
            "missing": result.missing,
            "occurrences": [
                {
                    "function": occurrence.function,
                    "labels": dict(occurrence.labels),
                    "from_ms": occurrence.span.from_ms,
                    "until_ms": occurrence.span.until_ms,
                    "profile_types": occurrence.profile_types,
                    "profiles": occurrence.profiles,
                }
                for occurrence in result.found
            ],
        }
        return self.json_response(document)
