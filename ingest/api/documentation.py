"""The REST API reference, as an OpenAPI document and as an HTML page without third-party scripts."""

import re
from functools import cache
from typing import Any

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.views.decorators.http import require_safe
from drf_spectacular.generators import SchemaGenerator
from drf_spectacular.settings import patched_settings

from ingest.api.access.middleware import Audience, audience
from ingest.api.http.json_responses import json_response
from ingest.api.rest.schema import SECURITY_SCHEMES
from ingest.inbox.types import PushStatus
from ingest.operations.health_status import HealthState
from ring.core.availability import Coverage

_SETTINGS = {
    "TITLE": "phlareweb",
    "DESCRIPTION": "A continuous-profiling database: push pprof profiles, and query them as merged profiles.",
    "VERSION": "v1",
    "COMPONENT_SPLIT_REQUEST": False,
    "APPEND_COMPONENTS": {"securitySchemes": SECURITY_SCHEMES},
    # Needed where fields share a name but not their choices, or share choices but not their name.
    "ENUM_NAME_OVERRIDES": {
        "PushVerdictEnum": [verdict.value for verdict in PushStatus],
        "ExtentEnum": [extent.value for extent in Coverage],
        "VerdictAnswerStateEnum": [state.value for state in HealthState],
    },
}

#: Responses without a body that the web server itself sends when the URL or the headers are too long.
_SERVER_RESPONSES = {
    "414": {"description": "The URL is too long."},
    "431": {"description": "The request is too long."},
}


def document() -> dict[str, Any]:
    """Return the OpenAPI document."""
    return _document(settings.BASE_PATH or "/", bool(settings.ACCESS_ENABLED))


@cache
def _document(base_path: str, _access_enabled: bool) -> dict[str, Any]:
    """Generate the OpenAPI document.

    ``_access_enabled`` is only part of the cache key. The views read the access control setting themselves.
    """
    generator: Any = SchemaGenerator
    with patched_settings({**_SETTINGS, "SERVERS": [{"url": base_path}]}):
        schema: dict[str, Any] = generator(urlconf="ingest.api.urls").get_schema(request=None, public=True)
    for methods in schema["paths"].values():
        for operation in methods.values():
            operation["responses"].update(_SERVER_RESPONSES)
    return schema


@require_safe
def openapi(request: HttpRequest) -> HttpResponse:
    """Serve the OpenAPI document."""
    return json_response(document())


@audience(Audience.KNOWN, is_page=True)
@require_safe
def page(request: HttpRequest) -> HttpResponse:
    """Serve the API reference as an HTML page."""
    operations = [
        {
            "method": method.upper(),
            "path": path,
            "description": _plain(operation.get("description", "")),
            "parameters": [_parameter(parameter) for parameter in operation.get("parameters", [])],
            "answers": sorted(
                status
                for status in operation.get("responses", {})
                if status.isdigit() and status not in _SERVER_RESPONSES
            ),
        }
        for path, methods in document()["paths"].items()
        for method, operation in methods.items()
    ]
    return render(request, "ingest/api_docs.html", {"operations": operations, "nav": "docs"})


def _parameter(parameter: dict[str, Any]) -> dict[str, Any]:
    return {
        "name": parameter["name"],
        "place": parameter["in"],
        "required": parameter.get("required", False),
        "type": parameter.get("schema", {}).get("type", ""),
        "description": _plain(parameter.get("description", "")),
    }


def _plain(text: str) -> str:
    """Remove Markdown backticks, which only OpenAPI viewers render, and the line breaks within paragraphs."""
    return re.sub(r"(?<!\n)\n(?![\n*-])", " ", text.replace("`", ""))
