"""Prometheus' rules and alerts API, and Mimir's ruler configuration API."""

import math
import re
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
from django.core.exceptions import ValidationError
from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request

from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.evaluation import RuleState, lag_ms
from ingest.alerting.rules.groups import (
    MAX_CHARS,
    Group,
    InvalidRulesError,
    Rule,
    group_document,
    parse_groups,
    version_of,
    yaml_text,
)
from ingest.alerting.rules.payloads import explore_path, timestamp
from ingest.alerting.rules.template_functions import format_value
from ingest.api.access.credentials import actor_in
from ingest.api.access.tenancy import Scope
from ingest.api.http.body import read_body
from ingest.api.http.rejections import raise_if_rejected
from ingest.api.prometheus import responses
from ingest.api.prometheus.serializers import PrometheusResponse
from ingest.api.prometheus.view import BadParameterError, PrometheusView, both
from ingest.application.rule_groups import StaleGroupError, delete_groups, groups_of, save_groups, shown_tenant
from ingest.profiles.formats.text import settings_text
from ingest.profiles.reasons import Rejection

_GROUPS = {(200, "application/yaml"): OpenApiTypes.OBJECT}


class RulesView(PrometheusView):
    """Rules."""

    @extend_schema(
        operation_id="prometheusRules",
        parameters=[
            OpenApiParameter("type", enum=["alert", "record"]),
            *(OpenApiParameter(name, many=True) for name in ("rule_name[]", "rule_group[]", "file[]")),
            OpenApiParameter("exclude_alerts", bool),
        ],
        responses=PrometheusResponse,
    )
    def get(self, request: Request) -> HttpResponse:
        """List rules with their state and alerts.

        Each alert has the path of the page that shows its profiles. Each group has a `lag`: how many seconds its
        evaluation is overdue. Its `etag` is for the header `If-Match` of a change.
        """
        given = self.request_parameters(request)
        kind = given.get("type", "")
        if kind not in ("", "alert", "record"):
            raise BadParameterError(f"invalid parameter 'type': {kind[:40]!r}")
        chosen = _name_filter(given.getlist("rule_name[]"))
        in_group, in_file = _name_filter(given.getlist("rule_group[]")), _name_filter(given.getlist("file[]"))
        with_alerts = given.get("exclude_alerts", "") not in ("true", "1")
        groups = []
        for stored in groups_of(self.tenants()):
            if not (in_group(stored.group.name) and in_file(stored.namespace)):
                continue
            states = stored.states()
            pairs = zip(stored.group.rules, stored.group.rule_keys(), strict=True)
            rules = [
                _rule(stored.group, rule, states.get(key, RuleState()), stored.tenant, with_alerts)
                for rule, key in pairs
                if chosen(rule.name) and kind in ("", "alert" if rule.is_alert else "record")
            ]
            if rules:
                groups.append(
                    _group(stored.group, stored.namespace, rules, lag_ms(stored.group, states, stored.now_ms))
                )
        return responses.success({"groups": groups})

    post = both(get)


class AlertsView(PrometheusView):
    """Alerts."""

    @extend_schema(operation_id="prometheusAlerts", responses=PrometheusResponse)
    def get(self, _request: Request) -> HttpResponse:
        """List the alerts that are pending or firing."""
        found = [
            alert
            for stored in groups_of(self.tenants())
            for state in stored.states().values()
            for alert in _active(state, stored.tenant)
        ]
        return responses.success({"alerts": found})

    post = both(get)


