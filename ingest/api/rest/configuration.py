"""The web process's configuration as YAML: effective values, overrides and defaults."""

import json
from collections.abc import Iterable

from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.access.middleware import Audience, audience
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView

_YAML = "application/yaml"
_RESPONSES = {
    (200, _YAML): {"type": "object", "additionalProperties": {"type": "string"}},
    401: ErrorResponse,
    403: ErrorResponse,
}


@audience(Audience.STAFF)
class ConfigurationView(ApiView):
    """The effective configuration."""

    scope = None

    @extend_schema(operation_id="configuration", responses=_RESPONSES)
    def get(self, request: Request) -> HttpResponse:
        """Return every setting with its value. Secrets and passwords in URLs are redacted."""
        return _yaml((setting.name, setting.value) for setting in settings.PHLARE_ENVIRONMENT.in_force())


@audience(Audience.STAFF)
class ConfigurationDiffView(ApiView):
    """Settings that differ from the defaults."""

    scope = None

    @extend_schema(operation_id="configurationDiff", responses=_RESPONSES)
    def get(self, request: Request) -> HttpResponse:
        """Return the settings that were set explicitly."""
        return _yaml(
            (setting.name, setting.value) for setting in settings.PHLARE_ENVIRONMENT.in_force() if setting.is_set
        )


@audience(Audience.STAFF)
class ConfigurationDefaultView(ApiView):
    """The defaults."""

    scope = None

    @extend_schema(operation_id="configurationDefault", responses=_RESPONSES)
    def get(self, request: Request) -> HttpResponse:
        """Return every setting with its default."""
        return _yaml((setting.name, setting.default) for setting in settings.PHLARE_ENVIRONMENT.in_force())


def _yaml(pairs: Iterable[tuple[str, str]]) -> HttpResponse:
    """Return string pairs as a YAML mapping. Values are quoted as JSON, which is valid YAML."""
    lines = [f"{name}: {json.dumps(value)}\n" for name, value in pairs]
    return HttpResponse("".join(lines) or "{}\n", content_type=_YAML)
