"""Limits of a tenant, and their current usage."""

from dataclasses import asdict
from typing import Final

from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.inbox.senders import clients_of
from ingest.profiles.limits import MIB, Limits
from ingest.profiles.tenant_limits.limit_report import limit_rows
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.inbox import get_inbox

#: Per head or block. Large applications have fewer routes; an hourly head at this rate reaches the limit in two days.
_MANY_VALUES: Final = 5_000
_MAX_LABELS: Final = 100
_ADVICE: Final = (
    "Queries that list or group by such a label are slow, and are rejected above max_query_series. Remove the label in "
    "the sender, or drop it with a relabelling rule. Span and trace ids identify requests without this cost."
)


class LimitsView(ApiView):
    """Limits."""

    @extend_schema(
        operation_id="limits",
        responses={200: shapes.LimitsResponse, 400: shapes.ErrorResponse, 401: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Return every limit of the tenant: its default, its override and its effective value.

        `used` is set for limits whose usage is tracked: the ingestion burst and active series.
        """
        tenant = self.tenant()
        in_force, own = processes.get_limits(tenant), processes.get_tenant_settings().overrides().get(tenant, {})
        rows = limit_rows(settings.LIMITS, own, in_force, used_now(tenant, in_force))
        series_limit = in_force.max_global_series_per_tenant
        services = processes.get_shared_limits().largest_services(tenant, series_limit) if series_limit else None
        return json_response(
            {
                "tenant": tenant,
                "limits": [asdict(row) for row in rows],
                "largest_services": [asdict(usage) for usage in services or ()],
            }
        )


class LabelCardinalitiesView(ApiView):
    """Sample labels with many values."""

    @extend_schema(
        operation_id="labelCardinalities",
        parameters=[shapes.RangeQuery],
        responses={200: shapes.LabelCardinalitiesResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the sample labels that have thousands of values in one service, largest first."""
        query, tenant = self.read_query(shapes.RangeQuery), self.tenant()
        selection = Selection((tenant,), (), None, *query["range_ms"])
        result = processes.get_querier().cardinalities(selection, _MANY_VALUES)
        rows = get_inbox().rows(tenant) if result.value else []
        labels = [
            {
                "label": count.label,
                "service_name": count.service_name,
                "senders": clients_of(rows, count.service_name),
                "min_values": count.values,
            }
            for count in result.value[:_MAX_LABELS]
        ]
        return self.result_response(result, labels=labels, advice=_ADVICE)


class TenantLimitsView(ApiView):
    """Limits in Pyroscope's format."""

    @extend_schema(
        operation_id="tenantLimits",
        responses={200: shapes.TenantLimitsResponse, 400: shapes.ErrorResponse, 401: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the tenant's limits in the format that Pyroscope's tools expect."""
        limits = processes.get_limits(self.tenant())
        return json_response(
            {
                "ingestion_rate": limits.ingestion_rate_bytes_per_second / MIB,
                "ingestion_burst_size": limits.ingestion_burst_bytes // MIB,
                "max_global_series_per_user": limits.max_global_series_per_tenant,
            }
        )


def used_now(tenant: str, limits: Limits) -> dict[str, int]:
    """Return the current usage of the tracked limits, by ``Limits`` field name. Unknown values are omitted."""
    shared = processes.get_shared_limits()
    used: dict[str, int] = {}
    if limits.ingestion_rate_bytes_per_second:
        level = shared.level_bytes(tenant, limits.ingestion_rate_bytes_per_second, limits.ingestion_burst_bytes)
        if level is not None:
            used["ingestion_burst_bytes"] = limits.ingestion_burst_bytes - level
    if limits.max_global_series_per_tenant:
        active = shared.active_series(tenant, limits.max_global_series_per_tenant)
        if active is not None:
            used["max_global_series_per_tenant"] = active
    return used
