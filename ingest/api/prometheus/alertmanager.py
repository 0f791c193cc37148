"""Mimir's Alertmanager endpoints: a tenant's configuration, and a proxy to the API of its Alertmanager process."""

from typing import Any, Final
from urllib.parse import urlencode
from uuid import UUID

import msgspec
from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.alerting.alertmanager.config import BLANK, MAX_BYTES, InvalidConfigError, parse_config
from ingest.api.access.credentials import actor_in, caller_of
from ingest.api.access.tenancy import Scope
from ingest.api.http.body import read_body
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import raise_if_rejected
from ingest.api.prometheus import responses
from ingest.api.prometheus.rules import yaml_response
from ingest.api.prometheus.view import PrometheusView
from ingest.application.alertmanager import config_of, delete_config, load_config, proxy_request
from ingest.profiles.formats.text import settings_text
from ingest.profiles.reasons import Rejection

PREFIX: Final = "alertmanager/api/v2"
_FILTERS: Final = ("filter", "receiver", "active", "silenced", "inhibited", "unprocessed", "muted")
_WITHHELD: Final = BLANK.alertmanager_config.replace("No configuration is loaded", "Only admins see the configuration")
#: The status that is returned for a tenant without a configuration. Grafana's data source test requests the status
#: before the user can upload a configuration.
_BLANK_STATUS: Final = {
    "cluster": {"status": "disabled", "peers": []},
    "config": {"original": BLANK.alertmanager_config},
    "uptime": "0001-01-01T00:00:00.000Z",
    "versionInfo": dict.fromkeys(("branch", "buildDate", "buildUser", "goVersion", "revision", "version"), ""),
}


class _DisabledError(Exception):
    """Alertmanager is disabled on this server."""


class _AlertmanagerView(PrometheusView):
    """Base view that requires the query scope for reads and the admin scope for writes."""

    counts_for_health = False
    reading_scope = Scope.QUERY

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Check permissions, then check that Alertmanager is enabled."""
        self.scope = self.reading_scope if request.method in ("GET", "HEAD") else Scope.ADMIN
        super().initial(request, *args, **kwargs)
        if not settings.INGEST.alertmanager_program:
            raise _DisabledError

    def handle_exception(self, exc: Exception) -> HttpResponse:
        """Convert an exception into an error response."""
        if isinstance(exc, _DisabledError):  # not 404, because mimirtool would hide the message
            return responses.failure(
                412, "unavailable", "Per-tenant Alertmanagers are not enabled: set PHLARE_ALERTMANAGER_PROGRAM."
            )
        if isinstance(exc, InvalidConfigError):
            return responses.failure(400, "bad_data", str(exc))
        return super().handle_exception(exc)

    def body(self, request: Request) -> bytes:
        """Return the body of the request."""
        return raise_if_rejected(read_body(request.META, MAX_BYTES))

    def passed_on(self, request: Request, path: str, blank: object = None) -> HttpResponse:
        """Proxy the request to the tenant's Alertmanager.

        If the tenant has no Alertmanager, respond with ``blank`` as JSON, or with status 412 if ``blank`` is not given.
        """
        query = urlencode({name: request.query_params.getlist(name) for name in _FILTERS}, doseq=True)
        method = "GET" if request.method == "HEAD" else request.method
        reply = proxy_request(self.tenant(), method, f"/api/v2/{path}?{query}", self.body(request))
        if reply is not None:
            return HttpResponse(reply.body, status=reply.status, content_type=reply.content_type)
        if blank is None:
            return responses.failure(412, "bad_data", "the Alertmanager is not configured: load a configuration first")
        return json_response(blank)


class ConfigView(_AlertmanagerView):
    """The configuration of a tenant's Alertmanager."""

    reading_scope = Scope.ADMIN  # the configuration contains passwords

    @extend_schema(operation_id="alertmanagerConfig", responses={(200, "application/yaml"): OpenApiTypes.OBJECT})
    def get(self, _request: Request) -> HttpResponse:
        """Return `alertmanager_config` and `template_files` as YAML. The default is a configuration that
        sends nothing.
        """
        return yaml_response(msgspec.structs.asdict(config_of(self.tenant()) or BLANK))

    @extend_schema(
        operation_id="setAlertmanagerConfig",
        request={"application/yaml": OpenApiTypes.OBJECT, "application/octet-stream": OpenApiTypes.BINARY},
        responses={201: None},
    )
    def post(self, request: Request) -> HttpResponse:
        """Replace the configuration with `alertmanager_config` and `template_files`. Waits until it is loaded."""
        text = settings_text(self.body(request))
        if isinstance(text, Rejection):
            raise InvalidConfigError(text.message)
        load_config(self.tenant(), parse_config(text), actor_in(request._request))
        return HttpResponse(status=201)

    @extend_schema(operation_id="deleteAlertmanagerConfig", responses={200: None})
    def delete(self, request: Request) -> HttpResponse:
        """Delete the configuration. This also removes the tenant's Alertmanager and its silences."""
        delete_config(self.tenant(), actor_in(request._request))
        return HttpResponse()


class AlertmanagerStatusView(_AlertmanagerView):
    """The state of a tenant's Alertmanager."""

    schema: Any = None  # Alertmanager has its own OpenAPI document

    def get(self, request: Request) -> HttpResponse:
        """Return the status. Only admins see the configuration, because webhook URLs are secrets."""
        response = self.passed_on(request, "status", _BLANK_STATUS)
        if caller_of(request._request).may(self.tenant(), Scope.ADMIN) or response.status_code != 200:
            return response
        return json_response({**msgspec.json.decode(response.content), "config": {"original": _WITHHELD}})


class ListView(_AlertmanagerView):
    """Lists receivers or alert groups."""

    schema: Any = None  # Alertmanager has its own OpenAPI document

    def get(self, request: Request, path: str) -> HttpResponse:
        """Proxy a list request. The list is empty if the tenant has no Alertmanager."""
        return self.passed_on(request, path, [])


class ListAndAddView(ListView):
    """Lists and creates silences or alerts."""

    def post(self, request: Request, path: str) -> HttpResponse:
        """Create a silence, or post alerts."""
        return self.passed_on(request, path)


class SilenceView(_AlertmanagerView):
    """One silence."""

    schema: Any = None  # Alertmanager has its own OpenAPI document

    def get(self, request: Request, silence: UUID) -> HttpResponse:
        """Return the silence."""
        return self.passed_on(request, f"silence/{silence}")

    def delete(self, request: Request, silence: UUID) -> HttpResponse:
        """Expire the silence."""
        return self.passed_on(request, f"silence/{silence}")
