"""REST endpoint for the history of incidents."""

from collections.abc import Sequence
from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest.serializers import ErrorResponse, RangeQuery, ShownResponse
from ingest.api.rest.view import ApiView
from ingest.application.incidents import MAX_LISTED, get_history, get_silences
from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.wording import cause, plain, summary, symptom_path


class IncidentsQuery(RangeQuery):
    """The range that the incidents overlap."""

    default_seconds = 86_400


class SymptomResponse(serializers.Serializer):
    """One kind of trouble of one route, task or service."""

    kind = serializers.CharField(help_text=f"One of {', '.join(SymptomKind)}. More may be added.")
    service = serializers.CharField()
    title = serializers.CharField(help_text="The route or task, or what is wrong.")
    change = serializers.CharField(help_text="The figure before and after, in short.")
    cause = serializers.CharField(help_text="The line, and what it waits for or raises. May be empty.")
    finding = serializers.CharField(help_text="The id of its finding in `/api/v1/attention`.")
    path = serializers.CharField(help_text="Path of its page. Once it is over, the range and the baseline are fixed.")
    is_over = serializers.BooleanField()


class IncidentResponse(serializers.Serializer):
    """The symptoms of one cause."""

    id = serializers.CharField()
    text = serializers.CharField(help_text="The message about it, as plain text.")
    services = serializers.ListField(child=serializers.CharField(), help_text="The culprit, then the affected ones.")
    symptoms = SymptomResponse(
        many=True, help_text="The culprit's worst symptom first. Once it has ended, each is at its worst."
    )
    path = serializers.CharField(help_text="Path of its page.")
    since_ms = serializers.IntegerField()
    ended_ms = serializers.IntegerField(allow_null=True)
    fired_ms = serializers.IntegerField(allow_null=True, help_text="When its opening message became due.")
    is_severe = serializers.BooleanField()
    is_resolved = serializers.BooleanField(
        allow_null=True, help_text="Whether calls were seen to succeed again. Null while it can reopen."
    )
    is_muted = serializers.BooleanField(help_text="It is about series with `phlare_notify=never`, such as staging.")
    is_silenced = serializers.BooleanField()


class IncidentsResponse(ShownResponse):
    """The ongoing incidents, and then those that have ended, the latest first."""

    incidents = IncidentResponse(many=True)
    is_truncated = serializers.BooleanField(help_text=f"Whether the range has more than the latest {MAX_LISTED}.")


class IncidentsView(ApiView):
    """The incidents of a tenant."""

    @extend_schema(
        operation_id="incidents",
        parameters=[IncidentsQuery],
        responses={200: IncidentsResponse, 400: ErrorResponse, 503: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the incidents of a time range, including those that have ended."""
        query = self.read_query(IncidentsQuery)
        return self.json_response(history_document(self.tenant(), *query["range_ms"]))


def history_document(tenant: str, start_ms: int, end_ms: int) -> dict[str, Any]:
    """Return the incidents of a range as :class:`IncidentsResponse` describes them. Raises UnavailableError."""
    incidents, is_truncated = get_history(tenant, start_ms, end_ms)
    return {"incidents": incident_documents(tenant, incidents), "is_truncated": is_truncated}


def incident_documents(tenant: str, incidents: Sequence[Incident]) -> list[dict[str, Any]]:
    """Return incidents as :class:`IncidentResponse` describes them."""
    silenced = get_silences(tenant, incidents)
    return [
        {
            "id": incident.id,
            "text": plain(summary(incident)),
            "services": incident.services,
            "symptoms": [_symptom(incident, symptom) for symptom in incident.described],
            "path": f"/incidents?id={incident.id}",
            "since_ms": incident.since_ms,
            "ended_ms": incident.ended_ms or None,
            "fired_ms": incident.fired_ms or None,
            "is_severe": incident.is_severe,
            "is_resolved": not incident.is_unobserved if incident.closed_ms else None,
            "is_muted": incident.is_muted,
            "is_silenced": incident.id in silenced,
        }
        for incident in incidents
    ]


def _symptom(incident: Incident, symptom: Symptom) -> dict[str, Any]:
    return {
        "kind": symptom.kind,
        "service": symptom.service,
        "title": symptom.title,
        "change": symptom.change,
        "cause": plain(cause(symptom)),
        "finding": symptom.finding,
        "path": symptom_path(incident, symptom),
        "is_over": symptom.is_over or bool(incident.quiet_ms),
    }
