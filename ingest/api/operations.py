"""Endpoints for operators and orchestrators: health, readiness, build, metrics. None of them needs a tenant."""

import platform

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from ingest.api.access.middleware import Audience, audience
from ingest.api.http.json_responses import json_response
from ingest.api.metrics import exposition
from ingest.application.health_status import get_health_watch
from ingest.operations.facts import Service
from ingest.operations.health_status import HealthState, HealthStatus

_TEXT = "text/plain; charset=utf-8"


@audience(Audience.EVERYBODY)
@require_safe
def ready(request: HttpRequest) -> HttpResponse:
    """Return 200 ``ready`` while pushes are accepted, otherwise 503. The body lists any problems, with advice."""
    verdict = get_health_watch().verdict
    return _readiness(verdict.is_ready, verdict)


@audience(Audience.EVERYBODY)
@require_safe
def ready_for_pages(request: HttpRequest) -> HttpResponse:
    """Like :func:`ready`, but a process that has started and reaches Redis is always ready.

    Whatever else fails then fails in every web process, and the pages that explain it must stay reachable.
    """
    watch = get_health_watch()
    verdict, facts = watch.verdict, watch.facts
    is_starting = verdict.state is HealthState.STARTING or facts.unprepared
    return _readiness(verdict.is_ready or not (is_starting or Service.REDIS in facts.away), verdict)


def _readiness(is_ready: bool, verdict: HealthStatus) -> HttpResponse:
    problems = "".join(f"{line}\n" for line in verdict.problems)
    if not is_ready:
        return HttpResponse(problems, status=503, content_type=_TEXT)
    return HttpResponse(f"ready\n{problems}".strip(), content_type=_TEXT)


@audience(Audience.EVERYBODY)
@require_safe
def healthz(request: HttpRequest) -> HttpResponse:
    """Liveness probe: always returns 200."""
    return HttpResponse("ok", content_type=_TEXT)


@audience(Audience.METRICS)
@require_safe
def metrics(request: HttpRequest) -> HttpResponse:
    """Serve the metrics of all processes in the format that the Accept header prefers."""
    page, content_type = exposition(request.META.get("HTTP_ACCEPT", ""))
    return HttpResponse(page, content_type=content_type)


@require_safe
def buildinfo(request: HttpRequest) -> HttpResponse:
    """Return build information in the format that Pyroscope's clients expect."""
    data = {
        "version": settings.VERSION,
        "revision": "",
        "branch": "",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
        "pythonVersion": platform.python_version(),
    }
    return json_response({"status": "success", "data": data})
