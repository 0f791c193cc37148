"""Resource usage of each service, over REST."""

from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.insights.service_stats.overview import ServiceUsage, overview
from ingest.querier.types import Selection
from ingest.wiring.calls import get_page_reader


class AmountResponse(serializers.Serializer):
    """The average usage in the requested range and in the period before it."""

    now = serializers.FloatField(
        allow_null=True, help_text="Average over the time in which the service ran. Null if there are no profiles."
    )
    before = serializers.FloatField(
        allow_null=True,
        help_text="Average over an equally long period before the range. Null if that period has too few profiles.",
    )


class RollbackResponse(serializers.Serializer):
    """A rollback of a service to an older release."""

    withdrawn = serializers.CharField(help_text="The newer release.")
    at_ms = serializers.IntegerField()


class ServiceResponse(serializers.Serializer):
    """One service."""

    name = serializers.CharField()
    cores = AmountResponse()
    cores_from_ms = serializers.IntegerField(allow_null=True, help_text="Start of the period that `cores` covers.")
    cores_until_ms = serializers.IntegerField(allow_null=True, help_text="Its end. Both are null without CPU time.")
    cpu_type = serializers.CharField(help_text="Profile type from which the CPU cores are computed.")
    memory = AmountResponse(help_text="Resident bytes of all processes together, or the heap if only that is sent.")
    memory_type = serializers.CharField()
    cores_by_step = serializers.ListField(
        child=serializers.FloatField(allow_null=True),
        help_text="CPU cores used in each of 24 equal steps of the range. A step without profiles is null.",
    )
    memory_by_step = serializers.ListField(child=serializers.FloatField(allow_null=True))
    release = serializers.CharField()
    previous_release = serializers.CharField(
        help_text="The release before the current release. Empty unless the current release began within the range."
    )
    rollback = RollbackResponse(allow_null=True, help_text="Null unless the service was rolled back within the range.")
    reasons = serializers.ListField(child=serializers.CharField(), help_text="Why the service needs attention.")


class OverviewResponse(shapes.QueryResponse):
    """All services, sorted by CPU usage, highest first."""

    from_ms = serializers.IntegerField()
    until_ms = serializers.IntegerField()
    release_label = serializers.CharField(
        help_text="The label that identifies releases, as configured in the tenant's `release_label` setting."
    )
    cores = serializers.FloatField(help_text="CPU cores used by all services together.")
    cores_from_ms = serializers.IntegerField(
        help_text="Start of the period that `cores` is averaged over: the time in which any of the services ran."
    )
    cores_until_ms = serializers.IntegerField(help_text="End of that period. A service's own `cores` cover its own.")
    services = ServiceResponse(many=True)


class OverviewView(ApiView):
    """Services."""

    @extend_schema(
        operation_id="overview",
        parameters=[shapes.RangeQuery],
        responses={200: OverviewResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the services with their CPU and memory usage, compared with the preceding period."""
        query = self.read_query(shapes.RangeQuery)
        reader = get_page_reader(self.tenants())
        found = overview(reader, Selection(self.tenants(), (), None, *query["range_ms"]))
        cores = found.value.cores
        return self.result_response(
            found,
            from_ms=query["from"],
            until_ms=query["until"],
            release_label=reader.release_label,
            cores=cores,
            cores_from_ms=found.value.cores_period[0],
            cores_until_ms=found.value.cores_period[1],
            services=[_service(service, cores) for service in found.value.services],
        )


def _service(usage: ServiceUsage, cores_of_all: float) -> dict[str, Any]:
    from_ms, until_ms = usage.cores_period or (None, None)
    return {
        "name": usage.name,
        "cores": usage.cores,
        "cores_from_ms": from_ms,
        "cores_until_ms": until_ms,
        "cpu_type": usage.cpu_type,
        "memory": usage.memory,
        "memory_type": usage.memory_type,
        "cores_by_step": usage.cores_by_step,
        "memory_by_step": usage.memory_by_step,
        "release": usage.release,
        "previous_release": usage.previous_release,
        "rollback": usage.rollback,
        "reasons": usage.reasons(cores_of_all),
    }
