"""Limits of a tenant, and their current usage."""

from __future__ import annotations

from dataclasses import asdict

from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.profiles.limits import MIB, Limits
from ingest.profiles.tenant_limits.limit_report import limit_rows
from ingest.wiring import processes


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
        return json_response({"tenant": tenant, "limits": [asdict(row) for row in rows]})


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
