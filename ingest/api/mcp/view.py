"""The endpoint for coding agents: the Model Context Protocol over HTTP, with JSON responses."""

import time

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.views.decorators.csrf import csrf_exempt

from ingest.api.access.tenancy import Scope, tenants_of
from ingest.api.http.body import read_body
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import rejection_response
from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.messages import reply_to
from ingest.api.mcp.toolbox import Tools
from ingest.api.metrics import observe_request
from ingest.profiles.reasons import Rejection

PATH = "mcp"
#: Maximum message size. Typical requests are a few hundred bytes.
_MAX_BODY_BYTES = 1 << 20


@csrf_exempt  # tenants_of checks the CSRF token of requests that use a session
def view(request: HttpRequest) -> HttpResponse:
    """Handle one MCP message and record its request metrics."""
    started = time.perf_counter()
    response = _handle(request)
    observe_request(request.method or "", f"/{PATH}", response.status_code, time.perf_counter() - started)
    return response


def _handle(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return HttpResponse(status=405, headers={"Allow": "POST", "Content-Type": "text/plain"})
    tenants = tenants_of(request, Scope.QUERY)
    if isinstance(tenants, Rejection):
        return rejection_response(tenants)
    body = read_body(request.META, _MAX_BODY_BYTES)
    if isinstance(body, Rejection):
        return rejection_response(body)
    origin = f"{request.scheme}://{request.get_host()}{settings.BASE_PATH}"
    caller = Caller(tenants, settings.INGEST.multitenancy_enabled, origin, time.time_ns())
    headers = {name.lower(): value for name, value in request.headers.items() if name.lower().startswith("mcp-")}
    reply = reply_to(body, headers, Tools(caller, settings.VERSION))
    return HttpResponse(status=reply.status) if reply.document is None else json_response(reply.document, reply.status)
