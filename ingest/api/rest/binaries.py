"""REST endpoint that lists a tenant's native binaries and the state of their debug information."""

from dataclasses import asdict

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.application.debuginfo import get_debug_uploads
from phlareweb.common.profiles.debug_state import DebugState


class BinaryResponse(serializers.Serializer):
    """One binary."""

    build_id = serializers.CharField(help_text="GNU build ID.")
    name = serializers.CharField(allow_blank=True, help_text="Name of the file.")
    state = serializers.ChoiceField(
        choices=[state.value for state in DebugState],
        help_text=(
            "State of the binary. `wanted` means that flame graphs show the binary's raw addresses, and its "
            "debug information has not been uploaded."
        ),
    )
    has_names = serializers.BooleanField(
        help_text="Whether the binary is symbolized, so that its functions have names."
    )
    problem = serializers.CharField(allow_blank=True, help_text="Why the last uploaded file could not be used.")
    size_bytes = serializers.IntegerField(help_text="Size of the uploaded file.")
    changed_at_ms = serializers.IntegerField()


class BinariesResponse(serializers.Serializer):
    """Binaries, most recently changed first."""

    binaries = BinaryResponse(many=True)


class BinariesView(ApiView):
    """Native binaries."""

    @extend_schema(operation_id="binaries", responses={200: BinariesResponse, 400: ErrorResponse, 503: ErrorResponse})
    def get(self, request: Request) -> HttpResponse:
        """List the native binaries that have uploaded debug information, or that appear in flame graphs without it."""
        return json_response({"binaries": [asdict(upload) for upload in get_debug_uploads().all(self.tenant())]})