class _ConfigView(PrometheusView):
    """Base view of the ruler configuration API."""

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Require the admin scope for any method other than GET."""
        self.scope = Scope.QUERY if request.method == "GET" else Scope.ADMIN
        super().initial(request, *args, **kwargs)
        if any("\0" in name for name in kwargs.values()):
            raise BadParameterError("names cannot contain the NUL character")

    def handle_exception(self, exc: Exception) -> HttpResponse:
        """Convert an exception into an error response."""
        if isinstance(exc, InvalidRulesError):
            return responses.failure(400, "bad_data", str(exc))
        if isinstance(exc, ValidationError):
            return responses.failure(400, "bad_data", " ".join(exc.messages))
        if isinstance(exc, StaleGroupError):
            message = (
                "The group has been changed or deleted since you opened it. Open it again, and repeat your change."
            )
            if "HTTP_IF_MATCH" not in self.request.META:
                message = (
                    f"The namespace {self.kwargs['namespace']} already has a group named {', '.join(exc.versions)}."
                )
            return responses.failure(412, "bad_data", message, etag=_etag(*exc.versions.values()))
        return super().handle_exception(exc)

    def list_groups(self, namespace: str | None = None) -> HttpResponse:
        """Return the tenant's rule groups by namespace, as YAML."""
        found: dict[str, list[Any]] = {}
        for stored in groups_of((self.tenant(),), namespace):
            found.setdefault(stored.namespace, []).append(group_document(stored.group))
        return yaml_response(found)

    def delete_of(self, request: Request, namespace: str, name: str | None) -> HttpResponse:
        """Delete one group, or the whole namespace if ``name`` is None."""
        if not delete_groups(self.tenant(), namespace, name, actor_in(request._request), _seen_versions(request)):
            return responses.failure(404, "not_found", "group does not exist")
        return _accepted_response()

    def set_groups(self, request: Request, namespace: str) -> HttpResponse:
        """Create or replace the rule groups in the request body."""
        body = raise_if_rejected(read_body(request.META, MAX_CHARS))
        text = settings_text(body)
        if isinstance(text, Rejection):
            raise InvalidRulesError(text.message)
        groups = parse_groups(text)
        save_groups(self.tenant(), namespace, groups, actor_in(request._request), seen=_seen_versions(request))
        return _accepted_response()


class NamespacesView(_ConfigView):
    """Rules of a tenant."""

    @extend_schema(operation_id="ruleNamespaces", responses=_GROUPS)
    def get(self, _request: Request) -> HttpResponse:
        """Return the groups of all namespaces as YAML."""
        return self.list_groups()


class NamespaceView(_ConfigView):
    """Rules of a namespace."""

    @extend_schema(operation_id="ruleNamespace", responses=_GROUPS)
    def get(self, _request: Request, namespace: str) -> HttpResponse:
        """Return the groups of a namespace as YAML."""
        return self.list_groups(namespace)

    @extend_schema(
        operation_id="setRuleGroup",
        request={"application/yaml": OpenApiTypes.OBJECT, "application/octet-stream": OpenApiTypes.BINARY},
        responses={202: PrometheusResponse},
    )
    def post(self, request: Request, namespace: str) -> HttpResponse:
        """Save a rule group, or all groups of a rule file, given as YAML.

        Groups with the same names are replaced. With the header `If-None-Match: *`, the request fails with 412 instead.
        With a group's ETag in `If-Match`, it fails with 412 if the group has changed since.
        """
        return self.set_groups(request, namespace)

    @extend_schema(operation_id="deleteRuleNamespace", responses={202: PrometheusResponse})
    def delete(self, request: Request, namespace: str) -> HttpResponse:
        """Delete all groups of a namespace."""
        return self.delete_of(request, namespace, None)


class GroupView(_ConfigView):
    """A group of rules, or a namespace with a slash in its name."""

    @extend_schema(operation_id="ruleGroup", responses=_GROUPS)
    def get(self, _request: Request, namespace: str, name: str) -> HttpResponse:
        """Return a group as YAML."""
        namespace, group = self._resolve_path(namespace, name)
        if group is None:
            return self.list_groups(namespace)
        for stored in groups_of((self.tenant(),), namespace):
            if stored.group.name == group:
                response = yaml_response(group_document(stored.group))
                response["ETag"] = _etag(version_of(stored.group))
                return response
        return responses.failure(404, "not_found", "group does not exist")

    @extend_schema(exclude=True)
    def post(self, request: Request, namespace: str, name: str) -> HttpResponse:
        """Add a group to a namespace whose name contains slashes, such as ``alloy/default/rules``.

        For a POST, the whole path is the namespace, because the group's name is in the body.
        """
        return self.set_groups(request, f"{namespace}/{name}")

    @extend_schema(operation_id="deleteRuleGroup", responses={202: PrometheusResponse})
    def delete(self, request: Request, namespace: str, name: str) -> HttpResponse:
        """Delete a group."""
        return self.delete_of(request, *self._resolve_path(namespace, name))

    def _resolve_path(self, first: str, rest: str) -> tuple[str, str | None]:
        """Split a URL path into namespace and group. The group is None if the path names a whole namespace.

        Both names may contain slashes, and web servers decode ``%2F``, so the path cannot simply be split at a slash.
        It is matched against the existing groups instead. Raises BadParameterError if there are several matches.
        """
        address = f"{first}/{rest}"
        groups = [(stored.namespace, stored.group.name) for stored in groups_of((self.tenant(),))]
        found: set[tuple[str, str | None]] = {group for group in groups if "/".join(group) == address}
        found |= {(namespace, None) for namespace, _ in groups if namespace == address}
        if len(found) > 1:
            raise BadParameterError(f"{address} matches several namespaces or groups; rename one of them")
        return next(iter(found), (first, rest))


