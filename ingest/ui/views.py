"""Views of the pages whose scripts load their data from the API."""

from typing import Any

from django.conf import settings
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.shortcuts import render
from django.urls import reverse
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_http_methods, require_safe

from ingest.api.access.administrators import administrator_of
from ingest.api.access.gate import credentials_needed
from ingest.api.access.middleware import Audience, audience
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import rejection_response
from ingest.api.rest.ring import rejection_of
from ingest.api.ring_document import ring_document, with_shards
from ingest.api.status_document import status_document, status_text
from ingest.application.ring import get_ring_actions
from ingest.operations.types import QueueAction
from ingest.profiles.reasons import Reason, Rejection
from ingest.promql.evaluate import function_names
from ingest.ui.files import file_context
from ingest.ui.service_frame import FLAME_GRAPH, frame_context
from ingest.ui.snippets import AGENT_COMMAND, SNIPPETS, fill_snippet

#: The sides of a diff: their names in the API, their letters, and their roles.
_SIDES = (("left", "A", "baseline"), ("right", "B", "comparison"))


@require_safe
def explore(request: HttpRequest) -> HttpResponse:
    """Show services, their profile types, a timeline and a flame graph."""
    context = {"nav": "explore", "origin": origin(request), **frame_context(request, FLAME_GRAPH)}
    return render(request, "ingest/explore.html", context)


@require_safe
def graph(request: HttpRequest) -> HttpResponse:
    """Show a PromQL expression as a chart and a table.

    The template function ``graphLink`` writes URLs with Prometheus' parameter ``g0.expr``. Such a URL is redirected to
    the equivalent URL with the parameter ``query``.
    """
    if "g0.expr" in request.GET:
        renamed = {"query": request.GET["g0.expr"], "tenant": request.GET.get("tenant")}
        return HttpResponseRedirect(reverse("graph", query={name: text for name, text in renamed.items() if text}))
    context = {"nav": "graph", "origin": origin(request), "functions": function_names()}
    return render(request, "ingest/graph.html", context)


@require_safe
def alerts(request: HttpRequest) -> HttpResponse:
    """Show firing alerts, and the state of each rule."""
    return render(request, "ingest/alerts.html", {"nav": "alerts"})


@require_safe
def tokens(request: HttpRequest) -> HttpResponse:
    """Create, list and revoke API tokens."""
    return render(request, "ingest/tokens.html", {"nav": "tokens", "origin": origin(request)})


@require_safe
def diff(request: HttpRequest) -> HttpResponse:
    """Compare two queries."""
    return render(request, "ingest/diff.html", {"nav": "diff", "sides": _SIDES, **frame_context(request, "releases")})


@require_safe
def upload(request: HttpRequest) -> HttpResponse:
    """Show and compare files without storing them."""
    return render(request, "ingest/upload.html", {"nav": "upload", **file_context()})


@require_safe
def inbox(request: HttpRequest) -> HttpResponse:
    """Show recent pushes and their status."""
    return render(request, "ingest/inbox.html", {"nav": "inbox", "origin": origin(request)})


@require_safe
def start(request: HttpRequest) -> HttpResponse:
    """Show how to send the first profile, and the profiles received so far."""
    needs_token = credentials_needed(request.META) is not None
    needs_tenant = settings.INGEST.multitenancy_enabled and not needs_token

    def fill(code: str) -> str:
        return fill_snippet(code, origin(request), needs_token=needs_token, needs_tenant=needs_tenant)

    context = {
        "nav": "start",
        "origin": origin(request),
        "snippets": [snippet._replace(code=fill(snippet.code)) for snippet in SNIPPETS],
        # Not the token that the page may create, which can only push.
        "agent_command": fill(AGENT_COMMAND).replace("@TOKEN@", "YOUR_QUERY_TOKEN"),
    }
    return render(request, "ingest/start.html", context)


@require_safe
def limits(request: HttpRequest) -> HttpResponse:
    """Show the limits of a tenant, their usage, and rejected pushes."""
    user: Any = request.user
    may_change = user.is_staff and user.has_perm("ingest.change_tenant")
    return render(request, "ingest/limits.html", {"nav": "limits", "may_change": may_change})


@audience(Audience.STAFF)
@require_safe
def status(request: HttpRequest) -> HttpResponse:
    """Show the health of every component. The response is JSON or plain text if the Accept header prefers
    that format.
    """
    accept = request.META.get("HTTP_ACCEPT", "")
    if prefers_content_type(accept, "application/json"):
        response = json_response(status_document())
    elif prefers_content_type(accept, "text/plain"):
        response = HttpResponse(status_text(status_document()), content_type="text/plain; charset=utf-8")
    else:
        response = render(request, "ingest/status.html", {"nav": "status"})
    response["Vary"] = "Accept, Cookie"
    response["Cache-Control"] = "no-store"
    return response


@audience(Audience.STAFF)
@csrf_exempt  # administrator_of checks the CSRF token of requests that use a session
@require_http_methods(["GET", "HEAD", "POST"])
def ring(request: HttpRequest) -> HttpResponse:
    """Show the ring and its ingesters, as JSON if the Accept header prefers it. A POST removes an ingester from the
    ring.
    """
    if request.method == "POST":
        return _forget(request)
    if not prefers_content_type(request.META.get("HTTP_ACCEPT", ""), "application/json"):
        user: Any = request.user
        response = render(
            request, "ingest/ring.html", {"nav": "ring", "may_act": user.is_authenticated and user.is_staff}
        )
    else:
        response = json_response(with_shards(ring_document(with_tokens=True)))
    # One URL serves both HTML and JSON. Without these headers, the browser's Back button may show the JSON.
    response["Vary"] = "Accept, Cookie"
    response["Cache-Control"] = "no-store"
    return response


def _forget(request: HttpRequest) -> HttpResponse:
    """Forget the instance named by the form field ``forget``, as Pyroscope's ring page does."""
    actor = administrator_of(request)
    if isinstance(actor, Rejection):
        return rejection_response(actor)
    instance = request.POST.get("forget", "")
    if not instance:
        return rejection_response(
            Rejection(Reason.BAD_REQUEST, "The form field `forget` must contain the id of an instance.")
        )
    is_forced = request.POST.get("force", "") == "true"
    rejection = rejection_of(get_ring_actions().forget(actor, instance, is_forced, QueueAction.REROUTE))
    return HttpResponseRedirect(request.path) if rejection is None else rejection_response(rejection)


def prefers_content_type(accept: str, kind: str) -> bool:
    """Return whether the Accept header lists the content type ``kind`` before HTML, or lists that type but not HTML."""
    kinds = [part.partition(";")[0].strip().lower() for part in accept.split(",")]
    kind_at = kinds.index(kind) if kind in kinds else len(kinds)
    html_at = kinds.index("text/html") if "text/html" in kinds else len(kinds)
    return kind_at < html_at


def origin(request: HttpRequest) -> str:
    """Return the URL that agents push to."""
    return f"{request.scheme}://{request.get_host()}{settings.BASE_PATH}"
