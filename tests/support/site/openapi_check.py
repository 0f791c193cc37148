"""Validates responses against ``/api/v1/openapi.json``, field by field."""

from __future__ import annotations

import json
import re
from functools import cache
from typing import Any

import jsonschema_rs
from django.http import HttpResponse
from django.urls import Resolver404

from ingest.api.documentation import document

#: Routes, keyed by their OpenAPI path.
_PARAMETER = re.compile(r"<(?:\w+:)?(\w+)>")


def described_path(route: str) -> str:
    """Return the OpenAPI path of a route."""
    return "/" + _PARAMETER.sub(r"{\1}", route)


def problems_of(method: str, response: HttpResponse) -> list[str]:
    """Return the differences between a response and its schema. Returns nothing for an undocumented route."""
    try:
        path = described_path(response.resolver_match.route)  # type: ignore[attr-defined]
    except Resolver404:
        return []
    operation = document()["paths"].get(path, {}).get(method.lower())
    if operation is None or response.status_code == 405:
        return []
    exact = str(response.status_code)
    status = exact if exact in operation["responses"] else f"{exact[0]}XX"
    if status not in operation["responses"]:
        return [f"{exact} is not described"]
    content = operation["responses"][status].get("content", {})
    media_type = response.headers.get("Content-Type", "").partition(";")[0]
    if media_type not in content:
        return [f"{status} is {media_type}, not {', '.join(content)}"] if response.content else []
    if media_type != "application/json" or response.headers.get("Content-Encoding"):
        return []
    found = _validator(path, method.lower(), status).iter_errors(json.loads(response.content))
    return [f"{'/'.join(map(str, one.instance_path))}: {one.message[:300]}" for one in found]


@cache
def _validator(path: str, method: str, status: str) -> jsonschema_rs.Validator:
    schema = document()["paths"][path][method]["responses"][status]["content"]["application/json"]["schema"]
    return jsonschema_rs.Draft202012Validator({**strict(schema), "components": strict(document()["components"])})


def strict(schema: Any) -> Any:
    """Convert an OpenAPI 3.0 schema to a JSON Schema that forbids additional properties."""
    if isinstance(schema, list):
        return [strict(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    plain = {name: strict(one) for name, one in schema.items() if name != "nullable"}
    if schema.get("type") == "object" and "properties" in schema:
        plain.setdefault("additionalProperties", False)
    return {"anyOf": [plain, {"type": "null"}]} if schema.get("nullable") is True else plain
