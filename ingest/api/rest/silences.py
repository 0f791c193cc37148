"""REST endpoints that create and expire silences."""

from typing import Any, Final
from uuid import UUID

from django.core.exceptions import ValidationError
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.alerting.rules.silences import Silence
from ingest.api.access.credentials import actor_in
from ingest.api.access.tenancy import Scope
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError
from ingest.api.rest.fields import DurationField
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.application import silences
from ingest.profiles.labels.selector import selector_text
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.time_units import MS_PER_DAY

_ERRORS = {400: ErrorResponse, 401: ErrorResponse, 403: ErrorResponse, 503: ErrorResponse}
_MAX_DAYS: Final = 366


class NewSilence(serializers.Serializer):
    """A silence to create."""

    labels = serializers.DictField(
        child=serializers.CharField(trim_whitespace=False),
        allow_empty=False,
        help_text="The silence applies to alerts that have all of these labels.",
    )
    duration = DurationField(help_text="How long the silence lasts, such as `2h`.")
    comment = serializers.CharField(default="", allow_blank=True, max_length=500)

    def validate_duration(self, duration_ms: int) -> int:
        if not 0 < duration_ms <= _MAX_DAYS * MS_PER_DAY:
            raise serializers.ValidationError(f"must be more than 0 and at most {_MAX_DAYS} days.")
        return duration_ms


class SilenceResponse(serializers.Serializer):
    """An active silence."""

    id = serializers.CharField()
    selector = serializers.CharField(help_text="The alerts that the silence applies to.")
    until_ms = serializers.IntegerField()
    created_by = serializers.CharField(help_text="Empty if the author was not signed in.")
    comment = serializers.CharField()


class SilencesView(ApiView):
    """Silences."""

    scope = Scope.ADMIN

    @extend_schema(
        operation_id="silenceAlerts",
        request={"application/json": NewSilence},
        responses={201: SilenceResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Stop the notifications of some alerts to webhooks, and from the tenant's own Alertmanager."""
        new, actor = self.read_json(NewSilence), actor_in(request._request)
        try:
            silence = silences.create(self.tenant(), new["labels"], new["duration"], new["comment"], actor)
        except ValidationError as error:
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, " ".join(error.messages))) from error
        return json_response(silence_document(silence), status=201)


class SilenceView(ApiView):
    """One silence."""

    scope = Scope.ADMIN

    @extend_schema(operation_id="endSilence", responses={204: None, **_ERRORS, 404: ErrorResponse})
    def delete(self, request: Request, silence: UUID) -> HttpResponse:
        """End a silence now."""
        if not silences.expire(self.tenant(), str(silence), actor_in(request._request)):
            raise RequestRejectedError(Rejection(Reason.NOT_FOUND, f"There is no silence {silence}."))
        return HttpResponse(status=204)


def silence_document(silence: Silence) -> dict[str, Any]:
    """Return a silence as :class:`SilenceResponse` describes it."""
    return {
        "id": silence.id,
        "selector": selector_text(silence.matchers),
        "until_ms": silence.until_ms,
        "created_by": silence.created_by,
        "comment": silence.comment,
    }
