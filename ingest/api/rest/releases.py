"""The releases of services over REST."""

from dataclasses import asdict

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.insights.releases.detection import Release
from ingest.querier.types import QueryResult, Selection, SourceReport
from ingest.wiring import processes


class ReleaseResponse(serializers.Serializer):
    """A release of a service."""

    service_name = serializers.CharField()
    value = serializers.CharField()
    first_seen_ms = serializers.IntegerField(
        help_text="Time of the release's first profiles, accurate to 1/120 of the requested range."
    )
    before = serializers.CharField(help_text="Name of the preceding release.")


class ReleasesResponse(shapes.QueryResponse):
    """Releases in chronological order."""

    label = serializers.CharField(help_text="The label that identifies releases: the tenant's setting `release_label`.")
    releases = ReleaseResponse(many=True)


class ReleasesView(ApiView):
    """Releases."""

    @extend_schema(
        operation_id="releases",
        parameters=[shapes.ProfileQuery],
        responses={200: ReleasesResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the releases that began in the range. Releases that were already running at the start of the range are
        excluded.
        """
        query = self.read_query(shapes.ProfileQuery)
        tenants = self.tenants()
        label = processes.get_limits(tenants[0]).release_label
        found: QueryResult[tuple[Release, ...]] = QueryResult((), SourceReport(), 0)
        if label:
            selection = Selection(tenants, query["matchers"], query["profile_type"], *query["range_ms"])
            found = processes.get_releases().of(selection, label, with_quick_rollbacks=True)
        return self.result_response(found, label=label, releases=[asdict(release) for release in found.value])