def _etag(*versions: str) -> str:
    return f'"{".".join(versions)}"'


def _seen_versions(request: Request) -> list[str] | None:
    """Return the versions of the groups that a request may replace or delete, or None if it has no condition."""
    if (condition := request.META.get("HTTP_IF_MATCH", "*")) != "*":
        return re.findall(r"[0-9a-f]+", condition)  # a proxy that compresses responses marks their ETags as weak
    return [] if request.META.get("HTTP_IF_NONE_MATCH") == "*" else None


def _accepted_response() -> HttpResponse:
    response = responses.success(None)
    response.status_code = 202
    return response


def yaml_response(document: Any) -> HttpResponse:
    """Return a document as YAML."""
    return HttpResponse(yaml_text(document), content_type="application/yaml")


def _name_filter(names: Sequence[str]) -> Callable[[str], bool]:
    return lambda name: not names or name in names


def _group(group: Group, namespace: str, rules: list[dict[str, Any]], behind_ms: int | None) -> dict[str, Any]:
    return {
        "name": group.name,
        "file": namespace,
        "etag": _etag(version_of(group)),
        "interval": group.every_ms / 1000,
        "limit": group.limit,
        "rules": rules,
        "evaluationTime": sum(rule["evaluationTime"] for rule in rules),
        "lastEvaluation": max(rule["lastEvaluation"] for rule in rules),
        "lag": None if behind_ms is None else behind_ms / 1000,
    }


def _rule(group: Group, rule: Rule, state: RuleState, tenant: str, with_alerts: bool) -> dict[str, Any]:
    document = {
        "name": rule.name,
        "query": rule.expr,
        "labels": dict(group.labels_of(rule)),
        "health": "err" if state.error else "ok" if state.until_ms else "unknown",
        "lastError": state.error,
        "evaluationTime": state.took_seconds,
        "lastEvaluation": timestamp(state.until_ms) if state.until_ms else "0001-01-01T00:00:00Z",
    }
    if not rule.is_alert:
        return {**document, "type": "recording"}
    alerts = _active(state, tenant)
    found = {alert["state"] for alert in alerts}
    return {
        **document,
        "type": "alerting",
        "state": next((state for state in ("firing", "pending") if state in found), "inactive"),
        "duration": rule.for_ms / 1000,
        "keepFiringFor": rule.keep_firing_ms / 1000,
        "annotations": dict(rule.annotations),
        "alerts": alerts if with_alerts else [],
    }


def _active(state: RuleState, tenant: str) -> list[dict[str, Any]]:
    return [_alert(alert, tenant) for alert in state.alerts if alert.state is not AlertState.RESOLVED]


def _alert(alert: Alert, tenant: str) -> dict[str, Any]:
    return {
        "labels": dict(alert.labels),
        "annotations": dict(alert.annotations),
        "state": alert.state.value,
        "activeAt": timestamp(alert.active_ms),
        "value": _scientific(alert.value),
        "explore": explore_path(alert, shown_tenant(tenant)),
    }


def _scientific(value: float) -> str:
    """Format an alert's value in scientific notation, as Prometheus does."""
    if not math.isfinite(value):
        return format_value(value)
    return np.format_float_scientific(value, trim="-", exp_digits=2)
