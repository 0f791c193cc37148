"""REST endpoint for the checks of one service, and for what they have not reported."""

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest.serializers import ErrorResponse, ShownResponse
from ingest.api.rest.view import ApiView
from ingest.application.incidents import get_check_status


class ServiceChecksQuery(serializers.Serializer):
    """The subject of the checks."""

    service = serializers.CharField(help_text="The value of `service_name`.", trim_whitespace=False)


class ServiceCheckResponse(serializers.Serializer):
    """One check."""

    name = serializers.CharField()
    finds = serializers.CharField(help_text="What it looks for.")
    can_notify = serializers.BooleanField(help_text="Whether its findings become incidents.")
    has_data = serializers.BooleanField(help_text="Whether the service has lately sent the profiles that it needs.")
    succeeded_ms = serializers.IntegerField(allow_null=True, help_text="Its last successful run, to within a minute.")
    problem = serializers.CharField(allow_blank=True, help_text="Why its last run failed, if it did.")


class SuppressionRuleResponse(serializers.Serializer):
    """A rule by which a change is not reported."""

    name = serializers.CharField(help_text="Rules may be added, renamed and removed.")
    reason = serializers.CharField()


class UnreportedChangeResponse(serializers.Serializer):
    """A change that became no finding, or an incident that sent no message."""

    text = serializers.CharField()
    since_ms = serializers.IntegerField()
    last_ms = serializers.IntegerField(help_text="When it was last seen.")
    rules = SuppressionRuleResponse(many=True)


class ServiceChecksResponse(ShownResponse):
    """The checks of a service."""

    service = serializers.CharField()
    has_profiles = serializers.BooleanField(help_text="Whether the checks have seen recent profiles of the service.")
    lacks_receiver = serializers.BooleanField(help_text="Whether it is known that no working receiver gets incidents.")
    checks = ServiceCheckResponse(many=True)
    unreported = UnreportedChangeResponse(many=True, help_text="Of the last 24 hours, the latest first.")


class ServiceChecksView(ApiView):
    """The checks of a service."""

    @extend_schema(
        operation_id="checks",
        parameters=[ServiceChecksQuery],
        responses={200: ServiceChecksResponse, 400: ErrorResponse, 503: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Show when each check last ran for a service, and why the changes that it saw caused no message."""
        service = self.read_query(ServiceChecksQuery)["service"]
        return self.json_response(get_check_status(self.tenant(), service))
