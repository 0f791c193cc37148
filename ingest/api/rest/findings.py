"""REST endpoint for the findings on the home page."""

from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.access.credentials import caller_of
from ingest.api.rest.incidents import IncidentResponse, incident_documents
from ingest.api.rest.serializers import ErrorResponse, ShownResponse
from ingest.api.rest.view import ApiView
from ingest.application.findings import get_findings
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind


class FindingShownResponse(serializers.Serializer):
    """One finding."""

    id = serializers.CharField(help_text="Stable identifier of the finding.")
    kind = serializers.ChoiceField(choices=[kind.value for kind in FindingKind])
    text = serializers.CharField()
    service = serializers.CharField(help_text="Empty unless the finding is about one service.")
    title = serializers.CharField(help_text="What is wrong, in short. Empty if there is only `text`.")
    change = serializers.CharField(help_text="The figure before and after, in short. May be empty.")
    cause = serializers.CharField(help_text="The responsible code, in short. May be empty.")
    advice = serializers.CharField(help_text="Recommended action, if one is known.")
    severity = serializers.CharField(help_text="If the finding is an alert, its `severity` label. Otherwise empty.")
    details = serializers.ListField(
        child=serializers.CharField(),
        help_text="If the finding is an alert, the labels that identify the alerts of its rule.",
    )
    is_silenced = serializers.BooleanField(help_text="Whether all firing alerts of the rule are silenced.")
    path = serializers.CharField(help_text="Path of the page of this site that explains the finding.")
    since_ms = serializers.IntegerField(allow_null=True)
    is_aside = serializers.BooleanField(help_text="Whether the finding was dismissed and has not changed since.")


class WaitingReleaseResponse(serializers.Serializer):
    """A release that has no verdict yet."""

    service = serializers.CharField()
    release = serializers.CharField()
    text = serializers.CharField()


class AttentionResponse(ShownResponse):
    """All findings, the most severe first."""

    findings = FindingShownResponse(many=True)
    incidents = IncidentResponse(many=True, help_text="The ongoing incidents, which group findings by their cause.")
    waiting = WaitingReleaseResponse(many=True)
    judged_ms = serializers.IntegerField(allow_null=True, help_text="When the profiles were last analysed.")
    unknown = serializers.ListField(child=serializers.CharField(), help_text="Checks that failed, with the reasons.")


class TenantFindingsView(ApiView):
    """The findings of a tenant."""

    @extend_schema(operation_id="attention", responses={200: AttentionResponse, 400: ErrorResponse, 503: ErrorResponse})
    def get(self, request: Request) -> HttpResponse:
        """List the findings.

        Findings cover firing alerts, stuck calls, deaths of processes, slower releases, memory leaks and limits,
        event-loop stalls, unusual load, rejected pushes, silent services and server problems.
        """
        return self.json_response(findings_document(self.tenant(), caller_of(request._request).name))


def findings_document(tenant: str, person: str) -> dict[str, Any]:
    """Return the findings of a tenant, with the dismissals of a user."""
    current = get_findings(tenant, person)
    return {
        "findings": [
            *(_finding(finding, is_aside=False) for finding in current.findings),
            *(_finding(finding, is_aside=True) for finding in current.aside),
        ],
        "incidents": incident_documents(tenant, current.incidents),
        "waiting": [release._asdict() for release in current.waiting],
        "judged_ms": current.judged_ms or None,
        "unknown": current.unknown,
    }


def _finding(finding: Finding, is_aside: bool) -> dict[str, Any]:
    return {
        "id": finding.id,
        "kind": finding.kind,
        "text": finding.text,
        "service": finding.service,
        "title": finding.title,
        "change": finding.change,
        "cause": finding.cause,
        "advice": finding.advice,
        "severity": finding.severity,
        "details": finding.details,
        "is_silenced": finding.is_silenced,
        "path": finding.path,
        "since_ms": finding.since_ms or None,
        "is_aside": is_aside,
    }
