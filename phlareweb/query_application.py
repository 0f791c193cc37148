"""A short way to the queries in PromQL, which dashboards ask many times a second: past what only pages need.

Sessions, messages, static files, the search for the route and the signals around a request cost as much as answering
from steps that are kept.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from django.conf import settings
from django.core.handlers.exception import convert_exception_to_response
from django.core.handlers.wsgi import WSGIRequest
from django.http import HttpRequest, HttpResponse
from django.middleware.security import SecurityMiddleware
from django.urls import resolve

from ingest.adapters.db.database import give_back
from ingest.api.access.middleware import AccessMiddleware
from phlareweb.base_path import Application
from phlareweb.request_ids import RequestIdMiddleware

PATHS = ("/prometheus/api/v1/query", "/prometheus/api/v1/query_range")


class QueryApplication:
    """A WSGI application that answers these queries, and passes everything else on to ``site``."""

    def __init__(self, site: Application) -> None:
        self._site = site
        self._matches = {path: resolve(path) for path in PATHS}
        self._access = AccessMiddleware(self._view)
        self._answer = SecurityMiddleware(RequestIdMiddleware(convert_exception_to_response(self._access)))

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
        """Answer a request."""
        if environ.get("PATH_INFO") not in self._matches or _needs_site(environ):
            return self._site(environ, start_response)
        try:
            response = self._answer(WSGIRequest(environ))
        finally:
            give_back()  # as the site does at the end of a request: reads of the catalogue rely on it
        content = response.content
        response["Content-Length"] = str(len(content))
        start_response(f"{response.status_code} {response.reason_phrase}", list(response.items()))
        return [content]

    def _view(self, request: HttpRequest) -> HttpResponse:
        request.get_host()  # refuses those that are not allowed
        request.resolver_match = match = self._matches[request.path_info]
        return self._access.process_view(request, match.func, (), {}) or match.func(request)


def _needs_site(environ: dict[str, Any]) -> bool:
    """Return whether a request may be of a user, whose session or password only the site knows, or is no query."""
    has_password = environ.get("HTTP_AUTHORIZATION", "")[:5].lower() == "basic"
    has_session = bool(environ.get("HTTP_COOKIE") or environ.get(settings.SSO.user_key))
    return has_password or has_session or environ["REQUEST_METHOD"] not in ("GET", "POST")
