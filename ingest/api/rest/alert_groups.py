"""REST endpoint for the active alerts, grouped by rule."""

import math
from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.alerting.rules.alert_groups import ActiveAlert, AlertGroup, common_pairs
from ingest.alerting.rules.payloads import explore_path
from ingest.api.access.credentials import caller_of
from ingest.api.access.tenancy import Scope
from ingest.api.rest.serializers import ErrorResponse, ShownResponse
from ingest.api.rest.silences import SilenceResponse, silence_document
from ingest.api.rest.view import ApiView
from ingest.application.alert_groups import get_alert_groups
from ingest.application.rule_groups import shown_tenant


def _pairs(help_text: str) -> serializers.DictField:
    return serializers.DictField(child=serializers.CharField(), help_text=help_text)


class ActiveAlertResponse(serializers.Serializer):
    """A pending or firing alert."""

    status = serializers.CharField(help_text="`firing`, `pending` or `silenced`.")
    severity = serializers.CharField(help_text="The label `severity`; empty if the alert has none.")
    level = serializers.CharField(
        help_text="Normalized severity, in descending order: `critical`, `error`, `warning`, `unspecified`, `info`."
    )
    labels = _pairs("This alert's labels, without those that all alerts of the group share.")
    annotations = _pairs("This alert's annotations, without those that all alerts of the group share.")
    value = serializers.FloatField(allow_null=True, help_text="Value of the expression; null if it is not finite.")
    active_ms = serializers.IntegerField(help_text="When the expression began to return this series.")
    runbook_url = serializers.CharField(help_text="HTTP or HTTPS URL of the alert's runbook; empty if there is none.")
    explore = serializers.CharField(help_text="Path of the page with the service's profiles, or empty.")
    silence = SilenceResponse(allow_null=True)


class AlertGroupResponse(serializers.Serializer):
    """The active alerts of one rule."""

    id = serializers.CharField(help_text="Stable identifier of the rule.")
    name = serializers.CharField()
    query = serializers.CharField()
    labels = _pairs("Labels that all alerts of the group share.")
    annotations = _pairs("Annotations that all alerts of the group share.")
    alerts = ActiveAlertResponse(many=True)


class AlertGroupsResponse(ShownResponse):
    """Active alerts by rule."""

    groups = AlertGroupResponse(many=True)
    silences = SilenceResponse(many=True, help_text="All active silences, including those that match no alert now.")
    may_silence = serializers.BooleanField(
        help_text="Whether the caller has the admin scope, which is required to manage silences."
    )
    silences_problem = serializers.CharField(
        help_text="If silences are unavailable, the reason and what to do. Otherwise empty."
    )


class AlertGroupsView(ApiView):
    """Active alerts by rule."""

    @extend_schema(
        operation_id="alertGroups", responses={200: AlertGroupsResponse, 400: ErrorResponse, 503: ErrorResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """List the active alerts by rule. Groups and alerts are ordered by status (firing, pending, silenced), then by
        severity.
        """
        found, caller = get_alert_groups(self.tenants()), caller_of(request._request)
        return self.json_response(
            {
                "groups": [_group(group) for group in found.groups],
                "silences": [silence_document(silence) for silence in found.silences],
                "may_silence": all(caller.may(tenant, Scope.ADMIN) for tenant in self.tenants()),
                "silences_problem": found.silences_problem,
            }
        )


def _group(group: AlertGroup) -> dict[str, Any]:
    labels = common_pairs([member.alert.labels for member in group.alerts])
    annotations = common_pairs([member.alert.annotations for member in group.alerts])
    return {
        "id": group.id,
        "name": group.rule.name,
        "query": group.rule.expr,
        "labels": labels,
        "annotations": annotations,
        "alerts": [_alert(member, labels, annotations, shown_tenant(group.tenant)) for member in group.alerts],
    }


def _alert(one: ActiveAlert, labels: dict[str, str], annotations: dict[str, str], tenant: str) -> dict[str, Any]:
    """Encode an alert, omitting the ``labels`` and ``annotations`` that all alerts of its group share."""
    alert = one.alert
    return {
        "status": one.status.name.lower(),
        "severity": one.severity,
        "level": one.level.name.lower(),
        "labels": {name: text for name, text in alert.labels if name not in labels},
        "annotations": {name: text for name, text in alert.annotations if name not in annotations},
        "value": alert.value if math.isfinite(alert.value) else None,
        "active_ms": alert.active_ms,
        "runbook_url": one.runbook_url,
        "explore": explore_path(alert, tenant),
        "silence": one.silence and silence_document(one.silence),
    }
