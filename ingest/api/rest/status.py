"""REST endpoints for the health of the installation and its components."""

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.access.middleware import Audience, audience
from ingest.api.http.json_responses import json_response
from ingest.api.rest.health_serializers import VerdictResponse
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.api.status_document import status_document
from ingest.application.health_status import get_health_watch
from ingest.operations.duties import Duty
from ingest.operations.duty_status import DutyState
from ingest.operations.health import Health


class ComponentResponse(serializers.Serializer):
    """One component."""

    name = serializers.CharField()
    kind = serializers.CharField(help_text="Kind of component: service, process or ingester.")
    health = serializers.ChoiceField(choices=[health.value for health in Health])
    latency_ms = serializers.FloatField(allow_null=True, help_text="Response time; null if it is not measured.")
    detail = serializers.CharField()


class DutyResponse(serializers.Serializer):
    """Work that an ingester or the workers must keep doing."""

    duty = serializers.CharField(help_text=f"One of {', '.join(Duty)}.")
    ingester = serializers.CharField(allow_blank=True, help_text="Empty for a duty of the workers.")
    state = serializers.CharField(help_text=f"One of {', '.join(DutyState)}.")
    success_age_seconds = serializers.FloatField(allow_null=True, help_text="Null if no success is on record.")
    waiting_seconds = serializers.FloatField(
        allow_null=True, help_text="For how long work has been waiting without a success; null if that is unknown."
    )
    deadline_seconds = serializers.FloatField(help_text="The duty is overdue if `waiting_seconds` exceeds this.")


class DiskResponse(serializers.Serializer):
    """The forecast for the disk of an ingester or of a local bucket."""

    name = serializers.CharField(help_text="The ingester's id, or `(bucket)`.")
    free_bytes = serializers.IntegerField(help_text="Free space, without what must stay free.")
    growth_bytes_per_day = serializers.IntegerField(
        allow_null=True, help_text="Loss of free space in the last day; null in the first hours."
    )
    days_left = serializers.FloatField(allow_null=True, help_text="Null if the disk is not known to fill up.")
    summary = serializers.CharField()


class SettingResponse(serializers.Serializer):
    """One setting of the web process. For a secret, the response only says whether it is set."""

    name = serializers.CharField()
    value = serializers.CharField()
    default = serializers.CharField()
    is_set = serializers.BooleanField()


class StatusResponse(serializers.Serializer):
    """Status of the installation."""

    version = serializers.CharField()
    python_version = serializers.CharField()
    now_ms = serializers.IntegerField()
    uptime_seconds = serializers.FloatField(help_text="Uptime of the web process that responded.")
    health = serializers.ChoiceField(
        choices=[health.value for health in Health],
        help_text="The worst health of the installation or any of its components.",
    )
    verdict = VerdictResponse()
    components = ComponentResponse(many=True)
    duties = DutyResponse(many=True)
    disks = DiskResponse(many=True)
    disk_advice = serializers.CharField(allow_blank=True, help_text="Empty unless a disk is full within a week.")
    own_metrics_tenant = serializers.CharField(
        help_text="Tenant that stores the server's own metrics. Empty if there is no such tenant."
    )
    configuration = SettingResponse(many=True)


@audience(Audience.EVERYBODY)
class HealthView(ApiView):
    """Overall health."""

    scope = None

    @extend_schema(operation_id="health", responses={200: VerdictResponse})
    def get(self, request: Request) -> HttpResponse:
        """Return whether pushes and queries are working, and since when. Each problem comes with its cause and advice.

        The HTTP status is always 200, so load balancers should use `/ready` instead.
        """
        response = json_response(get_health_watch().verdict.as_json())
        response["Cache-Control"] = "no-store"
        return response


@audience(Audience.STAFF)
class StatusView(ApiView):
    """Status."""

    scope = None

    @extend_schema(operation_id="status", responses={200: StatusResponse, 401: ErrorResponse, 403: ErrorResponse})
    def get(self, request: Request) -> HttpResponse:
        """Return the health and latency of every component. Takes at most three seconds."""
        response = json_response(status_document())
        response["Cache-Control"] = "no-store"
        return response
