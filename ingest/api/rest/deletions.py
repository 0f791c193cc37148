"""Deleting profiles over REST."""

from typing import Any

from django.core.exceptions import ValidationError
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError
from ingest.api.rest.access import TenantAdminView
from ingest.api.rest.fields import TimeField
from ingest.api.rest.serializers import ErrorResponse, SelectorQuery
from ingest.application.deletions import deletion_document, list_deletions, new_deletion, save_deletion
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.metrics import count_deletable
from phlareweb.common.time_units import NS_PER_MS

_ERRORS = {400: ErrorResponse, 401: ErrorResponse, 403: ErrorResponse}


class DeleteQuery(SelectorQuery):
    """Profiles to delete."""

    dry_run = serializers.BooleanField(default=False, help_text="Count the matching profiles without deleting them.")

    def get_fields(self) -> dict[str, serializers.Field]:
        """Make ``query`` and ``from`` required, unlike in other queries."""
        fields: dict[str, serializers.Field] = super().get_fields()
        fields["query"] = serializers.CharField(help_text='Selector such as `{service_name="web"}`.')
        fields["from"] = TimeField(help_text="Start of the range to delete, in the same formats as in queries.")
        return fields


class DeletionResponse(serializers.Serializer):
    """A deletion. Times are Unix milliseconds."""

    id = serializers.IntegerField()
    tenant = serializers.CharField()
    query = serializers.CharField()
    until = serializers.IntegerField(help_text="Exclusive.")
    created_at = serializers.IntegerField()
    created_by = serializers.CharField()
    removed_at = serializers.IntegerField(
        allow_null=True,
        help_text="When the server confirmed that the deleted profiles have been removed from all blocks.",
    )

    def get_fields(self) -> dict[str, serializers.Field]:
        """Add ``from``, which cannot be declared as an attribute because it is a Python keyword."""
        fields: dict[str, serializers.Field] = super().get_fields()
        fields["from"] = serializers.IntegerField()
        return fields


class DeletionsResponse(serializers.Serializer):
    """The deletions of a tenant, newest first."""

    deletions = DeletionResponse(many=True)


class CountResponse(serializers.Serializer):
    """Profiles and samples that a deletion would hide."""

    profiles = serializers.IntegerField(
        help_text="Number of matching profiles. Each profile is counted once per sample type."
    )
    samples = serializers.IntegerField(
        help_text="Number of matching metric samples. If the count exceeds 3 million, the true number may be higher."
    )


class DeletionsView(TenantAdminView):
    """Deletions of profiles."""

    @extend_schema(operation_id="deletions", responses={200: DeletionsResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the tenant's deletions, and whether their data has been removed from the bucket."""
        return json_response({"deletions": [deletion_document(row) for row in list_deletions(self.tenant())]})

    @extend_schema(
        operation_id="deleteProfiles",
        request=None,
        parameters=[DeleteQuery],
        responses={200: CountResponse, 201: DeletionResponse, **_ERRORS, 503: ErrorResponse},
    )
    def post(self, request: Request) -> HttpResponse:
        """Permanently delete profiles. They disappear from queries immediately, and from the bucket within hours."""
        tenant = self.tenant()
        query: dict[str, Any] = self.read_query(DeleteQuery, reject_others=True)
        sel = Selection((tenant,), query["matchers"], query["profile_type"], *query["range_ms"])
        if query["dry_run"]:
            counted = processes.get_querier().count(sel)
            self.check(counted)
            samples, _ = count_deletable(sel)
            return json_response({"profiles": counted.value, "samples": samples})
        try:
            row = new_deletion(tenant, sel.conditions, sel.start_ms * NS_PER_MS, sel.until_ms * NS_PER_MS)
        except ValidationError as error:
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, " ".join(error.messages))) from error
        return json_response(deletion_document(save_deletion(row, self.actor)), status=201)
