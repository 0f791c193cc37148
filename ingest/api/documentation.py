"""The description of the REST API, for programs (OpenAPI) and for people (a page, without scripts from elsewhere)."""

from __future__ import annotations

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
from ring.core.availability import Coverage

_SETTINGS = {
    "TITLE": "phlareweb",
    "DESCRIPTION": "A continuous-profiling database: push pprof profiles, read them back merged.",
    "VERSION": "v1",
    "COMPONENT_SPLIT_REQUEST": False,
    "APPEND_COMPONENTS": {"securitySchemes": SECURITY_SCHEMES},
    # Of fields with one name and several choices, or several names and the same.
    "ENUM_NAME_OVERRIDES": {
        "PushVerdictEnum": [verdict.value for verdict in PushStatus],
        "ExtentEnum": [extent.value for extent in Coverage],
    },
}

#: Answers of the web server itself, without a body: the address, or all headers together, are longer than it reads.
_OF_THE_SERVER = {
    "414": {"description": "The address is too long."},
    "431": {"description": "The request is too long."},
}


def document() -> dict[str, Any]:
    """Return the OpenAPI document."""
    return _document(settings.BASE_PATH or "/", settings.ACCESS_ENABLED)


@cache
def _document(base_path: str, _is_access_asked_for: bool) -> dict[str, Any]:
    """Return the document. It depends on code, and on its arguments, of which views read the second by themselves."""
    generator: Any = SchemaGenerator
    with patched_settings({**_SETTINGS, "SERVERS": [{"url": base_path}]}):
        schema: dict[str, Any] = generator(urlconf="ingest.api.urls").get_schema(request=None, public=True)
    for methods in schema["paths"].values():
        for operation in methods.values():
            operation["responses"].update(_OF_THE_SERVER)
    return schema


@require_safe
def openapi(request: HttpRequest) -> HttpResponse:
    """Answer the OpenAPI document."""
    return json_response(document())


@audience(Audience.KNOWN, is_page=True)
@require_safe
def page(request: HttpRequest) -> HttpResponse:
    """Answer the documentation as a page."""
    operations = [
        {
            "method": method.upper(),
            "path": path,
            "description": _plain(operation.get("description", "")),
            "parameters": [_parameter(one) for one in operation.get("parameters", [])],
            "answers": sorted(
                status for status in operation.get("responses", {}) if status.isdigit() and status not in _OF_THE_SERVER
            ),
        }
        for path, methods in document()["paths"].items()
        for method, operation in methods.items()
    ]
    return render(request, "ingest/api_docs.html", {"operations": operations, "nav": "docs"})


def _parameter(one: dict[str, Any]) -> dict[str, Any]:
    return {
        "name": one["name"],
        "place": one["in"],
        "required": one.get("required", False),
        "type": one.get("schema", {}).get("type", ""),
        "description": _plain(one.get("description", "")),
    }


def _plain(text: str) -> str:
    """Return a description without the marks of code, which only readers of the OpenAPI document render."""
    return text.replace("`", "")
