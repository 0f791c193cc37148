"""Placement of series on the ring, for staff: a tenant's shard, and the owners of one series."""

from dataclasses import asdict
from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.access.middleware import Audience, audience
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError
from ingest.api.rest import ring_serializers as shapes
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.distributor.ports import NoReplicaSet, ReplicaSet
from ingest.profiles.labels.labels import placement_string
from ingest.profiles.labels.series_parser import parse_series
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.tenant import validate_tenant
from ingest.wiring import processes

_ERRORS = {400: ErrorResponse, 503: ErrorResponse}


@audience(Audience.STAFF)
class ShardView(ApiView):
    """The shard of a tenant."""

    scope = None

    @extend_schema(
        operation_id="ringShard", parameters=[shapes.ShardQuery], responses={200: shapes.ShardResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the ingesters that store a tenant's profiles, and why they were chosen."""
        return json_response(_shard(_tenant(self.read_query(shapes.ShardQuery))))


@audience(Audience.STAFF)
class OwnersView(ApiView):
    """The owners of a series."""

    scope = None

    @extend_schema(
        operation_id="ringOwners", parameters=[shapes.OwnersQuery], responses={200: shapes.OwnersResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """Show the position of a series on the ring, and the ingesters that currently receive its pushes."""
        query = self.read_query(shapes.OwnersQuery)
        tenant = _tenant(query)
        labels = _raise_if_rejected(parse_series(query["labels"], processes.get_limits(tenant)))
        placement = placement_string(labels)
        placed = processes.get_placement().owner(tenant, placement)
        document = {"series": placement, "token": placed.token, **_target(placed.target)}
        return json_response({**document, "shard": _shard(tenant)})


def _target(found: ReplicaSet | NoReplicaSet) -> dict[str, Any]:
    if isinstance(found, NoReplicaSet):
        return {"instances": [], "max_errors": 0, "absent": [], "why_not": found.message}
    return {
        "instances": list(found.instances),
        "max_errors": found.max_errors,
        "absent": list(found.absent),
        "why_not": "",
    }


def _tenant(query: dict[str, Any]) -> str:
    return _raise_if_rejected(validate_tenant(query["tenant"]))


def _raise_if_rejected[T](found: T | Rejection) -> T:
    if isinstance(found, Rejection):
        raise RequestRejectedError(found)
    return found


def _shard(tenant: str) -> dict[str, Any]:
    report = processes.get_placement().shard(tenant)
    if isinstance(report, NoReplicaSet):
        raise RequestRejectedError(Rejection(Reason.INGESTER_UNAVAILABLE, report.message))
    return asdict(report)
